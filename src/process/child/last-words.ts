/** Finds the line of a process's stderr that says why it ended. */
import { stripVTControlCharacters } from 'node:util'

/** The end of one process's stderr. */
export class RecentLines {
  readonly #lines: { readonly text: string; readonly at: number }[] = []

  add(text: string, at: number): void {
    if (this.#lines.push({ text, at }) > linesMax) this.#lines.shift()
  }

  /** Older lines say nothing about what has just happened. */
  at(nowMs: number): string[] {
    return this.#lines.flatMap(({ text, at }) => (nowMs - at <= ageMaxMs ? [text] : []))
  }
}

/** Enough for a message above a stack trace and the properties of its error. */
const linesMax = 60
/** Longer than the default `startTimeoutMs`, so that a server which hangs after a complaint is quoted too. */
const ageMaxMs = 90_000
const wordsLengthMax = 240
/** An error this far from the end was not what ended the process. */
const messagesSearched = 8

/** Returns the last error message, or else the last line. The lines must be masked already, because they are cut. */
export function lastWordsOf(stderr: readonly string[]): string {
  const lines = stderr.map((line) => stripVTControlCharacters(line.slice(0, 2000)).replaceAll(/\p{Cc}/gu, ' '))
  // uv wraps one message over all the lines from its mark on.
  const mark = lines.findLastIndex((line) => /^\s*× /.test(line))
  if (mark !== -1) return shortened(lines.slice(mark))
  const spoken = lines.filter((line, index) => /\w/.test(line) && !noise.test(line) && !isQuotedSource(lines, index))
  // Stack frames, source excerpts and the properties of an error are indented.
  const unindented = spoken.filter((line) => !/^\s/.test(line))
  const messages = unindented.length > 0 ? unindented : spoken
  const last = messages.length - 1
  let chosen = messages.findLastIndex((line, index) => index > last - messagesSearched && complaint.test(line))
  if (chosen === -1) chosen = last
  if (!npmError.test(messages[chosen] ?? '')) return shortened([messages[chosen], chosen < last ? messages[last] : ''])
  // npm states its error first, and then gives many lines of advice.
  while (npmError.test(messages[chosen - 1] ?? '')) chosen -= 1
  return shortened([messages[chosen]])
}

function shortened(lines: readonly (string | undefined)[]): string {
  const text = lines.join(' ').replaceAll(/\s+/g, ' ').trim()
  return text.length > wordsLengthMax ? `${text.slice(0, wordsLengthMax - 3)}...` : text
}

const complaint = /error|ERR!|exception|fatal|panic|fail|invalid|denied|missing|not found|no such|cannot|unauthori/i
const npmError = /^npm (?:error|ERR!) /

/** What runtimes and launchers print around an error. */
const noise = new RegExp(
  [
    /^Node\.js v\d/,
    /^Require stack:/,
    /^Emitted 'error' event\b/,
    /^- \//,
    /^Traceback \(most recent/,
    /^[│╭]/,
    /^npm (?:error|ERR!) (?:(?:code|errno|syscall) \S+|\w+)\s*$/,
    /^npm (?:error|ERR!) A complete log/,
    /^npm notice/,
    /^note: run with `RUST_BACKTRACE/,
    /^\(?(?:Background|For (?:more|further)) [\w ,]+:? https?:\S+$/,
    /^exit status \d+$/,
    /^goroutine \d+ /,
    /^[\w./*()-]+\([^ ]*\)$/,
  ]
    .map(({ source }) => source)
    .join('|'),
)

/** Node.js prints the place and the source line of an uncaught error above a row of carets. */
function isQuotedSource(lines: readonly string[], index: number): boolean {
  const isCarets = (line = ''): boolean => /^\s*\^+\s*$/.test(line)
  return isCarets(lines[index + 1]) || (isCarets(lines[index + 2]) && /:\d+$/.test(lines[index] ?? ''))
}

/** Whether a process's last words show that another process holds its lock or its port. */
export function showsConflict(lastWords: string): boolean {
  return conflict.test(lastWords)
}

const conflict =
  /EADDRINUSE|\bE?LOCKED\b|SQLITE_BUSY|already (?:in use|running)|another (?:instance|process)|(?:acquire|obtain|set|get|take)(?: \w+){0,2} lock\b|\block\b.* (?:held|exists)/i
