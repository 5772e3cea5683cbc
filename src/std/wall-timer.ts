import type { Clock, Timer } from './clock.ts'

/**
 * Fires once the wall clock shows `atMs`. It reads that clock every minute, because a time that was behind may be
 * corrected meanwhile.
 */
export function atWallTime(clock: Clock, atMs: number, fire: () => void): Timer {
  let timer: Timer
  const arm = (): void => {
    const leftMs = Math.max(0, atMs - clock.now())
    timer = leftMs > recheckMs ? clock.after(recheckMs, arm) : clock.after(leftMs, fire)
  }
  arm()
  return { cancel: () => timer.cancel() }
}

const recheckMs = 60_000
