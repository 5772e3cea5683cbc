/**
 * Polls until `probe` gives something; fails with `what` when the deadline passes, and at once when the probe throws. For
 * tests, which never sleep, and for scripts.
 */
export async function waitFor<T>(
  what: string | (() => string),
  probe: () => T | undefined | null | false | Promise<T | undefined | null | false>,
  deadlineMs = 30_000,
  intervalMs = 10,
): Promise<T> {
  const deadline = performance.now() + deadlineMs
  for (;;) {
    const value = await probe()
    if (value !== undefined && value !== null && value !== false) return value
    if (performance.now() > deadline)
      throw new Error(`waited ${deadlineMs} ms for ${typeof what === 'string' ? what : what()}`)
    await new Promise((resolve) => setTimeout(resolve, intervalMs))
  }
}
