import { afterEach, describe, expect, it } from 'vitest'
import type { NodeId } from '../../../src/model/ids.ts'
import { useVirtualTime } from '../../virtual-time.ts'
import { waitFor } from '../../wait.ts'
import { LoopCluster, stopClusters } from './loop-cluster.ts'
import { leaderOf, propose, write } from './test-cluster.ts'

const [n1, n2, n3] = ['n1', 'n2', 'n3'] as [NodeId, NodeId, NodeId]
const ids = [n1, n2, n3]

useVirtualTime()
afterEach(stopClusters)

describe('a full disk', () => {
  it('makes the leader transfer leadership, and writes are refused while all disks are full', async () => {
    const cluster = new LoopCluster({ reserveBytes: 1000 }, { hurry: (ms) => ms === 1000 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    await write(leader, 'before', nodes)
    cluster.free.set(leader.id, 10)
    const rest = nodes.filter((node) => node !== leader)
    const next = await leaderOf(rest)
    await write(next, 'with one of them full', rest)
    expect(leader.recorder.last).toMatchObject({ isDiskFull: true, counters: { diskFreeBytes: 10 } })
    expect(leader.recorder.commands()).toEqual(['before'])
    for (const { id } of nodes) cluster.free.set(id, 10)
    await waitFor('all of them to know', () => nodes.every(({ recorder }) => recorder.last?.isDiskFull === true))
    await waitFor('a refusal', async () => {
      const on = nodes.find(({ recorder }) => recorder.last?.raft?.role === 'leader')
      if (on === undefined) return false
      const id = propose(on, 'too much')
      const why = await waitFor('its outcome', () => on.recorder.refusals.get(id))
      // The refusal is `transferring` while it looks for a successor.
      expect(['disk-full', 'transferring']).toContain(why)
      return why === 'disk-full'
    })
    for (const { id } of nodes) cluster.free.set(id, 5000)
    await write(await leaderOf(nodes), 'after', nodes)
    for (const { recorder } of nodes) {
      expect(recorder.commands()).toEqual(['before', 'with one of them full', 'after'])
      expect(recorder.last?.isDiskFull).toBe(false)
      expect(recorder.lines.map(({ event }) => event)).toEqual(expect.arrayContaining(['disk-full', 'disk-has-room']))
    }
  })
})

describe('full disks on a majority', () => {
  it('block writes even if the leader has space, while the next leader serves reads and resumes writes later', async () => {
    const cluster = new LoopCluster({ reserveBytes: 1000 }, { hurry: (ms) => ms === 1000 })
    const nodes = await cluster.startAll(ids)
    const leader = await leaderOf(nodes)
    const rest = nodes.filter((node) => node !== leader)
    await write(leader, 'before', nodes)
    for (const { id } of rest) cluster.free.set(id, 900)
    await waitFor('the leader to know', () =>
      leader.recorder.last?.raft?.progress.every(({ isDiskFull }) => isDiskFull),
    )
    const id = propose(leader, 'too much')
    expect(await waitFor('its outcome', () => leader.recorder.refusals.get(id))).toBe('disk-full')
    cluster.kill(leader)
    const next = await leaderOf(rest)
    let reads = 0
    await waitFor('a read', () => {
      if (reads === 0 || next.recorder.readsRefused.includes(reads)) next.started.consensus.read((reads += 1))
      return next.recorder.reads.has(reads)
    })
    expect(next.recorder.commands()).toEqual(['before'])
    for (const node of rest) cluster.free.set(node.id, 5000)
    await write(next, 'after', rest)
  })
})

describe('a disk that is full from the start', () => {
  it('allows bootstrap, but no write until there is space', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, reserveBytes: 1000 }, { hurry: (ms) => ms === 1000 })
    cluster.free.set(n1, 10)
    const node = await cluster.start(n1)
    await leaderOf([node])
    const id = propose(node, 'too much')
    expect(await waitFor('its outcome', () => node.recorder.refusals.get(id))).toBe('disk-full')
    cluster.free.set(n1, 5000)
    await write(node, 'after', [node])
    expect(node.recorder.commands()).toEqual(['after'])
  })
})
