import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { Detours } from '../../../src/net/transport/relay/detours.ts'
import { realClock } from '../../../src/std/clock.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** The lane to `target` is closed, and those to the members r0 to r19 are direct. */
function detoursWith({ offers = (_relay) => true, carries = (_relay) => true, probe = () => false }) {
  const link = { relay: undefined, tunnels: [] }
  const members = ['self', 'target', ...Array.from({ length: 20 }, (_, at) => `r${at}`)]
  const detours = new Detours({
    self: 'self',
    clock: { ...realClock, monotonic: () => Date.now() },
    lanes: ['ctl'],
    policy: { members: () => members, addressOf: (member) => member },
    relayOf: (peer) => (peer === 'target' ? link.relay : null),
    isDialled: () => true,
    isNeighbour: (peer) => peer.startsWith('r'),
    tell: (relay) => offers(relay) && setTimeout(() => void detours.offered({ relay, target: 'target' }), 2),
    probe: async () => probe(),
    async tunnel({ relay }) {
      link.tunnels.push(relay)
      await new Promise((resolve) => setTimeout(resolve, 10))
      if (carries(relay)) link.relay = relay
    },
    move: async () => void (link.relay = null),
  })
  detours.review()
  return link
}

it.each([
  ['the only member of many that reaches the target', { offers: (relay) => relay === 'r19' }, 'r19'],
  [
    'another relay if the quickest cannot connect',
    { offers: (relay) => ['r0', 'r1'].includes(relay), carries: (relay) => relay === 'r1' },
    'r1',
  ],
])('finds %s', async (_, world, relay) => {
  const link = detoursWith(world)
  await vi.advanceTimersByTimeAsync(10_000)
  expect(link.relay).toBe(relay)
})

it('backs off while every tunnel fails, and opens none while the direct path answers', async () => {
  const [failing, reachable] = [detoursWith({ carries: () => false }), detoursWith({ probe: () => true })]
  await vi.advanceTimersByTimeAsync(60_000)
  expect([failing.tunnels.length, reachable.tunnels.length]).toEqual([7, 0])
})

it('stays relayed while the direct path comes and goes, and has no timer once it is direct', async () => {
  let probes = 0
  const link = detoursWith({ probe: () => probes++ % 3 > 0 || probes > 30 })
  await vi.advanceTimersByTimeAsync(25_000)
  expect(link.relay).toBe('r0')
  await vi.advanceTimersByTimeAsync(15_000)
  expect([link.relay, vi.getTimerCount()]).toEqual([null, 0])
})
