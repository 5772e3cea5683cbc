/** Sizes a cache or a buffer to the process's heap. */
import { getHeapStatistics } from 'node:v8'

export function heapShare(fraction: number, bytesMax: number): number {
  return Math.min(bytesMax, Math.floor(getHeapStatistics().heap_size_limit * fraction))
}
