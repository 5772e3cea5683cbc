/**
 * Polls until `probe` gives something; fails with `what` when the deadline passes, and at once when the probe throws.
 * For tests, which never sleep, and for scripts.
 */
export async function waitFor<T>(
  what: string | (() => string),
  probe: () => T | undefined | null | false | Promise<T | undefined | null | false>,
  deadlineMs = 30_000,
  intervalMs?: number,
): Promise<T> {
  const started = performance.now()
  for (;;) {
    const probed = probe()
    const value = await probed
    if (value !== undefined && value !== null && value !== false) return value
    const waitedMs = performance.now() - started
    if (waitedMs > deadlineMs)
      throw new Error(`waited ${deadlineMs} ms for ${typeof what === 'string' ? what : what()}`)
    // An asynchronous probe takes CPU from the nodes that it asks, so a test slows down during a long wait. Benchmarks
    // keep their precision.
    const slowerMs = probed instanceof Promise && 'VITEST' in process.env ? Math.min(waitedMs / 20, 50) : 0
    await new Promise((resolve) => setTimeout(resolve, intervalMs ?? Math.max(10, slowerMs)))
  }
}
