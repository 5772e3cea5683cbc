import { setImmediate as nextTurn } from 'node:timers/promises'
import { beforeEach, vi } from 'vitest'

/** Enough event loop ticks for in-memory disks and links to finish what one timer has started. */
const turnsPerTimer = 10

/**
 * Runs each test of the file in virtual time, which jumps to the next timer instead of waiting for it. Real sockets and
 * files cannot keep up with that, so a test that uses them starts with `vi.useRealTimers()`.
 */
export function useVirtualTime(): void {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
    const advancing = advance()
    return async () => {
      vi.useRealTimers()
      await advancing
    }
  })
}

async function advance(): Promise<void> {
  for (let turn = 1; vi.isFakeTimers(); turn += 1) {
    if (turn % turnsPerTimer === 0) vi.advanceTimersToNextTimer()
    await nextTurn()
  }
}
