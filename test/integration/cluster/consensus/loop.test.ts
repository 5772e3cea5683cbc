import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { learnedPeersMax } from '../../../../src/cluster/consensus/limits.ts'
import { LevelLogStore } from '../../../../src/cluster/storage/level-log-store.ts'
import { MemoryDisk, MemoryLogStore } from '../../../doubles/memory-log-store.ts'
import { MemorySnapshotStore } from '../../../doubles/memory-snapshot-store.ts'
import { SnapshotFileStore } from '../../../../src/cluster/storage/snapshot-file-store.ts'
import { isNodeId } from '../../../../src/model/ids.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { useVirtualTime } from '../../../virtual-time.ts'
import { waitFor } from '../../../wait.ts'
import { Hub } from '../../../cluster/consensus/hub.ts'
import { LoopCluster, stopClusters } from '../../../cluster/consensus/loop-cluster.ts'
import {
  consensusOptions,
  introduce,
  leaderOf,
  propose,
  startNode,
  write,
} from '../../../cluster/consensus/test-cluster.ts'
import type { LoopNode } from '../../../cluster/consensus/test-cluster.ts'

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId]

const undo: (() => Promise<void>)[] = []
useVirtualTime()
afterEach(async () => {
  await stopClusters()
  for (const step of undo.splice(0).toReversed()) await step()
})

function configurationsOf(node: LoopNode): unknown {
  return node.recorder.entries.slice(0, 1).map(({ index, kind }) => ({ index, kind }))
}

describe('three nodes', () => {
  it('tell every follower of a commit without waiting for a heartbeat', async () => {
    let isTicking = true
    const timing = { heartbeatMs: 120_000, electionTimeoutMs: 120_000_000 }
    const nodes = await new LoopCluster(timing, { hurry: (ms) => isTicking && ms > 50_000 }).startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    await write(leader, 'a', nodes)
    isTicking = false
    for (const text of ['b', 'c', 'd']) await write(leader, text, nodes)
    for (const { recorder } of nodes) expect(recorder.commands()).toEqual(['a', 'b', 'c', 'd'])
  })

  it('bootstrap, elect a leader and apply all writes in the same order', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    for (const node of nodes) await write(node, `from ${node.id}`, nodes)
    const first = nodes[0]?.recorder
    for (const { recorder } of nodes) {
      expect(recorder.entries.map(({ index }) => index)).toEqual(recorder.entries.map((_, at) => at + 1))
      expect(recorder.commands()).toEqual(first?.commands())
      expect(recorder.failures).toEqual([])
    }
    expect(configurationsOf(leader)).toEqual([{ index: 1, kind: 'configuration' }])
    const [status] = nodes.map(({ recorder }) => recorder.last)
    expect(status).toMatchObject({
      clusterId: status?.promised,
      waitingFor: null,
      connected: [n2, n3],
      reached: [n2, n3],
    })
    expect(status?.clusterId).toMatch(/^[0-9a-f-]{36}$/)
    expect(status?.raft?.configuration.voters).toEqual([n1, n2, n3])
  })

  it('report who is missing until all initial voters are connected', async () => {
    const cluster = new LoopCluster()
    const first = await cluster.start(n1)
    await waitFor(
      'a status',
      () => first.recorder.last?.waitingFor === '1 of 3 nodes are connected: n1; waiting for 2 more',
    )
    expect(first.recorder.last).toMatchObject({ clusterId: null, promised: null, raft: null })
    const id = propose(first, 'too early')
    expect(first.recorder.refusals.get(id)).toBe('no-leader')
    await cluster.start(n2)
    await waitFor(
      'two',
      () => first.recorder.last?.waitingFor === '2 of 3 nodes are connected: n1, n2; waiting for 1 more',
    )
    await cluster.start(n3)
    await leaderOf(cluster.nodes)
    expect(first.recorder.last?.waitingFor).toBeNull()
    expect(first.recorder.lines.filter(({ event }) => event === 'cluster-formed')).toHaveLength(1)
  })

  it('continue when the leader stops, and catch it up when it returns', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    await write(await leaderOf(nodes), 'before', nodes)
    const old = await leaderOf(nodes)
    await cluster.stop(old)
    const next = await leaderOf(cluster.nodes)
    expect(next.id).not.toBe(old.id)
    await write(next, 'while it was away', cluster.nodes)
    const back = await cluster.start(old.id)
    expect(back.started.generation).toBe(2)
    await waitFor('the rest', () => back.recorder.commands().includes('while it was away'))
    expect(back.recorder.commands()).toEqual(next.recorder.commands())
    expect(back.recorder.entries[0]).toMatchObject({ index: 1, kind: 'configuration' })
  })

  it('keep every acknowledged write through a full restart', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    for (let at = 0; at < 20; at += 1) await write(leader, `write ${at}`, [leader])
    const written = leader.recorder.commands()
    for (const node of nodes) await cluster.stop(node)
    await cluster.startAll([n1, n2, n3])
    await write(await leaderOf(cluster.nodes), 'after', cluster.nodes)
    for (const { recorder } of cluster.nodes) expect(recorder.commands()).toEqual([...written, 'after'])
  })

  it('refuse a voter that returns without its data, which then stops', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    await leaderOf(nodes)
    const wiped = nodes[2]
    if (wiped === undefined) throw new Error('three nodes were started')
    await cluster.stop(wiped)
    cluster.disks.delete(wiped.id)
    const back = await cluster.start(wiped.id)
    const failure = await waitFor('the refusal', () => back.recorder.failures[0])
    expect(failure.code).toBe('wiped-node')
    expect(failure.message).toContain(
      'node n3 is a voter of this cluster but has an empty data directory, so it could vote twice; restore its data directory, or run "quorate node replace n3" on a member and start it again',
    )
    expect(cluster.nodes.find(({ id }) => id === n1)?.recorder.lines).toContainEqual(
      expect.objectContaining({ level: 'warn', event: 'peer-refused' }),
    )
    expect(
      await write(await leaderOf([nodes[0], nodes[1]].filter((node) => node !== undefined)), 'on', []),
    ).toBeUndefined()
  })

  it('refuse a non-member, which keeps waiting', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    await leaderOf(nodes)
    const outsider = await cluster.start(n4)
    const line = await waitFor('the refusal', () =>
      outsider.recorder.lines.find(({ event }) => event === 'peer-refused'),
    )
    expect(line.fields).toMatchObject({ code: 'denied' })
    expect(line.fields['error']).toContain('node n4 is not part of cluster "test" (voters: n1, n2, n3')
    expect(outsider.recorder.failures).toEqual([])
    expect(outsider.recorder.last?.waitingFor).toMatch(/^1 of 3 nodes are connected: n4/)
  })

  it('drop and count undecodable frames, and log them once a second', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const before = leader.recorder.last?.counters.framesRejected ?? 0
    for (let at = 0; at < 50; at += 1) {
      const rubbish = { from: n2, to: leader.id, lane: 'ctl', type: 16 + at, payload: Uint8Array.of(0xc1, at) }
      cluster.hub.inject(rubbish)
    }
    await waitFor('the count', () => (leader.recorder.last?.counters.framesRejected ?? 0) === before + 50)
    expect(leader.recorder.lines.filter(({ event }) => event === 'frame-rejected')).toHaveLength(1)
    expect(leader.recorder.failures).toEqual([])
  })

  it('keep their leader when a link breaks and heals', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const follower = nodes.find((node) => node !== leader)
    if (follower === undefined) throw new Error('three nodes were started')
    const term = leader.recorder.last?.raft?.term
    cluster.hub.cut(follower.id)
    await waitFor('the cut', () => leader.recorder.last?.connected.length === 1)
    await write(leader, 'without it', [leader])
    await waitFor('that it misses the leader', () => follower.recorder.last?.raft?.role === 'pre-candidate')
    cluster.hub.heal(follower.id)
    await waitFor('its catching up', () => follower.recorder.commands().includes('without it'))
    expect(leader.recorder.last?.raft).toMatchObject({ role: 'leader', term })
  })
})

describe('the disk', () => {
  it('group-commits the entries that arrive during a write', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([node])
    await write(node, 'first', [node])
    const store = cluster.store(node)
    await waitFor(
      'a quiet disk',
      () => node.recorder.last?.raft?.commitIndex === store.batches.at(-1)?.hardState.commit,
    )
    const from = store.batches.length
    store.shut()
    for (let at = 0; at < 100; at += 1) propose(node, `a${at}`)
    await waitFor('the write', () => store.batches.length > from)
    for (let at = 0; at < 300; at += 1) {
      propose(node, `b${at}`)
      if (at % 50 === 0) await new Promise((resume) => setImmediate(resume))
    }
    const lastIndex = (node.recorder.entries.at(-1)?.index ?? 0) + 400
    await waitFor('all of them in the log', () => node.recorder.last?.raft?.lastIndex === lastIndex)
    expect(store.batches.length).toBe(from + 1)
    expect(node.recorder.commands()).toEqual(['first'])
    store.unshut()
    await waitFor('all of them', () => node.recorder.commands().length === 401)
    const written = store.batches.slice(from).filter(({ entries }) => entries.length > 0)
    expect(written.map(({ entries }) => entries.length)).toEqual([100, 300])
    expect(written.map(({ sync }) => sync)).toEqual([true, true])
  })

  it('delays neither heartbeats nor other quorums when stalled, and nothing is acknowledged before it is durable', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    const [slow, fast] = nodes.filter((node) => node !== leader)
    if (slow === undefined || fast === undefined) throw new Error('three nodes were started')
    await write(leader, 'before', nodes)
    cluster.store(slow).shut()
    const acknowledged = cluster.framesOf(slow, 'append-accepted')
    const answered = cluster.framesOf(slow, 'heartbeat-response')
    await write(leader, 'during', [leader, fast])
    await waitFor('heartbeats', () => cluster.framesOf(slow, 'heartbeat-response') > answered + 5)
    expect(cluster.framesOf(slow, 'append-accepted')).toBe(acknowledged)
    expect(slow.recorder.commands()).toEqual(['before'])
    expect(leader.recorder.last?.raft?.role).toBe('leader')
    cluster.store(slow).unshut()
    await waitFor('the slow one', () => slow.recorder.commands().includes('during'))
    expect(cluster.framesOf(slow, 'append-accepted')).toBeGreaterThan(acknowledged)
  })

  it('stops the node on a failed write, which reports it once and goes silent while the others continue', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll([n1, n2, n3])
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const disk = cluster.disks.get(leader.id)
    if (disk === undefined) throw new Error('it has a disk')
    disk.failure = new Error('EIO')
    propose(leader, 'lost')
    const failure = await waitFor('the failure', () => leader.recorder.failures[0])
    const sent = cluster.hub.sent.filter(({ from }) => from === leader.id).length
    expect(failure.code).toBe('storage-failed')
    const rest = nodes.filter((node) => node !== leader)
    await write(await leaderOf(rest), 'after', rest)
    expect(cluster.hub.sent.filter(({ from }) => from === leader.id)).toHaveLength(sent)
    expect(leader.recorder.failures).toHaveLength(1)
    const late = propose(leader, 'too late')
    expect(leader.recorder.refusals.get(late)).toBe('no-leader')
    await leader.started.consensus.stop()
    expect(leader.clock.pending).toBe(0)
  })

  it('stops the node on an invariant violation', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([node])
    const id = propose(node, 'once')
    node.started.consensus.propose(id, { kind: 'command', data: new Uint8Array(1) })
    const failure = await waitFor('the failure', () => node.recorder.failures[0])
    expect(failure.code).toBe('internal')
    expect((failure.cause as Error).message).toContain('is made once')
  })

  it('fails startup with its own error', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await expect(cluster.start(n1)).rejects.toMatchObject({ code: 'locked' })
    await cluster.stop(node)
    await expect(cluster.start(n1, { nodeId: n2 })).resolves.toBeDefined()
  })
})

describe('one node', () => {
  it('bootstraps alone with a bootstrapExpect of 1 and keeps its writes after a restart', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([node])
    await write(node, 'one', [node])
    const { clusterId } = node.recorder.last ?? {}
    await cluster.stop(node)
    const again = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([again])
    await write(again, 'two', [again])
    expect(again.recorder.commands()).toEqual(['one', 'two'])
    expect(again.recorder.last?.clusterId).toBe(clusterId)
    const counters = await waitFor('the counters', () =>
      again.recorder.last?.counters.proposals === 1 ? again.recorder.last.counters : undefined,
    )
    expect(counters).toMatchObject({ elections: 1, proposals: 1, refusals: 0, framesIn: 0, framesOut: 0 })
    expect(counters.appendedEntries).toBeGreaterThanOrEqual(2)
    expect(counters.persistBatches).toBeGreaterThanOrEqual(2)
  })

  it('never bootstraps without bootstrapExpect', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: null })
    await waitFor('a status', () => node.recorder.last?.waitingFor?.includes('bootstrapExpect is not set'))
    expect(cluster.disks.get(n1)?.promise).toBeNull()
  })

  it('leaves no timer and emits nothing after stop', async () => {
    const cluster = new LoopCluster()
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([node])
    propose(node, 'in flight')
    await node.started.consensus.stop()
    await node.started.consensus.stop()
    const recorder = [node.recorder.entries.length, node.recorder.statuses.length]
    await new Promise((resume) => setImmediate(() => setImmediate(resume)))
    expect([node.recorder.entries.length, node.recorder.statuses.length]).toEqual(recorder)
    expect(node.clock.pending).toBe(0)
    expect(node.recorder.failures).toEqual([])
  })

  it('refuses a log that does not begin with a configuration', async () => {
    const cluster = new LoopCluster()
    const disk = new MemoryDisk()
    disk.nodeId = n1
    disk.hardState = { term: 1, vote: null, commit: 1, isRecovering: false }
    disk.entries.push({ index: 1, term: 1, kind: 'noop', id: '' as never, time: 0, data: new Uint8Array() })
    cluster.disks.set(n1, disk)
    await expect(cluster.start(n1)).rejects.toMatchObject({
      code: 'storage-failed',
      message: expect.stringContaining("entry 1 must be the cluster's configuration") as string,
    })
    expect(disk.held).toBe(false)
  })

  it("dials a peer's new address instead of its old one", async () => {
    const { consensus, dialled } = await startDialling()
    consensus.learnPeer(n2, 'a:1')
    consensus.learnPeer(n2, 'a:1')
    consensus.learnPeer(n3, 'a:1')
    consensus.learnPeer(n2, 'a:2')
    consensus.learnPeer(n3, 'a:2')
    consensus.learnPeer(n1, 'a:9')
    expect(dialled).toEqual(['dial a:1', 'dial a:2', 'undial a:1'])
  })

  it('evicts a disconnected peer at the dial limit', async () => {
    const { consensus, dialled } = await startDialling()
    for (let at = 0; at <= learnedPeersMax; at += 1) consensus.learnPeer(`m${at}` as NodeId, `m:${at}`)
    expect(dialled.slice(-2)).toEqual(['undial m:0', `dial m:${learnedPeersMax}`])
  })
})

async function startDialling(): Promise<{ consensus: LoopNode['started']['consensus']; dialled: string[] }> {
  const dialled: string[] = []
  const hub = new Hub()
  const node = await startNode(
    { ...consensusOptions(n1), nodeId: n1 },
    {
      store: new MemoryLogStore(),
      snapshots: new MemorySnapshotStore(),
      makeTransport: (link) => {
        const transport = hub.makeTransport(link)
        transport.dial = (address) => void dialled.push(`dial ${address}`)
        transport.undial = (address) => void dialled.push(`undial ${address}`)
        return transport
      },
    },
  )
  undo.push(() => node.started.consensus.stop())
  return { consensus: node.started.consensus, dialled }
}

describe('three nodes on LevelDB', () => {
  it('bootstrap, write, and keep everything after a restart', async () => {
    vi.useRealTimers()
    const folder = await mkdtemp(path.join(tmpdir(), 'quorate-loop-'))
    undo.push(() => rm(folder, { recursive: true }))
    const ids = [n1, n2, n3].filter((id) => isNodeId(id))
    let written: string[] = []
    for (const round of ['first', 'second']) {
      const hub = new Hub()
      const nodes: LoopNode[] = []
      for (const id of ids) {
        const store = new LevelLogStore(path.join(folder, id))
        const snapshots = new SnapshotFileStore(path.join(folder, id))
        const ports = {
          store,
          snapshots,
          makeTransport: (link: Parameters<Hub['makeTransport']>[0]) => hub.makeTransport(link),
        }
        const node = await startNode({ ...consensusOptions(id), nodeId: id }, ports)
        undo.push(() => node.started.consensus.stop())
        nodes.push(node)
      }
      introduce(nodes)
      const leader = await leaderOf(nodes)
      for (let at = 0; at < 10; at += 1) await write(leader, `${round} ${at}`, nodes)
      for (const { recorder } of nodes) expect(recorder.commands().slice(0, written.length)).toEqual(written)
      written = leader.recorder.commands()
      for (const node of nodes) await node.started.consensus.stop()
    }
    expect(written).toHaveLength(20)
  })
})
