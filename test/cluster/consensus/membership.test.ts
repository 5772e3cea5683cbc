import { afterEach, describe, expect, it } from 'vitest'
import { admitPeer } from '../../../src/cluster/consensus/admission.ts'
import { makeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import type { ClusterId, NodeId, ProposalId } from '../../../src/model/ids.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { helloOf } from '../../net/transport/rig.ts'
import { useVirtualTime } from '../../virtual-time.ts'
import { waitFor } from '../../wait.ts'
import { LoopCluster, change, stopClusters } from './loop-cluster.ts'
import { leaderOf, propose, write } from './test-cluster.ts'
import type { LoopNode } from './test-cluster.ts'

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId]
const c1 = 'c1' as ClusterId

useVirtualTime()
afterEach(stopClusters)

const joins = { bootstrapExpect: null }
const votersOf = (node: LoopNode): readonly NodeId[] | undefined => node.recorder.last?.raft?.configuration.voters

describe('a node without bootstrapExpect', () => {
  it('is refused with instructions until the cluster lists it, and then catches up', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const joiner = await cluster.start(n4, joins)
    const line = await waitFor('the refusal', () => joiner.recorder.lines.find(({ event }) => event === 'peer-refused'))
    expect(line.fields).toMatchObject({ code: 'denied' })
    expect(line.fields['error']).toContain('to add it, start it with a join token ("quorate token create")')
    expect(joiner.recorder.last?.waitingFor).toContain('run "quorate raft add-learner n4"')
    expect(joiner.recorder.last).toMatchObject({ clusterId: null, raft: null })
    await change(leader, { kind: 'add-learner', node: n4, promote: false }, ({ configuration }) =>
      configuration.learners.includes(n4),
    )
    await write(leader, 'after', cluster.nodes)
    expect(joiner.recorder.commands()).toEqual(leader.recorder.commands())
    await waitFor('its status', () => joiner.recorder.last?.waitingFor === null)
    expect(joiner.recorder.last).toMatchObject({ clusterId: leader.recorder.last?.clusterId, promised: null })
    expect(joiner.recorder.last?.raft).toMatchObject({ role: 'follower', leader: leader.id })
    expect(cluster.disks.get(n4)).toMatchObject({ joined: leader.recorder.last?.clusterId, promise: null })
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })

  it('resumes joining after a restart midway, and restarts as a member later', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    await cluster.start(n4, joins)
    cluster.store(cluster.node(n4)).shut()
    await change(leader, { kind: 'add-learner', node: n4, promote: false }, ({ configuration }) =>
      configuration.learners.includes(n4),
    )
    await waitFor('it to be let in', () => cluster.node(n4).recorder.last?.clusterId !== null)
    expect(cluster.disks.get(n4)?.joined).toBeNull()
    cluster.kill(cluster.node(n4))
    const again = await cluster.start(n4, joins)
    await write(leader, 'one', [again])
    await cluster.stop(again)
    const third = await cluster.start(n4, joins)
    await write(leader, 'two', [third])
    expect(third.recorder.commands()).toEqual(leader.recorder.commands())
  })

  it('stays bound to the cluster that it joined', async () => {
    const [one, other] = [new LoopCluster({ bootstrapExpect: 1 }), new LoopCluster({ bootstrapExpect: 1 })]
    const first = await one.start(n1)
    await leaderOf([first])
    const joiner = await one.start(n4, joins)
    await change(first, { kind: 'add-learner', node: n4, promote: false }, ({ configuration }) =>
      configuration.learners.includes(n4),
    )
    await write(first, 'of the one', [joiner])
    await one.stop(joiner)
    const disk = one.disks.get(n4)
    if (disk !== undefined) other.disks.set(n4, disk)
    const second = await other.start(n1)
    await leaderOf([second])
    const lost = await other.start(n4, joins)
    const line = await waitFor('the refusal', () => lost.recorder.lines.find(({ event }) => event === 'peer-refused'))
    expect(line.fields).toMatchObject({ code: 'wrong-cluster' })
  })

  it('is not counted as an initial voter', async () => {
    const cluster = new LoopCluster()
    await cluster.start(n1, joins)
    const initialVoters = [await cluster.start(n2), await cluster.start(n3), await cluster.start(n4)]
    const leader = await leaderOf(initialVoters)
    expect(votersOf(leader)).toEqual([n2, n3, n4])
    expect(cluster.disks.get(n1)?.promise).toBeNull()
  })
})

describe('the members of a cluster', () => {
  it('change one at a time: a learner joins and is promoted, and a voter is removed and told so', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const joiner = await cluster.start(n4, joins)
    await change(leader, { kind: 'add-learner', node: n4, promote: false }, ({ configuration }) =>
      configuration.learners.includes(n4),
    )
    await write(leader, 'with a learner', cluster.nodes)
    await change(leader, { kind: 'promote', node: n4 }, ({ configuration }) => configuration.voters.includes(n4))
    const [removed] = nodes.filter((node) => node !== leader)
    if (removed === undefined) throw new Error('there are three')
    await change(
      leader,
      { kind: 'remove', node: removed.id },
      ({ configuration }) => !configuration.voters.includes(removed.id),
    )
    const rest = cluster.nodes.filter((node) => node !== removed)
    await write(leader, 'without one', rest)
    await waitFor('that it is told', () =>
      removed.recorder.lines.some(
        ({ event, fields }) =>
          event === 'peer-refused' &&
          fields['code'] === 'denied' &&
          String(fields['error']).includes(`node ${removed.id} was removed from cluster "test"`),
      ),
    )
    await waitFor('its links to end', () => leader.recorder.last?.connected.length === 2)
    expect(leader.recorder.last?.raft).toMatchObject({ role: 'leader' })
    // The new voter now counts: it and the leader form a majority.
    const [third] = rest.filter((node) => node !== leader && node !== joiner)
    if (third === undefined) throw new Error('there are three')
    await cluster.stop(third)
    await write(leader, 'by two', [leader, joiner])
    expect(rest.flatMap(({ recorder }) => recorder.failures)).toEqual([])
    // It stops once a second voter has denied it.
    expect(removed.recorder.failures.filter(({ code }) => code !== 'removed')).toEqual([])
  })

  it('promote a learner automatically once it has caught up', async () => {
    const cluster = new LoopCluster({ snapshotEntries: 20 })
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    for (let at = 0; at < 60; at += 1) await write(leader, `w${at}`, [leader])
    const joiner = await cluster.start(n4, joins)
    await change(leader, { kind: 'add-learner', node: n4, promote: true }, ({ configuration }) =>
      configuration.voters.includes(n4),
    )
    await write(leader, 'after', cluster.nodes)
    expect(joiner.recorder.restores.length).toBeGreaterThan(0)
    expect(joiner.recorder.commands()).toEqual(leader.recorder.commands())
    // It joined empty, so it has lost nothing.
    expect(joiner.recorder.lines.filter(({ level }) => level === 'error')).toEqual([])
    expect(joiner.recorder.last?.quarantine).toBe(null)
  })

  it('promote a learner with some network latency during continuous writes', async () => {
    const cluster = new LoopCluster(
      {},
      {
        sends({ from, to }, pass) {
          if (from !== n4 && to !== n4) return pass()
          setTimeout(pass, 5)
          return true
        },
      },
    )
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    // `setInterval` runs in real time, and on a slow machine would add timers faster than virtual time can pass them.
    let writing = setTimeout(function again() {
      propose(leader, 'again')
      writing = setTimeout(again, 1)
    }, 1)
    try {
      await cluster.start(n4, joins)
      await change(leader, { kind: 'add-learner', node: n4, promote: true }, ({ configuration }) =>
        configuration.voters.includes(n4),
      )
    } finally {
      clearTimeout(writing)
    }
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })

  it('accept a leader that a lagging member does not know yet', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const [lagging] = nodes.filter((node) => node !== leader)
    if (lagging === undefined) throw new Error('there are three')
    await cluster.stop(lagging)
    const joiner = await cluster.start(n4, joins)
    await change(leader, { kind: 'add-learner', node: n4, promote: true }, ({ configuration }) =>
      configuration.voters.includes(n4),
    )
    const rest = cluster.nodes
    await waitFor('the new one to lead', async () => {
      const present = await leaderOf(rest)
      if (present !== joiner) present.started.consensus.transfer(n4)
      return present === joiner
    })
    for (const node of rest.filter((each) => each !== joiner)) await cluster.stop(node)
    // Two of four need a third voter that knows them both.
    const back = await cluster.start(lagging.id)
    const [third] = rest.filter((each) => each !== joiner)
    if (third === undefined) throw new Error('there are two')
    const again = await cluster.start(third.id)
    const next = await leaderOf([joiner, back, again])
    await write(next, 'together', [joiner, back, again])
    await waitFor('all four', () => votersOf(back)?.join() === 'n1,n2,n3,n4')
  })

  it('get responses from a leader that they do not know yet', async () => {
    let lagging: NodeId | null = null
    const cluster = new LoopCluster(
      {},
      { sends: ({ to, type }, pass) => (to === lagging && type === frameTypes['append-request']) || pass() },
    )
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    lagging = nodes.find((node) => node !== leader)?.id ?? n1
    const joiner = await cluster.start(n4, joins)
    await change(leader, { kind: 'add-learner', node: n4, promote: true }, ({ configuration }) =>
      configuration.voters.includes(n4),
    )
    leader.started.consensus.transfer(n4)
    await waitFor('the new one to lead', () => joiner.recorder.last?.raft?.role === 'leader')
    const { recorder, started } = cluster.node(lagging)
    await waitFor('its leader', () => recorder.last?.raft?.leader === n4)
    expect(votersOf(cluster.node(lagging))).toEqual([n1, n2, n3])
    const id = `${lagging}.refused` as ProposalId
    started.consensus.propose(id, { kind: 'change', change: { kind: 'promote', node: n1 } })
    started.consensus.read(1)
    await waitFor('the refusal', () => recorder.refusals.get(id) === 'change-refused')
    await waitFor('the answer', () => recorder.reads.has(1))
  })

  it('refuse a joined voter that returns without its data', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const joiner = await cluster.start(n4, joins)
    await change(leader, { kind: 'add-learner', node: n4, promote: true }, ({ configuration }) =>
      configuration.voters.includes(n4),
    )
    await write(leader, 'with four', cluster.nodes)
    await cluster.stop(joiner)
    cluster.disks.delete(n4)
    cluster.files.delete(n4)
    const wiped = await cluster.start(n4, joins)
    const failure = await waitFor('the refusal', () => wiped.recorder.failures[0])
    expect(failure.code).toBe('wiped-node')
  })
})

describe('admission', () => {
  const configuration = { ...makeConfiguration(c1, [n1, n2]), learners: [n3] }
  const admit = (hello: ReturnType<typeof helloOf>, change_: Partial<Parameters<typeof admitPeer>[0]> = {}) =>
    admitPeer({
      hello,
      configuration,
      known: { configuration, commitIndex: 10 },
      joined: null,
      neverBootstraps: false,
      leader: n1,
      isCommitted: true,
      clusterName: 'test',
      ...change_,
    })?.code ?? 'welcome'

  const [own, other] = ['a'.repeat(16), 'b'.repeat(16)] as never[]
  const recorded = {
    ...configuration,
    directories: [
      [n2, own],
      [n3, 'vacant'],
    ],
  } as never
  const bound = { configuration: recorded, known: { configuration: recorded, commitIndex: 10 } }
  const withLog = (node: string, directory, commitIndex = 5) => helloOf(node, { clusterId: c1, directory, commitIndex })
  const joined = (node: string, directory) => helloOf(node, { promised: c1, directory, commitIndex: 0 })

  it.each([
    ['a voter with its own directory', withLog('n2', own), bound, 'welcome'],
    ['a voter that has lost its log, but not its directory', joined('n2', own), bound, 'welcome'],
    ['a replaced machine', withLog('n2', other), bound, 'removed'],
    ['a replaced machine while no leader is known', withLog('n2', other), { ...bound, leader: null }, 'removed'],
    ['a replaced machine with an older release', helloOf('n2', { clusterId: c1 }), bound, 'removed'],
    ['a directory that knows more than this node', withLog('n2', other, 11), bound, 'welcome'],
    ['an empty directory that another member has admitted as this voter', joined('n2', other), bound, 'denied'],
    ['an empty directory for a vacant place', joined('n3', other), bound, 'welcome'],
    ['a directory with a log for a vacant place', withLog('n3', other), bound, 'removed'],
    ['a voter with its data', helloOf('n2', { clusterId: c1 }), {}, 'welcome'],
    ['an initial voter that has only promised', helloOf('n2', { promised: c1 }), {}, 'welcome'],
    ['a voter without data', helloOf('n2'), {}, 'wiped-node'],
    ['a voter that promised another cluster', helloOf('n2', { promised: 'c2' as ClusterId }), {}, 'wiped-node'],
    ['a learner without data', helloOf('n3'), {}, 'welcome'],
    ['a non-member', helloOf('n4'), {}, 'denied'],
    ['a non-member while no leader is known', helloOf('n4'), { leader: null }, 'denied'],
    ['a removed node', helloOf('n4', { clusterId: c1 }), {}, 'denied'],
    ['a node that is being removed', helloOf('n4', { clusterId: c1 }), { isCommitted: false }, 'welcome'],
    [
      'an unknown node of the cluster while no leader is known',
      helloOf('n4', { clusterId: c1 }),
      { leader: null },
      'welcome',
    ],
    ['a leader that is not known as a member', helloOf('n4', { clusterId: c1 }), { leader: n4 }, 'welcome'],
    ['anyone, before there is a cluster', helloOf('n4'), { configuration: null }, 'welcome'],
    [
      'an unbound node, on a node that never bootstraps',
      helloOf('n4'),
      { configuration: null, neverBootstraps: true },
      'denied',
    ],
    [
      'a member, on a node that never bootstraps',
      helloOf('n4', { clusterId: c1 }),
      { configuration: null, neverBootstraps: true },
      'welcome',
    ],
    [
      'a member of a different cluster than the joined one',
      helloOf('n4', { clusterId: c1 }),
      { configuration: null, joined: 'c2' as ClusterId },
      'wrong-cluster',
    ],
  ] as const)('handles %s', (_, hello, given, answer) => {
    expect(admit(hello, given)).toBe(answer)
  })
})
