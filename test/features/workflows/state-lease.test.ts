import { expect, it } from 'vitest'
import { StateLease } from '../../../src/features/workflows/executor/state-lease.ts'

/** A node whose barriers take the given times, and then two round trips each. */
function leaseAt(distanceMs: number | undefined, barrierMs: number[] = []) {
  const node = { nowMs: 0, barriers: 0 }
  const barrier = async () => {
    node.barriers += 1
    node.nowMs += barrierMs.shift() ?? 2 * (distanceMs ?? 0)
  }
  const lease = new StateLease({
    state: { barrier },
    clock: { monotonic: () => node.nowMs, now: () => node.nowMs },
    voters: () => ['n1', 'n2'],
    distances: { to: (voter) => (voter === 'n1' ? 0 : distanceMs) },
  } as never)
  return { lease, node }
}

it.each([
  [undefined, 500],
  [1, 502],
  [200, 900],
  [300, 1000],
  [450, 1000],
])('at a distance of %s ms, lasts %i ms from the start of one barrier', async (distanceMs, leaseMs) => {
  const { lease, node } = leaseAt(distanceMs)
  await lease.renew()
  node.nowMs = leaseMs - 1
  expect([lease.isFresh, node.barriers]).toEqual([true, 1])
  node.nowMs = leaseMs
  expect(lease.isFresh).toBe(false)
})

it.each([
  [1, 700, 502],
  [200, 950, 900],
  [200, 5000, 900],
])('at %i ms, is not lengthened by a freeze of %i ms during a barrier', async (distanceMs, freezeMs, leaseMs) => {
  const { lease, node } = leaseAt(distanceMs, [freezeMs])
  await lease.renew()
  expect(node.barriers).toBe(2)
  node.nowMs = freezeMs + leaseMs
  expect(lease.isFresh).toBe(false)
})

it.each([
  [5, 0],
  [200, 1],
])('at %i ms, sends %i barriers ahead when calls end', (distanceMs, barriers) => {
  const { lease, node } = leaseAt(distanceMs)
  lease.renewAhead()
  lease.renewAhead()
  expect(node.barriers).toBe(barriers)
})
