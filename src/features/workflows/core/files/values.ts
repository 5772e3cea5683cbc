/** Files as expressions and API clients see them. */
import type { StepFile, Task } from '../../state/records.ts'
import { taskKey } from '../../base/task-key.ts'

export type FileValue = StepFile & { readonly sha256: string }

export const fileValue = (file: StepFile): FileValue => ({ ...file, sha256: file.id.slice(-64) })

/** `steps.NAME.files`: a map by name, or a list of such maps for a `forEach` step. */
export function filesVariable(tasks: ReadonlyMap<string, Task>, key: string): unknown {
  const { items, files = [] } = tasks.get(key) ?? {}
  if (items !== undefined) return Array.from({ length: items }, (_, item) => filesVariable(tasks, taskKey(key, item)))
  return Object.fromEntries(files.map((file) => [file.name, { ...fileValue(file), bytes: BigInt(file.bytes) }]))
}

/** The approximate size of a task's file records in an update. */
export function filesWeight({ files, fileRequest }: Task): number {
  return files === undefined && fileRequest === undefined ? 0 : JSON.stringify([files, fileRequest]).length
}
