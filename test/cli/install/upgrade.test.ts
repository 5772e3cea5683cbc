import { describe, expect, it } from 'vitest'
import { turnExpiryMs } from '../../../src/cli/commands/install/turn.ts'
import { describeSwitch } from '../../../src/cli/commands/install/upgrade.ts'
import { isIndispensable, whyNotSpared, type Status } from '../../../src/cli/commands/install/upgrade-checks.ts'
import { installKeys } from '../../../src/features/cluster/upgrades/install-keys.ts'
import { useVirtualTime } from '../../virtual-time.ts'
import { FakeCluster, sleep, type Version } from './fake-cluster.ts'

useVirtualTime()

/** Only its last machine is left to upgrade, so the level rises unless it is held. */
function almostUpgraded() {
  const cluster = new FakeCluster()
  for (const node of cluster.nodes.slice(0, 2)) node.running = node.unit = node.link = 'new'
  return { cluster, last: cluster.nodes[2] }
}

const outcomeOf = (running: Promise<string>): Promise<string> => running.catch((error) => error.message)

describe('the turn', () => {
  it.each([3, 5])('upgrades %i machines one after another if all begin at once', async (size) => {
    const cluster = new FakeCluster(size)
    await Promise.all(cluster.nodes.map((node) => cluster.install(node, 'new')))
    expect(cluster.breaches).toEqual([])
    expect(cluster.nodes.map(({ running, link, record }) => [running, link, record])).toEqual(
      cluster.nodes.map(() => ['new', 'new', null]),
    )
    expect([cluster.level, cluster.keys.size, cluster.restarts.length]).toEqual([11, 0, size])
  })

  it('stays with a machine whose restart takes longer than a turn lasts', async () => {
    const cluster = new FakeCluster(5)
    cluster.nodes[0].restartMs = 2 * turnExpiryMs
    await Promise.all(cluster.nodes.slice(0, 2).map((node) => cluster.install(node, 'new')))
    expect([cluster.breaches, cluster.restarts]).toEqual([[], ['n1 new', 'n2 new']])
  })

  it('passes on once it has been unchanged for two minutes', async () => {
    const cluster = new FakeCluster()
    cluster.set(installKeys.turn, { node: 'n3' })
    const running = cluster.install(cluster.nodes[0], 'new')
    await sleep(turnExpiryMs - 1000)
    expect([cluster.restarts, cluster.nodes[0].said]).toEqual([[], ['waiting: it is the turn of n3']])
    expect(await running).toBe('done')
  })
})

describe('the quorum', () => {
  it.each([false, true])('keeps a node running while another voter is down (--yes: %s)', async (acceptsDowntime) => {
    const cluster = new FakeCluster()
    cluster.nodes[2].running = null
    await expect(cluster.install(cluster.nodes[0], 'new', { acceptsDowntime })).rejects.toThrow(
      'cannot spare n1 now. There is no answer from n3.',
    )
    expect([cluster.restarts, cluster.nodes[0].unit, cluster.keys.size]).toEqual([[], 'old', 0])
  })

  it('notices a voter that goes down just before the restart', async () => {
    const cluster = new FakeCluster()
    const isKilled = (request: string): boolean => {
      if (request === 'after servers') cluster.nodes[2].running = null
      return false
    }
    await expect(cluster.install(cluster.nodes[0], 'new', { isKilled })).rejects.toThrow('cannot spare n1 now')
    expect([cluster.restarts, cluster.keys.size]).toEqual([[], 0])
  })

  it('waits for a voter that drains, and goes on when it is back', async () => {
    const cluster = new FakeCluster()
    cluster.nodes[1].draining = 'draining'
    const running = cluster.install(cluster.nodes[0], 'new')
    await sleep(60_000)
    expect(cluster.restarts).toEqual([])
    expect(cluster.nodes[0].said.join()).toContain('A drain of n2')
    cluster.nodes[1].draining = 'no'
    expect(await running).toBe('done')
  })

  it('upgrades a drained node, and a learner while a voter is down', async () => {
    const cluster = new FakeCluster(4)
    cluster.nodes[3].isVoter = false
    cluster.nodes[0].draining = 'drained'
    await cluster.install(cluster.nodes[0], 'new')
    cluster.nodes[1].running = null
    await cluster.install(cluster.nodes[3], 'new')
    expect([cluster.breaches, cluster.versions]).toEqual([[], ['new', null, 'old', 'new']])
  })

  it.each([1, 2])('restarts one of %i voters only with consent', async (size) => {
    const cluster = new FakeCluster(size)
    await expect(cluster.install(cluster.nodes[0], 'new')).rejects.toThrow('n1 was not restarted')
    expect(cluster.restarts).toEqual([])
    await Promise.all(cluster.nodes.map((node) => cluster.install(node, 'new', { acceptsDowntime: true })))
    expect([cluster.level, cluster.keys.size]).toEqual([11, 0])
  })

  it('changes nothing in a cluster without a leader', async () => {
    const cluster = new FakeCluster()
    for (const node of cluster.nodes.slice(1)) node.running = null
    await expect(cluster.install(cluster.nodes[0], 'new')).rejects.toThrow(/takes no writes.*systemctl stop quorate/s)
    expect(cluster.restarts).toEqual([])
  })

  it('checks again if the command was killed before the restart', async () => {
    const cluster = new FakeCluster()
    const [node, other] = cluster.nodes
    await cluster.install(node, 'new', { isKilled: (request) => request === 'before start' })
    other.running = null
    await expect(cluster.install(node, 'new')).rejects.toThrow('cannot spare n1 now')
    expect([cluster.restarts, node.unit, node.record]).toEqual([[], 'old', null])
  })

  it('does not go back while the quorum depends on the node', async () => {
    const cluster = new FakeCluster()
    const [node, other] = cluster.nodes
    setTimeout(() => (other.running = null), 30_000)
    await expect(cluster.install(node, 'breaks-server')).rejects.toThrow('no quorum without n1')
    other.running = 'old'
    await expect(cluster.install(node, 'breaks-server')).rejects.toThrow('n1 runs old again')
    expect(cluster.breaches).toEqual([])
  })

  const status = (fields: object): Status =>
    ({
      node: 'n1',
      leader: 'n2',
      verdict: { failureTolerance: 0, summary: '' },
      links: [],
      members: [
        { id: 'n1', raft: 'learner', draining: 'no' },
        { id: 'n2', raft: 'leader', draining: 'no' },
      ],
      ...fields,
    }) as Status

  it('needs a learner that relays between voters', () => {
    expect(whyNotSpared(status({}))).toBeNull()
    expect(whyNotSpared(status({ links: [{ port: 'raft', relay: 'n1' }] }))).toContain('cannot spare n1')
  })

  it('asks for no consent while learners are about to become voters', () => {
    expect(isIndispensable(status({ node: 'n2', autopilot: { voterTarget: 1 } }))).toBe(true)
    expect(isIndispensable(status({ node: 'n2', autopilot: { voterTarget: 3 } }))).toBe(false)
  })
})

describe('a release that fails', () => {
  it.each<[Version, string]>([
    ['never-starts', 'the node did not start\n  error: from the journal'],
    ['exits', 'the node exited'],
    ['never-ready', 'it was not ready after 10 minutes'],
    ['breaks-server', 'server files is not ready on n3: it has crashed'],
  ])('goes back on the last machine, with the level held: %s', async (version, reason) => {
    const { cluster, last } = almostUpgraded()
    await expect(cluster.install(last, version)).rejects.toThrow(
      /n3 runs old again.*kv delete quorate\/install\/failed/s,
    )
    expect(last.said.join('\n')).toContain(reason)
    expect([cluster.breaches, cluster.level, last.running, last.link, last.record]).toEqual([
      [],
      10,
      'old',
      'old',
      null,
    ])
    expect([...cluster.keys.keys()]).toEqual([installKeys.failure(version)])
  })

  it('stops the other machines, but not a corrected release', async () => {
    const cluster = new FakeCluster()
    const [, ...others] = await Promise.all(
      cluster.nodes.map((node) => outcomeOf(cluster.install(node, 'never-starts'))),
    )
    for (const said of others) expect(said).toContain('never-starts has failed on n1: the node did not start')
    expect(cluster.restarts).toEqual(['n1 never-starts', 'n1 old'])
    expect(await cluster.install(cluster.nodes[1], 'new')).toBe('done')
  })

  it('records the failure of an only node once that is back', async () => {
    const cluster = new FakeCluster(1)
    await expect(cluster.install(cluster.nodes[0], 'never-starts', { acceptsDowntime: true })).rejects.toThrow('again')
    expect([...cluster.keys.keys()]).toEqual([installKeys.failure('never-starts')])
  })

  it('does not count a server that was down before', async () => {
    const { cluster, last } = almostUpgraded()
    last.isServerDown = true
    expect(await cluster.install(last, 'new')).toBe('done')
  })

  it('does not go back after an operator has raised the level', async () => {
    const { cluster, last } = almostUpgraded()
    setTimeout(() => (cluster.level = 11), 30_000)
    await expect(cluster.install(last, 'breaks-server')).rejects.toThrow('cannot go back')
    expect([cluster.breaches, last.running, last.record]).toEqual([[], 'breaks-server', null])
    expect(await cluster.install(last, 'new')).toBe('done')
  })
})

describe('an interruption', () => {
  it.each<[Version, number]>([
    ['new', 0],
    ['new', 20_000],
    ['never-starts', 0],
    ['exits', 20_000],
  ])('at any request is made good by the next run: %s, after %i ms', async (version, delayMs) => {
    let step = 0
    for (; ; step += 1) {
      const { cluster, last } = almostUpgraded()
      let left = step
      if ((await outcomeOf(cluster.install(last, version, { isKilled: () => left-- === 0 }))) !== 'killed') break
      await sleep(delayMs)
      const outcome = await outcomeOf(cluster.install(last, version))
      const [runs, level, keys] = version === 'new' ? ['new', 11, []] : ['old', 10, [installKeys.failure(version)]]
      expect({ step, breaches: cluster.breaches, isDone: outcome === 'done', record: last.record }).toEqual({
        step,
        breaches: [],
        isDone: version === 'new',
        record: null,
      })
      expect([step, last.running, last.unit, last.link, cluster.level]).toEqual([step, runs, runs, runs, level])
      expect([step, ...cluster.keys.keys()]).toEqual([step, ...keys])
    }
    expect(step).toBeGreaterThan(100)
  })

  it('by Ctrl-C leaves nothing behind before the restart, and does not end the command after it', async () => {
    const cluster = new FakeCluster()
    const [node, other] = cluster.nodes
    const after = (ms: number): AbortSignal => {
      const controller = new AbortController()
      setTimeout(() => controller.abort(), ms)
      return controller.signal
    }
    other.running = null
    await expect(cluster.install(node, 'new', { interrupted: after(1000) })).rejects.toMatchObject({
      code: 'cancelled',
    })
    expect([cluster.keys.size, node.unit]).toEqual([0, 'old'])
    other.running = 'old'
    expect(await cluster.install(node, 'new', { interrupted: after(1000) })).toBe('done')
  })
})

it.each([
  ['0.9.0', '0.10.0', 'upgraded'],
  ['0.11.1', '0.11.0', 'downgraded'],
])('reports a change from %s to %s as %s', (from, to, verb) => {
  expect(describeSwitch({ node: 'n1', from: { version: from }, to: { version: to } })).toBe(
    `${verb} n1 from ${from} to ${to}`,
  )
})
