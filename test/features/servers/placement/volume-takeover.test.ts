/** How long the leader waits before it gives a volume's server to another node. */
import { setImmediate as settle } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { lateStartWaitMs } from '../../../../src/features/servers/placement/leases.ts'
import { Scheduler } from '../../../../src/features/servers/scheduler.ts'
import { placementState } from '../../../../src/features/servers/placement/state.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

/** Node n1 has just started as a follower, with links to `linked`. The volume is on n3. */
function startedWith(...linked: string[]) {
  const [clock, state] = [new ManualClock(), memoryState(placementState)]
  const own = { node: 'n3', epoch: 0, leaseMs: 10_000, reason: '', state: 'active' }
  state.apply('commit', [{ server: 'db', revision: 0, placement: { assignments: [own], failures: [], pending: null } }])
  const assignments = () => state.tables.placements.get('db').assignments
  const [claim] = assignments()
  const world = { role: 'follower', members: ['n1', 'n2', 'n3'], up: new Set(['n1', ...linked]) }
  const entry = {
    name: 'db',
    placement: { replicas: 1, spread: null, exclusive: true, leaseMs: 10_000, resources: {} },
    policy: { volume: {}, tools: {} },
    exclusion: () => null,
  }
  const profiles = { get: () => ({ generation: 1 }), has: () => true, keys: () => [] }
  const scheduler = new Scheduler({
    raft: () => ({
      id: 'n1',
      term: 1,
      role: world.role,
      progress: [...world.up].map((node) => ({ node, isActive: true })),
    }),
    state: { members: () => world.members.map((node) => ({ node, generation: 1, labels: {} })), replicas: () => [] },
    registry: {
      entries: new Map([['db', entry]]),
      state: { tables: { profiles, removed: { values: () => [] }, rollouts: { entries: () => [] } } },
    },
    placement: state.handle,
    replicas: () => new Map(),
    isLinked: (node) => world.up.has(node),
    isDraining: () => false,
    volumeClaim: () => claim,
    load: () => 0,
    deleteReplica: () => Promise.resolve(),
    clock,
    random: new Random(1),
    log: { ...silentLog, error: (_, { error }) => expect.unreachable(error.stack) },
  })
  onTestFinished(() => scheduler.stop())
  state.handle.watch(() => scheduler.trigger())
  scheduler.observe()
  world.role = 'leader'
  const hostAfter = async (ms: number) => {
    scheduler.observe()
    for (let passed = 0; passed < ms; passed += 50) await (clock.advance(50), settle())
    return assignments()
      .map(({ node }) => node)
      .join()
  }
  return { world, hostAfter }
}

it('replaces a node that dies after the short lease, also under a new leader', async () => {
  const { world, hostAfter } = startedWith('n2', 'n3')
  world.up.delete('n3')
  expect(await hostAfter(3000)).toMatch(/^n[12]$/)
})

it('waits longer for a node that has not started again with the others', async () => {
  const { hostAfter } = startedWith('n2')
  expect(await hostAfter(lateStartWaitMs)).toBe('n3')
  expect(await hostAfter(3000)).toMatch(/^n[12]$/)
})

it('gives a late node time to store what it holds', async () => {
  const { world, hostAfter } = startedWith('n2')
  await hostAfter(lateStartWaitMs)
  world.up.add('n3')
  await hostAfter(5000)
  expect(await hostAfter(0)).toBe('n3')
})

it('does not wait for a node that was removed', async () => {
  const { world, hostAfter } = startedWith('n2')
  await hostAfter(2000)
  world.members.pop()
  expect(await hostAfter(3000)).toMatch(/^n[12]$/)
})
