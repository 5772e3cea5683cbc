import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, describe, expect, it } from 'vitest'
import type {
  ConsensusCounters,
  ConsensusOptions,
  QuarantineStatus,
} from '../../../../src/cluster/consensus/consensus.ts'
import type { RaftStatus } from '../../../../src/cluster/raft/effects.ts'
import { LevelLogStore } from '../../../../src/cluster/storage/level-log-store.ts'
import { SnapshotFileStore } from '../../../../src/cluster/storage/snapshot-file-store.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { damageFile, filesOf } from '../../../fixtures/damaged-files.ts'
import { waitFor } from '../../../wait.ts'
import { LoopCluster, change, stopClusters } from '../../../cluster/consensus/loop-cluster.ts'
import { leaderOf, propose, write } from '../../../cluster/consensus/test-cluster.ts'
import type { LoopNode } from '../../../cluster/consensus/test-cluster.ts'

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId]
const ids = [n1, n2, n3]

const folders: string[] = []
afterEach(async () => {
  await stopClusters()
  for (const folder of folders.splice(0)) await rm(folder, { recursive: true })
})

/** Three nodes on real files. */
class FileCluster extends LoopCluster {
  readonly #folder: string

  constructor(folder: string, options: Partial<ConsensusOptions> = {}, hurry?: (ms: number) => boolean) {
    super(options, {
      store: (id) => new LevelLogStore(path.join(folder, id)),
      snapshots: (id) => new SnapshotFileStore(path.join(folder, id)),
      ...(hurry === undefined ? {} : { hurry }),
    })
    this.#folder = folder
  }

  static async start(options: Partial<ConsensusOptions> = {}, hurry?: (ms: number) => boolean): Promise<FileCluster> {
    const folder = await mkdtemp(path.join(tmpdir(), 'quorate-damage-'))
    folders.push(folder)
    const cluster = new FileCluster(folder, options, hurry)
    await cluster.startAll(ids)
    return cluster
  }

  dataDir(id: NodeId): string {
    return path.join(this.#folder, id)
  }
}

async function writeMany(node: LoopNode, count: number, on: readonly LoopNode[]): Promise<void> {
  for (let at = 0; at < count; at += 1) await write(node, `${node.id} ${at} ${'x'.repeat(200)}`, [node])
  await write(node, `${node.id} last`, on)
}

function quarantineOf(node: LoopNode): QuarantineStatus | null {
  return node.recorder.last?.quarantine ?? null
}

function linesOf(node: LoopNode, event: string): LoopNode['recorder']['lines'] {
  return node.recorder.lines.filter((line) => line.event === event)
}

async function repaired(node: LoopNode): Promise<QuarantineStatus> {
  const status = await waitFor(
    () => `the repair of ${node.id}: ${JSON.stringify(quarantineOf(node))}`,
    () => quarantineOf(node)?.isOver === true && quarantineOf(node),
  )
  expect(linesOf(node, 'quarantined')).toHaveLength(1)
  expect(linesOf(node, 'quarantine-ended')).toHaveLength(1)
  return status
}

/** Asserts that all acknowledged writes survive the loss of another node, and that the cluster still works. */
async function expectNothingLost(cluster: FileCluster, written: readonly string[], id: NodeId): Promise<void> {
  const dying = await leaderOf(cluster.nodes)
  await cluster.stop(dying.id === id ? cluster.node(id === n1 ? n2 : n1) : dying)
  await write(await leaderOf(cluster.nodes), 'after a death', cluster.nodes)
  for (const { recorder } of cluster.nodes) expect(recorder.commands().slice(0, written.length)).toEqual(written)
}

describe('a node whose files were corrupted while it was down', () => {
  it.each<[string, (dataDir: string) => unknown]>([
    [
      'the LevelDB log has a flipped byte',
      (dataDir) => damageFile(filesOf(dataDir, 'log')[0] ?? '', { how: 'flip', seed: 7 }),
    ],
    [
      'the LevelDB log is truncated',
      (dataDir) => damageFile(filesOf(dataDir, 'log')[0] ?? '', { how: 'cut', seed: 3 }),
    ],
    ['CURRENT is empty', (dataDir) => damageFile(filesOf(dataDir, 'current')[0] ?? '', { how: 'cut', seed: 1 })],
    [
      'the manifest has a flipped byte',
      (dataDir) => damageFile(filesOf(dataDir, 'manifest')[0] ?? '', { how: 'flip', seed: 5 }),
    ],
    ['the vote file is gone', (dataDir) => rm(path.join(dataDir, 'vote'))],
    ['LevelDB is gone', (dataDir) => rm(path.join(dataDir, 'raft'), { recursive: true })],
  ])('is quarantined, repaired and counted again: %s', async (_, damage) => {
    const cluster = await FileCluster.start()
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 30, cluster.nodes)
    const written = [...leader.recorder.commands()]
    await cluster.stop(cluster.node(n1))
    await write(await leaderOf(cluster.nodes), 'without it', cluster.nodes)
    await damage(cluster.dataDir(n1))
    const back = await cluster.start(n1)
    expect(linesOf(back, 'quarantined')).toHaveLength(1)
    const { verified } = await repaired(back)
    expect(verified).not.toBe(false)
    await waitFor('what it missed', () => back.recorder.commands().includes('without it'))
    await expectNothingLost(cluster, [...written, 'without it'], n1)
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })

  it('is reported by the leader, and its quarantine ends once and is gone at the next start', async () => {
    // One leader must see the whole recovery, so a slow sync must not depose it.
    const cluster = await FileCluster.start({ electionTimeoutMs: 5000 })
    await write(await leaderOf(cluster.nodes), 'a', cluster.nodes)
    await cluster.stop(cluster.node(n1))
    await rm(path.join(cluster.dataDir(n1), 'vote'))
    const back = await cluster.start(n1)
    await repaired(back)
    const leader = await leaderOf(cluster.nodes)
    await waitFor('the end for the leader', () => linesOf(leader, 'peer-recovered').length > 0)
    expect(linesOf(leader, 'peer-recovering')).toEqual([
      expect.objectContaining({ level: 'error', fields: expect.objectContaining({ peer: n1 }) as unknown }),
    ])
    await write(leader, 'b', cluster.nodes)
    for (let restart = 0; restart < 2; restart += 1) {
      await cluster.stop(cluster.node(n1))
      const again = await cluster.start(n1)
      await write(await leaderOf(cluster.nodes), `restart ${restart}`, cluster.nodes)
      expect(linesOf(again, 'quarantined')).toEqual([])
    }
    expect(quarantineOf(cluster.node(n1))).toBeNull()
  })

  it('is admitted with only its vote file left, if it had joined and become a voter', async () => {
    const cluster = await FileCluster.start()
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 10, cluster.nodes)
    const joiner = await cluster.start(n4, { bootstrapExpect: null })
    const isVoter = ({ configuration }: RaftStatus): boolean => configuration.voters.includes(n4)
    await change(leader, { kind: 'add-learner', node: n4, promote: true }, isVoter)
    expect(
      cluster.nodes.flatMap((node) => [...linesOf(node, 'entries-lost'), ...linesOf(node, 'quarantined')]),
    ).toEqual([])
    await cluster.stop(joiner)
    await rm(path.join(cluster.dataDir(n4), 'raft'), { recursive: true })
    const back = await cluster.start(n4, { bootstrapExpect: null })
    await repaired(back)
    await write(leader, 'after', cluster.nodes)
    expect(back.recorder.commands()).toEqual(leader.recorder.commands())
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })

  it('is refused as wiped if its vote file is gone too', async () => {
    const cluster = await FileCluster.start()
    const leader = await leaderOf(cluster.nodes)
    const node = cluster.node(leader.id === n1 ? n2 : n1)
    await cluster.stop(node)
    await rm(cluster.dataDir(node.id), { recursive: true })
    const back = await cluster.start(node.id)
    expect(await waitFor('the refusal', () => back.recorder.failures[0])).toMatchObject({ code: 'wiped-node' })
  })

  it('neither campaigns nor votes with its remaining data', async () => {
    const cluster = await FileCluster.start()
    const nodes = [...cluster.nodes]
    await writeMany(await leaderOf(nodes), 10, nodes)
    const former = cluster.node(n1)
    for (const node of nodes) await cluster.stop(node)
    // Its previous process may have campaigned.
    const campaigns = (node: typeof former): number[] =>
      (['pre-vote-request', 'vote-request'] as const).map((kind) => cluster.framesOf(node, kind))
    const before = campaigns(former)
    damageFile(filesOf(cluster.dataDir(n1), 'log')[0] ?? '', { how: 'cut', seed: 3 })
    const [damaged, other] = [await cluster.start(n1), await cluster.start(n2)]
    await waitFor('both to be linked', () => other.recorder.last?.connected.includes(n1))
    // The other node campaigns repeatedly, and gets no vote.
    const asked = cluster.framesOf(other, 'pre-vote-request')
    await waitFor('campaigns', () => cluster.framesOf(other, 'pre-vote-request') > asked + 5)
    for (const { recorder } of [damaged, other]) {
      expect(recorder.statuses.every(({ raft }) => raft === null || raft.leader === null)).toBe(true)
    }
    expect(campaigns(damaged)).toEqual(before)
    expect(quarantineOf(damaged)).toMatchObject({ isOver: false })
    await cluster.start(n3)
    await write(await leaderOf(cluster.nodes), 'all three', cluster.nodes)
    await repaired(damaged)
    expect(damaged.recorder.commands()).toHaveLength(12)
  })

  it("replaces its corrupt snapshot with the leader's", async () => {
    const cluster = await FileCluster.start({ snapshotEntries: 20 })
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 60, cluster.nodes)
    const node = cluster.node(leader.id === n1 ? n2 : n1)
    await waitFor('a log that does not go back', () => (node.recorder.last?.raft?.firstIndex ?? 0) > 1)
    const written = [...leader.recorder.commands()]
    await cluster.stop(node)
    // The node may have stopped before it deleted its previous snapshot.
    const files = filesOf(cluster.dataDir(node.id), 'snapshot')
    for (const file of files) damageFile(file, { how: 'flip', seed: 900 })
    const back = await cluster.start(node.id)
    expect(linesOf(back, 'snapshot-set-aside')).toHaveLength(files.length)
    await repaired(back)
    await waitFor('all of it', () => back.recorder.commands().length >= written.length)
    expect(back.recorder.last?.counters.snapshotsReceived).toBe(1)
    await expectNothingLost(cluster, written, node.id)
  })

  it('starts without its corrupt snapshot if its log reaches back to entry 1', async () => {
    const cluster = await FileCluster.start({ snapshotEntries: 2000 })
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 10, cluster.nodes)
    // Snapshot early, so that the whole log is retained.
    const node = cluster.node(leader.id === n1 ? n2 : n1)
    node.recorder.saveSnapshot()
    await waitFor('its snapshot', () => (node.recorder.last?.raft?.snapshotIndex ?? 0) > 0)
    expect(node.recorder.last?.raft?.firstIndex).toBe(1)
    await cluster.stop(node)
    for (const file of filesOf(cluster.dataDir(node.id), 'snapshot')) damageFile(file, { how: 'flip', seed: 4 })
    const back = await cluster.start(node.id)
    expect(linesOf(back, 'snapshot-lost')).toHaveLength(1)
    await write(await leaderOf(cluster.nodes), 'after', cluster.nodes)
    expect(back.recorder.commands()).toHaveLength(12)
    expect([back.recorder.restores, quarantineOf(back), linesOf(back, 'quarantined')]).toEqual([[], null, []])
  })
})

describe('a condemned node', () => {
  it('fails, and fetches both log and snapshot from its peers at the next start', async () => {
    const cluster = await FileCluster.start({ snapshotEntries: 20 })
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 60, cluster.nodes)
    const node = cluster.node(leader.id === n1 ? n2 : n1)
    await waitFor('its snapshot', () => (node.recorder.last?.raft?.snapshotIndex ?? 0) > 0)
    node.started.consensus.markForDeletion('the digest at 40 is another')
    const failure = await waitFor('the failure', () => node.recorder.failures[0])
    expect([failure.code, failure.message]).toEqual([
      'state-diverged',
      expect.stringContaining('the digest at 40 is another'),
    ])
    await cluster.stop(node)
    const back = await cluster.start(node.id)
    expect(linesOf(back, 'quarantined')).toHaveLength(1)
    await repaired(back)
    await waitFor('all of it', () => back.recorder.commands().length >= 61)
    expect(back.recorder.restores).toHaveLength(1)
    expect(back.recorder.last?.counters.snapshotsReceived).toBe(1)
    await write(await leaderOf(cluster.nodes), 'after', cluster.nodes)
    expect(back.recorder.commands()).toEqual(leader.recorder.commands())
    await cluster.stop(back)
    const again = await cluster.start(node.id)
    await write(await leaderOf(cluster.nodes), 'and again', cluster.nodes)
    expect(linesOf(again, 'quarantined')).toEqual([])
  })
})

describe('a failing disk', () => {
  it('is never retried, and the node stops immediately', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    await write(node, 'before', [node])
    const store = cluster.store(node)
    const disk = cluster.disks.get(n1)
    if (disk !== undefined) disk.failure = new Error('EIO')
    const before = store.batches.length
    for (let at = 0; at < 10; at += 1) {
      propose(node, `w${at}`)
      await new Promise((resume) => setImmediate(resume))
    }
    const failure = await waitFor('the failure', () => node.recorder.failures[0])
    expect(failure.code).toBe('storage-failed')
    await node.started.consensus.stop()
    // There is no new batch if a commit hint was in flight when the disk failed.
    expect(store.batches.length - before).toBeLessThanOrEqual(1)
    expect(node.recorder.commands()).toEqual(['before'])
  })
})

describe('a scrub of a running node', () => {
  /**
   * Three nodes, of which n1 has both a write-ahead log and a table because it was restarted. One of its files is
   * damaged just before a round of the scrub. Within a round, LevelDB may read a damaged block before its checksum is
   * verified, which can stop the node.
   */
  async function scrubbed(kind: 'log' | 'table' | 'current'): Promise<{ cluster: FileCluster; node: LoopNode }> {
    const cluster = await FileCluster.start({}, (ms) => ms >= 1000)
    await writeMany(await leaderOf(cluster.nodes), 20, cluster.nodes)
    await cluster.stop(cluster.node(n1))
    const node = await cluster.start(n1)
    await writeMany(await leaderOf(cluster.nodes), 20, cluster.nodes)
    const store = cluster.store(node)
    const scrub = store.scrub.bind(store)
    store.scrub = async () => {
      const report = await scrub()
      if (!report.isRoundDone) return report
      store.scrub = scrub
      damageFile(filesOf(cluster.dataDir(n1), kind)[0] ?? '', { how: 'flip', seed: 5 })
      return report
    }
    return { cluster, node }
  }

  it.each(['log', 'table'] as const)('repairs a corrupt LevelDB %s from memory', async (kind) => {
    const { cluster, node } = await scrubbed(kind)
    await waitFor('the mending', () => linesOf(node, 'damage-mended').length + node.recorder.failures.length > 0)
    const found = (): number => linesOf(node, 'damage-found').length
    const rounds = (): number => node.recorder.last?.counters.scrubRounds ?? 0
    await waitFor('clean rounds', async () => {
      const [before, after] = [found(), rounds() + 3]
      await waitFor('three rounds', () => rounds() >= after || node.recorder.failures.length > 0)
      return found() === before
    })
    expect(node.recorder.failures).toEqual([])
    await cluster.stop(node)
    const back = await cluster.start(n1)
    await write(await leaderOf(cluster.nodes), 'after', cluster.nodes)
    expect(back.recorder.commands()).toHaveLength(43)
    expect([quarantineOf(back), linesOf(back, 'quarantined')]).toEqual([null, []])
  })

  it('stops the node when only a restart can repair it, and the restart does', async () => {
    const { cluster, node } = await scrubbed('current')
    const failure = await waitFor('the failure', () => node.recorder.failures[0])
    expect([failure.code, failure.message]).toEqual([
      'storage-failed',
      expect.stringContaining('restart the node to repair it from its peers'),
    ])
    await cluster.stop(node)
    const back = await cluster.start(n1)
    await repaired(back)
    await write(await leaderOf(cluster.nodes), 'after', cluster.nodes)
    expect(back.recorder.commands()).toHaveLength(43)
  })

  it('replaces a corrupt snapshot, even if nothing was committed since', async () => {
    const cluster = await FileCluster.start({ snapshotEntries: 2000 }, (ms) => ms >= 1000)
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 5, cluster.nodes)
    const readCounters = (): ConsensusCounters | undefined => leader.recorder.last?.counters
    leader.recorder.saveSnapshot()
    await waitFor('its snapshot', () => leader.recorder.last?.raft?.snapshotIndex === leader.recorder.applied)
    const [file = ''] = filesOf(cluster.dataDir(leader.id), 'snapshot')
    damageFile(file, { how: 'flip', seed: 77 })
    await waitFor('the damage to be found', () => linesOf(leader, 'damage-found').length > 0)
    await waitFor('another', () => readCounters()?.snapshotsSaved === 2)
    const rounds = readCounters()?.scrubRounds ?? 0
    await waitFor('two clean rounds', () => (readCounters()?.scrubRounds ?? 0) > rounds + 2)
    expect(linesOf(leader, 'damage-found')).toHaveLength(1)
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
    expect(await readdir(path.dirname(file))).toEqual([path.basename(file)])
    const commands = [...leader.recorder.commands()]
    await cluster.stop(leader)
    const back = await cluster.start(leader.id)
    await waitFor('its state', () => back.recorder.commands().length === commands.length)
    expect([back.recorder.restores.length, quarantineOf(back)]).toEqual([1, null])
  })
})
