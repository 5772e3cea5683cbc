import { expect, it, onTestFinished, vi } from 'vitest'
import { awaitStart } from '../../src/library/node/readiness.ts'

/** A server that starts for 100 s, and whose replica is published at the given time. */
function waitFor(publishedAtMs: number): Promise<boolean> {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const startedAt = performance.now()
  const statusBy = (atMs) => ({ status: performance.now() - startedAt < atMs ? 'starting' : 'ready', offer: {} })
  const servers = {
    upstreams: { statuses: () => new Map([['s', statusBy(100_000)]]), allowed: (_name, offer) => offer },
    replicas: () => new Map([['s', new Map([['n1', statusBy(publishedAtMs)]])]]),
  }
  const settled = awaitStart({ node: 'n1', servers }, 's', new AbortController().signal, 65_000)
  return vi.advanceTimersByTimeAsync(200_000).then(() => settled)
}

it('waits beyond its limit for a start that the node still allows', async () => {
  expect(await waitFor(101_000)).toBe(true)
})

it('gives up on a started server whose replica is never published', async () => {
  expect(await waitFor(Infinity)).toBe(false)
})
