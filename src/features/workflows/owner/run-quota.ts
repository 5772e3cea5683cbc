/** Measures what a run with a quota has written. */
import { quota } from '../base/limits.ts'
import type { Run, WorkflowTables } from '../state/records.ts'

export function storedBytesOf({ blobs }: WorkflowTables, run: string): number {
  return blobs.values({ prefix: `${run}/` }).reduce((sum, bytes) => sum + bytes, 0)
}

export const storedTooMuch = `the run has stored more than its limit of ${quota.storedBytes} bytes; pass less data between steps`

/** Why the run must stop, or null. */
export function quotaExceeded(tables: WorkflowTables, id: string, { sequence }: Run): string | null {
  if (sequence > quota.updates)
    return `the run has made more than its limit of ${quota.updates} updates; poll and retry less often`
  return storedBytesOf(tables, id) > quota.storedBytes ? storedTooMuch : null
}
