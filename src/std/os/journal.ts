/** systemd's journal reads a line's priority from a prefix, which it removes. Without one, every line is `info`. */
import { fstatSync } from 'node:fs'

const priorities: Readonly<Record<string, number>> = { debug: 7, warn: 4, warning: 4, error: 3 }

/** Matches a line of the log, and a warning or an error of the CLI. */
const levelAtStart = /^\{"level":"(debug|warn|error)"|^(warning|error): /

/** The variable is inherited, so it counts only if it names this process's own stderr. */
export function isStderrJournal(): boolean {
  const stream = process.env['JOURNAL_STREAM']
  if (stream === undefined) return false
  const { dev, ino } = fstatSync(2, { bigint: true })
  return stream === `${dev}:${ino}`
}

/** Gives every line of a message the priority of its first. */
export function withPriority(message: string): string {
  const [, logged, said] = levelAtStart.exec(message) ?? []
  const priority = priorities[logged ?? said ?? '']
  return priority === undefined ? message : message.replaceAll(/[^\n]+/g, `<${priority}>$&`)
}
