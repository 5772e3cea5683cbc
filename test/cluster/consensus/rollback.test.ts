import { afterEach, expect, it } from 'vitest'
import { RollbackDetector } from '../../../src/cluster/consensus/rollback-detector.ts'
import { decodeWatermarks, encodeWatermarks } from '../../../src/cluster/consensus/watermark-codec.ts'
import { MemoryDisk } from '../../doubles/memory-log-store.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { pack } from '../../../src/net/wire/pack.ts'
import { useVirtualTime } from '../../virtual-time.ts'
import { waitFor } from '../../wait.ts'
import { LoopCluster, stopClusters } from './loop-cluster.ts'
import { leaderOf, write } from './test-cluster.ts'

useVirtualTime()
afterEach(stopClusters)

const quarantineOf = (node) => node.recorder.last?.quarantine

async function startCluster() {
  const cluster = new LoopCluster()
  const announced = () => {
    const latest = new Map()
    for (const { from, to, type, payload } of cluster.hub.delivered)
      if (type === frameTypes.watermarks)
        for (const { node, index } of decodeWatermarks(payload).watermarks) latest.set(`${from}>${to}:${node}`, index)
    return latest
  }
  await cluster.startAll(['n1', 'n2', 'n3'])
  const writeAll = async (text) => write(await leaderOf(cluster.nodes), text, cluster.nodes)
  await writeAll('first')
  const untilAnnounced = (route, index) => waitFor(route, () => announced().get(route) >= index)
  return { cluster, writeAll, untilAnnounced }
}

it('withholds the vote of a restored node, even after each of its peers has restarted', async () => {
  const { cluster, writeAll, untilAnnounced } = await startCluster()
  const disk = cluster.disks.get('n3')
  const copy = Object.assign(new MemoryDisk(), disk, { entries: [...disk.entries], held: false })
  await writeAll('lost')
  await untilAnnounced('n3>n2:n3', copy.entries.length + 1)
  await cluster.stop(cluster.node('n3'))
  for (const id of ['n1', 'n2']) {
    await cluster.stop(cluster.node(id))
    await cluster.start(id)
    await writeAll(`restarted ${id}`)
  }
  cluster.kill(cluster.node('n1'))
  await waitFor('no leader', () => cluster.node('n2').recorder.last.raft.leader === null)

  cluster.disks.set('n3', copy)
  const restored = await cluster.start('n3')
  expect((await waitFor('the quarantine', () => quarantineOf(restored))).why).toContain('n2 remembers')
  const campaigns = () => cluster.framesOf(cluster.node('n2'), 'pre-vote-request')
  const before = campaigns()
  await waitFor('n2 to campaign in vain', () => campaigns() >= before + 3)
  expect(restored.recorder.last.raft).toMatchObject({ leader: null, isRecovering: true })

  await cluster.start('n1')
  await waitFor('the repair', () => quarantineOf(restored).isOver)
  await writeAll('last')
  expect(restored.recorder.commands()).toContain('lost')
})

it('does not quarantine a node that loses committed but unsynced entries in a power cut', async () => {
  const { cluster, writeAll, untilAnnounced } = await startCluster()
  const leader = await leaderOf(cluster.nodes)
  const [victim, other] = cluster.nodes.filter((node) => node !== leader)
  cluster.store(victim).shut()
  for (const text of ['a', 'b']) await write(leader, text, [leader, other])
  const synced = cluster.disks.get(victim.id).entries.length
  await waitFor('a commit index beyond the disk', () => victim.recorder.last.raft.commitIndex > synced)
  await untilAnnounced(`${victim.id}>${other.id}:${victim.id}`, synced)
  cluster.kill(victim)
  const restarted = await cluster.start(victim.id)
  await untilAnnounced(`${other.id}>${victim.id}:${victim.id}`, synced)
  await writeAll('last')
  await untilAnnounced(`${victim.id}>${other.id}:${victim.id}`, synced + 3)
  expect(quarantineOf(restarted)).toBeNull()
})

it('deposes a leader that learns of its rollback late', async () => {
  const { cluster, writeAll } = await startCluster()
  const leader = await leaderOf(cluster.nodes)
  const { clusterId, raft } = leader.recorder.last
  const frame = encodeWatermarks({ clusterId, watermarks: [{ node: leader.id, boot: 'earlier', index: 2 }] })
  cluster.hub.inject({ from: cluster.nodes.find((node) => node !== leader).id, to: leader.id, lane: 'ctl', ...frame })
  await waitFor('the repair', () => quarantineOf(leader)?.isOver)
  await writeAll('last')
  expect(leader.recorder.last.raft.term).toBeGreaterThan(raft.term)
})

it.each([
  ['a longer log in an earlier process', {}, 1],
  ['the same log', { index: 10 }, 0],
  ['its own process', { boot: 'now' }, 0],
  ['another node', { node: 'n3' }, 0],
  ['the cluster that a backup came from', { clusterId: 'old' }, 0],
  ['a node that rejoins or is already quarantined', { isRecovering: true }, 0],
])('checks a watermark of %s', (_, { clusterId = 'c', isRecovering = false, ...change }, count) => {
  const detections = []
  const initial = { id: 'n1', lastIndex: 10, isRecovering, configuration: { clusterId: 'c', voters: ['n1'] } }
  const detector = new RollbackDetector({ initial, boot: 'now', detected: (why) => detections.push(why) })
  detector.raftChanged({ ...initial, lastIndex: 50, isRecovering: false })
  const watermarks = [{ node: 'n1', boot: 'earlier', index: 11, ...change }]
  for (const peer of ['n2', 'n3']) detector.received(peer, { clusterId, watermarks })
  expect(detections).toHaveLength(count)
})

it('rejects malformed watermarks', () => {
  const tooMany = Array.from({ length: 1025 }, () => ['n1', 'b', 1])
  for (const rows of [null, [1], [['n1', 'b']], [['n1', 'b', -1]], [['', 'b', 1]], tooMany])
    expect(decodeWatermarks(pack(['c', rows]))).toHaveProperty('malformed')
})
