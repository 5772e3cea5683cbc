/** Small files that tell a restarted node whether it died within an iteration. See owner/blame.ts. */
import path from 'node:path'
import type { Files } from '../../../std/os/files.ts'

export type TurnMarks = {
  set(name: string, text: string): void
  delete(name: string): void
  get(name: string): string | undefined
  keys(): Iterable<string>
}

/**
 * They are not synced: a run can end a process, but not its machine. Without a usable disk, every run is cleared of
 * blame.
 */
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
    set: (name, text) =>
      attempt(() => {
        files.mkdirSync(directory, { recursive: true })
        files.writeFileSync(path.join(directory, name), text)
      }),
    delete: (name) => attempt(() => files.rmSync(path.join(directory, name))),
    get: (name) => attempt(() => files.readFileSync(path.join(directory, name)).toString()),
    keys: () => attempt(() => files.readdirSync(directory)) ?? [],
  }
}
