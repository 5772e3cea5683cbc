import type { Address } from '../../model/addresses.ts'
import type { ClusterId, DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { Entry, Index } from '../raft/entry.ts'
import type { ProposalContent, RefusalReason } from '../raft/messages.ts'
import type { RaftStatus, SnapshotMeta } from '../raft/effects.ts'
import type { Quarantine } from '../storage/log-store.ts'
import type { ClusterTimeStatus } from './cluster-time.ts'
import type { OtherHistory } from './history-check.ts'
import type { RecordedStarts } from './start-check.ts'
import type { PeerHello, Secrets } from '../../model/cluster/handshake.ts'
import type { BrokenLink } from '../../model/cluster/links.ts'

/**
 * The asynchronous interface between consensus and the rest of a node. thread.ts implements it with a worker thread.
 * Single-process tests use the loop directly, through start.ts.
 */
export type Consensus = {
  /**
   * Submits a proposal. At most one of `committed` (with this id) and `refused` follows. Otherwise the outcome is
   * unknown.
   */
  propose(id: ProposalId, content: ProposalContent): void
  /** Requests a read index. `readable` or `readRefused` follows with the id, which must be unique in this process. */
  read(id: number): void
  /** Transfers leadership to the node, or with null to the most up-to-date voter. Ignored unless this node leads. */
  transfer(to: NodeId | null): void
  /** Sets the address of a peer's Raft listener. Idempotent; the last address wins. */
  learnPeer(node: NodeId, raftAddress: string): void
  /** Reports the state machine's applied index. */
  applied(index: Index): void
  /** The response to `snapshotWanted`: the encoded state after applying `index`. */
  saveSnapshot(snapshot: { readonly index: Index; readonly bytes: Uint8Array }): void
  /**
   * This node's state has diverged. Durably marks its data as untrusted for the next start, then fails with
   * `state-diverged`. `why` is a sentence for the operator.
   */
  markForDeletion(why: string): void
  /** Calls `LogStore.renewGeneration` when this node stops. */
  renewGeneration(): void
  /** The latest start of each member, according to the replicated state (start-check.ts). */
  setRecordedStarts(starts: RecordedStarts): void
  /** The peer listener has met a node with another history. The Raft listeners may not know each other's addresses. */
  metOtherHistory(peer: PeerHello): void
  /** Disconnects and refuses peers that do not support this feature level. */
  requireLevel(level: number): void
  /**
   * With `awaitsAdmission`: the nodes that bootstrap the cluster if none of them belongs to one. Null while unknown.
   */
  setFounders(founders: readonly NodeId[] | null): void
  /** Implemented by the thread, which owns the network transport. */
  setSecrets?(secrets: Secrets<string>): void
  /** Shrinks the heap of the consensus thread, which pauses it. On a busy machine, that can take seconds. */
  releaseMemory?(): void
  stop(): Promise<void>
}

export type ConsensusEvents = {
  /** Replaces the state with a snapshot, at startup or after falling too far behind. Later entries follow it. */
  restore(snapshot: SnapshotMeta & { readonly bytes: Uint8Array }): void
  /** In index order, each exactly once per process, starting after the restored snapshot or at index 1. */
  committed(entries: readonly Entry[]): void
  refused(id: ProposalId, why: RefusalReason): void
  /** The read may proceed once `index` is applied. */
  readable(id: number, index: Index): void
  readRefused(id: number): void
  /** Requests a call of `saveSnapshot` because the log has grown. Not repeated until that call. */
  snapshotWanted(): void
  status(status: ConsensusStatus): void
  /** `event` is a fixed kebab-case name. */
  log(level: 'debug' | 'info' | 'warn' | 'error', event: string, fields: Record<string, unknown>): void
  /**
   * The node must stop: storage failed, an invariant was violated, or it is wiped, a duplicate or of another
   * history. Called at most once.
   */
  failed(error: OperatingError): void
}

export type ConsensusOptions = {
  /** Null uses the id in the data directory, or generates one. */
  readonly nodeId: NodeId | null
  readonly dataDir: string
  readonly clusterName: string
  readonly secret: string
  readonly nextSecret?: string | undefined
  readonly listen: Address
  /** The advertised `HOST:PORT` of the Raft listener. Null uses the bound address. */
  readonly advertiseRaft: string | null
  /** The number of initial voters. Null: this node never bootstraps and can only join. */
  readonly bootstrapExpect: number | null
  /**
   * The node asks the cluster to admit it, so it keeps running if it starts as a removed member or a wiped voter.
   * `setFounders` takes the place of `bootstrapExpect`.
   */
  readonly awaitsAdmission?: boolean
  /** The node takes part in no election until the first call of `setRecordedStarts`. */
  readonly awaitsRecordedStarts?: boolean
  readonly heartbeatMs: number
  readonly electionTimeoutMs: number
  readonly logBytesMax: number
  /** A snapshot is requested after this many committed entries, or after half of `logBytesMax`. */
  readonly snapshotEntries: number
  /** Writes are refused when the data directory's disk has less free space than this. 0 disables the check. */
  readonly reserveBytes: number
  readonly votersMax: number
  /** See `RaftOptions`. */
  readonly defersPromotion?: boolean
  /** `cluster.relay`. Default: false. */
  readonly usesRelays?: boolean
  readonly leaseReads: boolean
  readonly version: string
}

export type ConsensusStarted = {
  readonly consensus: Consensus
  readonly node: NodeId
  readonly directory: DirectoryId
  readonly generation: number
  readonly boot: string
  readonly raftAddress: string
}

/** The bootstrap or Raft status, and counters for /metrics. */
export type ConsensusStatus = {
  readonly clusterId: ClusterId | null
  readonly promised: ClusterId | null
  /** Null until this node has bootstrapped or joined a cluster. */
  readonly raft: RaftStatus | null
  /** What bootstrap is waiting for, as a sentence for /readyz and the log. */
  readonly waitingFor: string | null
  /** Peers with all lanes open. */
  readonly connected: readonly NodeId[]
  /** Peers with at least one open lane, whose processes are therefore alive. */
  readonly reached: readonly NodeId[]
  /** The members without a direct link to this node's Raft listener. */
  readonly brokenLinks: readonly BrokenLink[]
  /** The Raft addresses whose last dial has failed. */
  readonly failingAddresses: readonly string[]
  /** The members of the last configuration that this node knows to be committed, voters first. */
  readonly committedMembers: readonly NodeId[]
  /** The peers that were last refused because of their history. */
  readonly otherHistories: readonly OtherHistory[]
  /** A quarantine that is in progress or ended during this process, if any. */
  readonly quarantine: QuarantineStatus | null
  /** Free disk space is down to the reserve. */
  readonly isDiskFull: boolean
  /** Null while consensus is starting. */
  readonly time: ClusterTimeStatus | null
  readonly counters: ConsensusCounters
}

/** Until `isOver`, this node does not vote, and its acknowledgements count toward no quorum. */
export type QuarantineStatus = Quarantine & { readonly isOver: boolean }

/** Counters since process start, except for the fields marked as gauges. */
export type ConsensusCounters = {
  readonly elections: number
  readonly proposals: number
  readonly refusals: number
  readonly appendedEntries: number
  readonly persistBatches: number
  /** Batches that were synced. */
  readonly persistSyncs: number
  /** Total duration of synced writes. */
  readonly persistMs: number
  /** Disk stalls: times that a write took longer than half an election timeout. */
  readonly stalls: number
  /** Stalls during which this node gave up leadership. */
  readonly stallHandovers: number
  /** Snapshots of this node's state that became durable. */
  readonly snapshotsSaved: number
  readonly snapshotBytesSaved: number
  /** Completed transfers to and from peers. */
  readonly snapshotsSent: number
  readonly snapshotBytesSent: number
  readonly snapshotsReceived: number
  readonly snapshotBytesReceived: number
  /** Bytes that the background scrub verified. A round covers the whole log and the snapshot. */
  readonly scrubbedBytes: number
  readonly scrubRounds: number
  readonly damageFound: number
  readonly damageMended: number
  readonly framesIn: number
  readonly framesOut: number
  /** Frames dropped for any reason: malformed, out of order, undecodable or over a limit. */
  readonly framesRejected: number
  /** Gauge: the longest tick delay since the last status, which is the consensus thread's event loop delay. */
  readonly loopDelayMs: number
  /** Gauge: the age of the oldest unfinished write, or 0. */
  readonly oldestWriteMs: number
  /** Gauge: the p99 duration of the last 1024 synced writes within 5 s, or 0. */
  readonly syncP99Ms: number
  /** Gauge: free space on the data directory's disk, or null if unknown. */
  readonly diskFreeBytes: number | null
}
