import { expect, it } from 'vitest'
import { RateLimiter } from '../../../../src/features/security/access/rate-limiter.ts'

function simulate(size, voters = size) {
  const nodes = Array.from({ length: size }, (_, at) => `n${at}`)
  const handlers = new Map()
  const world = { now: 0, leases: 0, linked: (_a, _b) => true, isLosing: false, leaseMs: 0 }
  const limiters = nodes.map(
    (node) =>
      new RateLimiter({
        node,
        members: () => nodes,
        voters: () => nodes.slice(0, voters),
        isReachable: (other) => world.linked(node, other),
        clock: { monotonic: () => world.now },
        rpc: {
          handle: (_, handler) => handlers.set(node, handler),
          async request(to, _, input, { timeoutMs }) {
            world.leases += 1
            await Promise.resolve()
            if (world.isLosing || world.leaseMs > timeoutMs) throw new Error('timeout')
            return handlers.get(to)(input)
          },
        },
      }),
  )
  async function burst(limit, count, pick = (at) => at % size) {
    const waits = await Promise.all(
      Array.from({ length: count }, async (_, at) => limiters[pick(at)].take('key:ci', limit)),
    )
    return waits.filter((ms) => ms === 0).length
  }
  return { world, limiters, burst }
}

const spreads = { even: (at) => at % 5, 'one node': () => 2, skewed: (at) => (at % 500 < 4 ? at % 500 : 4) }

it.each(Object.keys(spreads).flatMap((spread) => [1, 10, 100, 1000].map((requests) => [requests, spread])))(
  'admits %i per window within 10 percent when the load is %s',
  async (requests, spread) => {
    const { world, burst } = simulate(5)
    for (let window = 0; window < 3; window++) {
      let admitted = 0
      for (let ms = 0; ms < 1000; ms++, world.now++)
        admitted += await burst({ requests, perMs: 1000 }, 3, (at) => spreads[spread](3 * world.now + at))
      expect(Math.abs(admitted - requests)).toBeLessThanOrEqual(requests * 0.1)
    }
    expect(world.leases).toBeLessThan(1000)
  },
)

const limit = { requests: 100, perMs: 60_000 }

it('holds a simultaneous burst on all nodes to the limit, and says when to retry', async () => {
  const { world, limiters, burst } = simulate(5)
  expect(await burst(limit, 1000)).toBe(100)
  world.now = 10_000
  world.now += await limiters[0].take('key:ci', limit)
  expect(world.now).toBe(60_000)
  expect(await burst(limit, 1)).toBe(1)
})

it('holds a burst to the limit when the counting node is slow', async () => {
  const { world, burst } = simulate(2)
  world.leaseMs = 5000
  expect(await burst(limit, 1000)).toBe(100)
})

it('gives a majority the limit and a minority its share', async () => {
  const { world, burst } = simulate(5)
  world.linked = (a, b) => a < 'n3' === b < 'n3'
  expect(await burst(limit, 1000, (at) => at % 3)).toBe(100)
  expect(await burst(limit, 1000, (at) => 3 + (at % 2))).toBe(40)
})

it('gives the side with the quorum the whole limit, although most members are down', async () => {
  const { world, burst } = simulate(7, 3)
  world.linked = (a, b) => a < 'n2' && b < 'n2'
  expect(await burst(limit, 1000, (at) => at % 2)).toBe(100)
})

it('stays below twice the limit when leases time out', async () => {
  const { world, burst } = simulate(5)
  world.isLosing = true
  expect(await burst(limit, 1000)).toBe(180)
})
