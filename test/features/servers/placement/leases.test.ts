import { setImmediate as settle } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { Leases, readLeaseWaitMs } from '../../../../src/features/servers/placement/leases.ts'
import { placementState } from '../../../../src/features/servers/placement/state.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

/** The owner of a volume. Its linearizable reads take `readMs`. */
async function owner() {
  const [clock, state] = [new ManualClock(), memoryState(placementState)]
  const world = { readMs: 1, changes: 0, skewMs: 0 }
  clock.systemNow = () => clock.now() + world.skewMs
  const assign = (assignmentState) => {
    const { revision = 0, assignments = [] } = state.tables.placements.get('db') ?? {}
    const own = { node: 'n1', epoch: 0, leaseMs: 10_000, reason: '', ...assignments[0], state: assignmentState }
    state.apply('commit', [{ server: 'db', revision, placement: { assignments: [own], failures: [], pending: null } }])
  }
  assign('active')
  const leases = new Leases({
    node: 'n1',
    placement: Object.assign(Object.create(state.handle), {
      barrier: () => new Promise((resolve) => clock.after(world.readMs, resolve)),
    }),
    hasVolume: () => true,
    changed: () => (world.changes += 1),
    clock,
    random: new Random(1),
    log: silentLog,
  })
  onTestFinished(() => leases.stop())
  const advance = async (ms) => {
    for (let passed = 0; passed < ms; passed += 10) await (clock.advance(10), settle())
  }
  await advance(100)
  const call = () => leases.awaitReadLease('db', 30_000, new AbortController().signal)
  const remainingMs = () => leases.remainingMs('db', state.tables.placements.get('db').assignments[0].epoch)
  return { world, leases, advance, assign, call, remainingMs }
}

it('keeps the read lease while the node has a quorum', async () => {
  const { world, leases, advance } = await owner()
  for (let step = 0; step < 50; step += 1) {
    await advance(100)
    expect(leases.mayAnswer('db')).toBe(true)
  }
  expect(world.changes).toBe(1)
})

it('stops answering before a leader may replace the server, and keeps its process', async () => {
  const { world, leases, advance, call } = await owner()
  world.readMs = 60_000
  await advance(readLeaseWaitMs)
  expect(leases.mayAnswer('db')).toBe(false)
  const waiting = call()
  await advance(5000)
  expect([await waiting, world.changes]).toEqual([false, 1])
})

it('answers after an election, even if every read takes longer than the lease', async () => {
  const { world, advance, call } = await owner()
  world.readMs = 2000
  await advance(1500)
  const waiting = call()
  await advance(4000)
  expect([await waiting, world.changes]).toEqual([true, 1])
})

it('refuses a waiting call once the renewal finds that the server has moved', async () => {
  const { world, advance, assign, call } = await owner()
  world.readMs = 2000
  await advance(1500)
  const waiting = call()
  assign('stopping')
  await advance(2000)
  expect(await waiting).toBe(false)
})

it('announces the renewal of a lease that a wrong clock has ended, even if the clock is corrected first', async () => {
  const { world, advance, remainingMs } = await owner()
  world.skewMs = 60_000
  expect(remainingMs()).toBe(0)
  world.skewMs = 0
  await advance(1000)
  expect(remainingMs()).toBeGreaterThan(0)
  expect(world.changes).toBe(2)
})
