/** Returns this thread's unused heap to the operating system, which V8 may otherwise keep for many minutes. */
import { getHeapStatistics } from 'node:v8'

/** The pause grows with the heap, by about 5 ms per MiB. A larger heap is left to V8's incremental collector. */
const usedHeapBytesMax = 64 * 1024 * 1024

/**
 * Pauses the thread. Only the inspector offers a collection that also shrinks the heap. Its session stays inside the
 * thread and opens no port. Resolves to false if the heap is too large, or if Node was built or started without the
 * inspector.
 */
export async function releaseMemory(): Promise<boolean> {
  if (getHeapStatistics().used_heap_size > usedHeapBytesMax) return false
  try {
    const { Session } = await import('node:inspector')
    const session = new Session()
    session.connect()
    // Disconnecting within the callback would deadlock.
    await new Promise((resolve) => session.post('HeapProfiler.collectGarbage', () => setImmediate(resolve)))
    session.disconnect()
    return true
  } catch {
    return false
  }
}
