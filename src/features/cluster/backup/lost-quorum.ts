import { randomUUID } from 'node:crypto'
import { copyFile, link, mkdir, readdir, rm } from 'node:fs/promises'
import path from 'node:path'
import type { Addresses } from '../../../model/addresses.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ClusterId, NodeId } from '../../../model/ids.ts'
import { inspectStores } from '../../../cluster/consensus/opening.ts'
import { decodeConfiguration } from '../../../cluster/raft/configuration.ts'
import type { Configuration } from '../../../cluster/raft/configuration.ts'
import type { Entry } from '../../../cluster/raft/entry.ts'
import { runSteps } from '../../../state/machine/steps.ts'
import { ClusterState } from '../../cluster-state/state.ts'
import { LevelLogStore } from '../../../cluster/storage/level-log-store.ts'
import type { StoredNode } from '../../../cluster/storage/log-store.ts'
import { SnapshotFileStore } from '../../../cluster/storage/snapshot-file-store.ts'
import type { SnapshotStore } from '../../../cluster/storage/snapshot-store.ts'
import type { Recovered } from '../../../cluster/consensus/recovery.ts'
import { realFiles } from '../../../std/os/files.ts'
import { namesIn, stagingName } from '../membership/joining/data-dir.ts'
import { asidePrefix } from './move-aside.ts'
import { bootstrapCluster, removeStaging } from './bootstrap-files.ts'
import type { Founded } from './bootstrap-files.ts'

/**
 * A stopped node of a cluster that has lost its quorum. Reports what the node has stored, and bootstraps a new cluster
 * from it. Holds the data directory's lock until `close`, so that the node cannot start meanwhile.
 */
export class Survivor {
  readonly facts: SurvivorFacts
  readonly #dataDir: string
  readonly #state: ClusterState
  readonly #term: number
  readonly #store: LevelLogStore
  #isOpen = true

  private constructor(parts: Parts) {
    this.facts = parts.facts
    this.#dataDir = parts.dataDir
    this.#state = parts.state
    this.#term = parts.term
    this.#store = parts.store
  }

  /** Errors: `not-found` (no node data), `locked` (the node is running), `storage-failed` (no trustworthy data). */
  static async open(dataDir: string): Promise<Survivor> {
    const likeness = await linkNode(dataDir)
    const store = new LevelLogStore(likeness)
    const snapshots = new SnapshotFileStore(likeness)
    try {
      const stored = await store.open({ nodeId: null })
      const { recovery, damaged } = await inspectStores(stored, snapshots)
      const from = recovery.kind === 'start' ? recovery.recovered : recovery.begin
      const state = await replay(from, snapshots)
      const facts = factsOf(stored, {
        from,
        state,
        damaged,
        why: recovery.kind === 'start' ? null : recovery.begin.why,
      })
      return new Survivor({ facts, dataDir, state, term: from.hardState.term, store })
    } catch (error) {
      await store.close()
      await removeLikeness(dataDir)
      if (error instanceof OperatingError && error.code === 'locked')
        throw new OperatingError(
          'locked',
          `recover: a running node is using ${dataDir}: stop it, then run the command again`,
        )
      throw error
    } finally {
      await snapshots.close()
    }
  }

  /** The state after all stored entries. */
  get state(): Pick<ClusterState, 'modules' | 'featureLevel'> {
    return this.#state
  }

  /** Bootstraps a one-node cluster from all stored entries, then closes. The old files are kept in a subfolder. */
  async found(): Promise<Founded> {
    const { nodeId, cluster } = this.facts
    try {
      return await bootstrapCluster({
        dataDir: this.#dataDir,
        nodeId,
        clusterId: randomUUID() as ClusterId,
        voters: [nodeId],
        image: this.#state.capture(),
        term: this.#term,
        aside: `${asidePrefix}recover-of-${cluster}`,
      })
    } finally {
      await this.close()
    }
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return
    this.#isOpen = false
    await this.#store.close()
    await removeLikeness(this.#dataDir)
  }
}

/**
 * Hard-links the node's files into the staging folder, because the originals may be the last copy. Opening LevelDB
 * rewrites its log and drops damaged data, but LevelDB and the snapshot store only write new files, so only the links
 * change. The vote file is written in place and is therefore copied. The lock belongs to the inode of LOCK, so it also
 * locks the original. No node starts while the links exist.
 */
async function linkNode(dataDir: string): Promise<string> {
  const likeness = likenessOf(dataDir)
  const names = await namesIn(realFiles, dataDir)
  const begun = await namesIn(realFiles, path.join(dataDir, stagingName))
  if (begun.includes('built') || begun.includes('placing'))
    throw new OperatingError(
      'storage-failed',
      `cannot inspect ${dataDir}: an earlier recovery was interrupted; --force-new-cluster completes it`,
    )
  if (!names.includes('raft') && !names.includes('vote'))
    throw new OperatingError('not-found', `no node data in ${dataDir}: missing ${path.join(dataDir, 'raft')}`)
  try {
    await rm(likeness, { recursive: true, force: true })
    await mkdir(likeness, { recursive: true })
    for (const name of ['raft', 'raft.new', 'snapshots'])
      if (names.includes(name)) await linkAll(dataDir, likeness, name)
    if (names.includes('vote')) await copyFile(path.join(dataDir, 'vote'), path.join(likeness, 'vote'))
  } catch (cause) {
    await removeLikeness(dataDir)
    throw new OperatingError(
      'storage-failed',
      `cannot inspect ${dataDir}: stop the node, and check that the directory is writable and its file system supports hard links`,
      { cause },
    )
  }
  return likeness
}

/** The folder in which `linkNode` puts the hard links to the node's files. */
function likenessOf(dataDir: string): string {
  return path.join(dataDir, stagingName, 'likeness')
}

async function removeLikeness(dataDir: string): Promise<void> {
  await rm(likenessOf(dataDir), { recursive: true, force: true })
  await removeStaging(dataDir)
}

async function linkAll(from: string, to: string, folder: string): Promise<void> {
  await mkdir(path.join(to, folder))
  for (const entry of await readdir(path.join(from, folder), { withFileTypes: true })) {
    const name = path.join(folder, entry.name)
    if (entry.isDirectory()) await linkAll(from, to, name)
    else await link(path.join(from, name), path.join(to, name))
  }
}

/** What one survivor has stored, for comparison with the others. */
export type SurvivorFacts = {
  readonly nodeId: NodeId
  readonly cluster: ClusterId
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  /** The highest known term. */
  readonly term: number
  /** Index and term of the last entry. The survivor with the higher term, then the higher index, is more up to date. */
  readonly lastIndex: number
  readonly lastTerm: number
  /** Entries up to this index are known to be committed. Later ones may be. */
  readonly committed: number
  readonly snapshotIndex: number
  readonly keys: number
  /** The other members, as far as this node knew them. */
  readonly others: readonly { readonly id: NodeId; readonly addresses: Addresses }[]
  /** Reasons why this node may lack acknowledged writes, apart from entries that only other nodes had. */
  readonly doubts: readonly string[]
}

type Parts = {
  readonly facts: SurvivorFacts
  readonly dataDir: string
  readonly state: ClusterState
  readonly term: number
  readonly store: LevelLogStore
}

/** Applies every entry, committed or not, because acknowledged writes may be among the later ones. */
async function replay({ snapshot, entries }: Recovered, snapshots: SnapshotStore): Promise<ClusterState> {
  const state = new ClusterState()
  if (snapshot !== null) {
    const image = runSteps(state.decodingSnapshot(await snapshots.read(snapshot)))
    if ('malformed' in image)
      throw new OperatingError('storage-failed', `read the snapshot at ${snapshot.index}: ${image.malformed}`)
    state.restore(image)
  }
  for (const { index, time, kind, data } of entries) {
    if (index <= state.appliedIndex) continue
    const command = kind === 'command' ? state.decode(data) : null
    if (command instanceof OperatingError) throw command
    state.apply({ index, time, command })
  }
  return state
}

type Found = {
  readonly from: Recovered
  readonly state: ClusterState
  readonly damaged: readonly string[]
  readonly why: string | null
}

function factsOf(stored: StoredNode, { from, state, damaged, why }: Found): SurvivorFacts {
  const { nodeId, hardState, quarantine } = stored
  const { snapshot, entries } = from
  const configuration = newestConfiguration(entries) ?? snapshot?.configuration
  if (configuration === undefined)
    throw new OperatingError(
      'storage-failed',
      `node ${nodeId} has no intact log${why === null ? '' : ` (${why})`}: there is nothing to recover from it`,
    )
  const last = entries.at(-1) ?? snapshot
  return {
    nodeId,
    cluster: configuration.clusterId,
    voters: configuration.voters,
    learners: configuration.learners,
    term: from.hardState.term,
    lastIndex: last?.index ?? 0,
    lastTerm: last?.term ?? 0,
    committed: from.hardState.commit,
    snapshotIndex: snapshot?.index ?? 0,
    keys: state.capture().kv.length,
    others: state
      .members()
      .filter(({ node }) => node !== nodeId)
      .map(({ node, addresses }) => ({ id: node, addresses })),
    doubts: [
      ...(why === null ? [] : [`its files are damaged: ${why}`]),
      ...damaged.filter((sentence) => sentence !== why),
      ...(hardState.isRecovering
        ? [`it was recovering when it was stopped${quarantine === null ? '' : `: ${quarantine.why}`}`]
        : []),
      ...(configuration.voters.includes(nodeId) ? [] : ['it is not a voter, so it may lack acknowledged writes']),
    ],
  }
}

function newestConfiguration(entries: readonly Entry[]): Configuration | undefined {
  const entry = entries.findLast(({ kind }) => kind === 'configuration')
  return entry === undefined ? undefined : decodeConfiguration(entry.data)
}
