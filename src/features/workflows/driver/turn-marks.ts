/** Empty files that name the runs whose turn did not end well. They tell a restarted node whether it died within a turn. */
import path from 'node:path'
import type { Files } from '../../../std/files.ts'

export type TurnMarks = {
  add(run: string): void
  delete(run: string): void
  has(run: string): boolean
  keys(): Iterable<string>
}

/** They are not synced: a run can end a process, but not its machine. Without a usable disk, every run is cleared of blame. */
export function turnMarkFiles(files: Files, dataDir: string): TurnMarks {
  const directory = path.join(dataDir, 'turns')
  function attempt<Value>(work: () => Value): Value | undefined {
    try {
      return work()
    } catch {
      return undefined
    }
  }
  return {
    add: (run) =>
      attempt(() => {
        files.mkdirSync(directory, { recursive: true })
        files.writeFileSync(path.join(directory, run), '')
      }),
    delete: (run) => attempt(() => files.rmSync(path.join(directory, run))),
    has: (run) => files.existsSync(path.join(directory, run)),
    keys: () => attempt(() => files.readdirSync(directory)) ?? [],
  }
}
