/**
 * How long a command waits before it asks again whether some work has ended. `startedAt` is from `performance.now()`.
 * Short work is noticed at once, and long work costs the node five requests a second.
 */
export function pollDelayMs(startedAt: number): number {
  return Math.min(200, Math.max(20, (performance.now() - startedAt) / 20))
}
