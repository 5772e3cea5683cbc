import { afterEach, describe, expect, it } from 'vitest'
import { LoopDelay } from '../../../src/std/os/loop-delay.ts'
import { waitFor } from '../../wait.ts'

describe('LoopDelay', () => {
  const delay = new LoopDelay()
  afterEach(() => delay.stop())

  it('is zero before the first sample, and shows a stall even right after a read', async () => {
    expect(delay.take()).toEqual({ meanMs: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 })
    delay.start()
    await waitFor('a look', () => delay.take().maxMs > 0)
    const blockedMs = 400
    for (const until = performance.now() + blockedMs; performance.now() < until;);
    const seen = await waitFor('what it saw of that', () => {
      const taken = delay.take()
      return taken.maxMs > 0 ? taken : null
    })
    expect(seen.maxMs).toBeGreaterThan(blockedMs / 2)
    expect(seen.maxMs).toBeGreaterThanOrEqual(seen.p99Ms)
  })
})
