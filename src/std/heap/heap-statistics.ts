/** What V8 reports about this thread's heap. */
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8'

/** Since the thread started. */
export const allocatedBytes = (): number => getHeapStatistics().total_allocated_bytes

export function youngCapacityBytes(): number {
  const space = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space')
  return (space?.space_used_size ?? 0) + (space?.space_available_size ?? 0)
}
