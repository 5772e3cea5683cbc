import { PerformanceObserver } from 'node:perf_hooks'

/**
 * Counts garbage collections during the work. Unlike time, this measure of allocation is independent of machine load.
 */
export async function collectionsOf(work: () => unknown): Promise<number> {
  let count = 0
  await flushGcEvents()
  const observer = new PerformanceObserver((list) => (count += list.getEntries().length))
  observer.observe({ entryTypes: ['gc'] })
  try {
    work()
    await flushGcEvents()
  } finally {
    observer.disconnect()
  }
  return count
}

/** Node.js reports a collection a few event loop ticks later. */
async function flushGcEvents(): Promise<void> {
  for (let turns = 1; turns <= 4; turns += 1) await new Promise((resolve) => setImmediate(resolve))
}
