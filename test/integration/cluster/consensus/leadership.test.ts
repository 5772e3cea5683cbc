import { afterEach, describe, expect, it, vi } from 'vitest'
import { raftLanes } from '../../../../src/net/wire/limits.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { useVirtualTime } from '../../../virtual-time.ts'
import { waitFor } from '../../../wait.ts'
import { LoopCluster, stopClusters } from '../../../cluster/consensus/loop-cluster.ts'
import { socketTransport } from '../../../cluster/consensus/socket-transport.ts'
import { leaderOf, propose, write } from '../../../cluster/consensus/test-cluster.ts'
import type { LoopNode, TestNode } from '../../../cluster/consensus/test-cluster.ts'
import { recordDuration } from '../../../durations.ts'

const [n1, n2, n3] = ['n1', 'n2', 'n3'] as [NodeId, NodeId, NodeId]
const ids = [n1, n2, n3]

useVirtualTime()
afterEach(stopClusters)

let reads = 0

/** Retries a read until it gets an applied index, as a client would. */
async function read(node: TestNode): Promise<number> {
  const ask = (): number => {
    node.started.consensus.read((reads += 1))
    return reads
  }
  let id = ask()
  return waitFor(`a read on ${node.id}`, () => {
    const index = node.recorder.reads.get(id)
    if (index !== undefined) return node.recorder.applied >= index && index
    if (node.recorder.readsRefused.includes(id)) id = ask()
    return undefined
  })
}

const others = (nodes: readonly LoopNode[], node: LoopNode): LoopNode[] => nodes.filter((each) => each !== node)

describe('a read', () => {
  it('sees earlier writes on every node, without growing the log', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    for (let at = 0; at < 10; at += 1) {
      await write(leader, `w${at}`, [leader])
      for (const node of nodes) {
        await read(node)
        expect(node.recorder.commands()).toContain(`w${at}`)
      }
    }
    // The initial configuration, the leader's no-op and ten writes.
    expect(leader.recorder.applied).toBe(12)
  })

  it('is refused without a leader, and by a leader without a quorum', async () => {
    const cluster = new LoopCluster()
    const first = await cluster.start(n1)
    first.started.consensus.read(1)
    expect(first.recorder.readsRefused).toEqual([1])
    await cluster.startAll([n2, n3])
    const leader = await leaderOf(cluster.nodes)
    await read(leader)
    for (const node of others(cluster.nodes, leader)) cluster.hub.cut(node.id)
    const answered = leader.recorder.reads.size
    leader.started.consensus.read(2_000_000)
    await waitFor('the refusal', () => leader.recorder.readsRefused.includes(2_000_000))
    expect(leader.recorder.reads.size).toBe(answered)
  })
})

describe('a lease', () => {
  it("serves reads without a quorum round until the leader's process pauses", async () => {
    const cluster = new LoopCluster({ leaseReads: true, electionTimeoutMs: 1000 })
    const leader = await leaderOf(await cluster.startAll(ids))
    const ask = (): number => {
      leader.started.consensus.read((reads += 1))
      return reads
    }
    const asked = (): number => cluster.framesOf(leader, 'heartbeat-request')
    let before = asked()
    let id = ask()
    await waitFor('a read that asks nobody', () => {
      if (leader.recorder.reads.has(id) && asked() === before) return true
      before = asked()
      id = ask()
      return false
    })
    for (const node of others(cluster.nodes, leader)) cluster.hub.cut(node.id)
    leader.clock.pausedMs += 5000
    const late = ask()
    await waitFor('the refusal', () => leader.recorder.readsRefused.includes(late))
    expect(leader.recorder.reads.has(late)).toBe(false)
  })
})

describe('leadership', () => {
  it('transfers to the requested node within a fraction of the election timeout', async () => {
    const cluster = new LoopCluster({ electionTimeoutMs: 2000 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const [target] = others(nodes, leader)
    if (target === undefined) throw new Error('there are three')
    const startMs = performance.now()
    leader.started.consensus.transfer(target.id)
    await waitFor('the change', () => nodes.every(({ recorder }) => recorder.last?.raft?.leader === target.id))
    recordDuration(performance.now() - startMs, 1000)
    await write(leader, 'after', nodes)
  })

  it('is transferred by a leader that stops', async () => {
    const cluster = new LoopCluster({ electionTimeoutMs: 2000 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const rest = others(nodes, leader)
    const startMs = performance.now()
    const stopped = cluster.stop(leader)
    await write(await leaderOf(rest), 'after', rest)
    await stopped
    recordDuration(performance.now() - startMs, 1500)
    const roles = leader.recorder.lines.filter(({ event }) => event === 'raft-role').map(({ fields }) => fields['role'])
    expect(roles.at(-1)).toBe('follower')
    expect(leader.clock.pending).toBe(0)
  })

  it('is not awaited for long by a stopping leader without a successor', async () => {
    const cluster = new LoopCluster({ electionTimeoutMs: 600 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    for (const node of others(nodes, leader)) cluster.hub.cut(node.id)
    const startMs = performance.now()
    await cluster.stop(leader)
    recordDuration(performance.now() - startMs, 600)
    expect(leader.clock.pending).toBe(0)
  })

  it('is re-elected within a fraction of the election timeout when the leader is killed', async () => {
    const cluster = new LoopCluster({ electionTimeoutMs: 2000 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const rest = others(nodes, leader)
    const startMs = performance.now()
    cluster.kill(leader)
    await write(await leaderOf(rest), 'after', rest)
    recordDuration(performance.now() - startMs, 1500)
    for (const { recorder } of rest)
      expect(recorder.lines).toContainEqual(expect.objectContaining({ event: 'peer-gone' }))
  })

  it('is re-elected as quickly over real sockets', async () => {
    vi.useRealTimers()
    const cluster = new LoopCluster({ electionTimeoutMs: 2000 }, { makeTransport: (_, link) => socketTransport(link) })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    const rest = others(nodes, leader)
    const startMs = performance.now()
    cluster.kill(leader)
    const successor = await leaderOf(rest)
    await write(successor, 'after', rest)
    recordDuration(performance.now() - startMs, 1500)
    expect(rest.map(({ recorder }) => recorder.last?.raft?.leader)).toEqual([successor.id, successor.id])
  })

  it('is unchanged when a follower is killed or a link breaks', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    const [killed, cut] = others(nodes, leader)
    if (killed === undefined || cut === undefined) throw new Error('there are three')
    const term = leader.recorder.last?.raft?.term
    cluster.kill(killed)
    await waitFor('the news', () => leader.recorder.lines.some(({ event }) => event === 'peer-gone'))
    await write(leader, 'by two', [leader, cut])
    await cluster.start(killed.id)
    await write(leader, 'by three', cluster.nodes)
    cluster.hub.cut(cut.id)
    await waitFor('the cut', () => leader.recorder.last?.connected.length === 1)
    cluster.hub.heal(cut.id)
    await write(leader, 'healed', cluster.nodes)
    expect(leader.recorder.last?.raft).toMatchObject({ role: 'leader', term })
    expect(
      cut.recorder.lines.filter(({ event, fields }) => event === 'peer-gone' && fields['peer'] === leader.id),
    ).toEqual([])
  })
})

describe('the loop', () => {
  it('refuses proposals during a leadership transfer, with the reason', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    const [target] = others(nodes, leader)
    if (target === undefined) throw new Error('there are three')
    cluster.hub.cut(target.id)
    await write(leader, 'what it lacks', [leader])
    leader.started.consensus.transfer(target.id)
    const id = propose(leader, 'in between')
    await waitFor('an outcome', () => leader.recorder.refusals.has(id) || leader.recorder.knows(id))
    expect(['transferring', undefined]).toContain(leader.recorder.refusals.get(id))
  })

  it('has a separate lane for snapshots', async () => {
    const cluster = new LoopCluster()
    const nodes = await cluster.startAll(ids)
    await leaderOf(nodes)
    expect(Object.keys(raftLanes)).toEqual(['ctl', 'log', 'bulk'])
    await waitFor('every lane of each', () => nodes.every(({ recorder }) => recorder.last?.connected.length === 2))
  })
})
