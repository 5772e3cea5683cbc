/**
 * Compares histories in the handshake, and stops a node that has diverged. raft/histories.ts has the problem, and the
 * check between a leader and its followers. That check alone would come too late: a returning node with a higher term
 * would depose the leader, win the election, and so stop the majority instead of itself.
 *
 * So two nodes whose committed entries differ refuse each other, on both listeners. Each then decides about itself:
 *
 * - If only the other has a leader, this node has diverged.
 * - If neither has one, both wait. They dial again, and so meet again once one of them has.
 * - If both have one, copies of members run as a second cluster, or one node has just woken up and is mistaken. The node
 *   with the younger history answers no linearizable read. It has diverged if both still have a leader a moment later.
 *
 * A node that has diverged says so in its handshakes for a moment, and then stops.
 */
import type { HistoryClaim, PeerHello } from '../../model/cluster/handshake.ts'
import { differAt, firstDifference, termAt, type TermStarts } from '../../model/cluster/term-starts.ts'
import type { DirectoryId, NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import { directoryOf, type Configuration } from '../raft/configuration.ts'
import type { RaftStatus } from '../raft/effects.ts'
import type { Index } from '../raft/entry.ts'
import { isMember } from '../raft/quorum.ts'
import type { ConsensusEvents } from './consensus.ts'
import { historyDisputeMs, historyGraceTimeouts, learnedPeersMax } from './limits.ts'

/** A peer that has committed entries which this node's history lacks. */
export type OtherHistory = {
  readonly node: NodeId
  /**
   * The directory that had the peer's id in this node's history when they met, or null if no member had that id. It is not
   * the peer's own if this history has forgotten that the peer joined.
   */
  readonly directory: DirectoryId | null
  /** The process that has shown it. */
  readonly boot: string
  /** The first and the last of those entries. */
  readonly firstIndex: Index
  readonly lastIndex: Index
  /** The peer stops because of that. Otherwise it is still open which history goes on. */
  readonly hasDiverged: boolean
}

type OwnLog = Pick<RaftStatus, 'terms' | 'commitIndex' | 'leader' | 'divergedAt'>

/** What a node's hello says about its history. */
export function historyClaim(own: OwnLog | null): HistoryClaim | undefined {
  if (own === null) return undefined
  return { terms: own.terms, hasLeader: own.leader !== null, hasDiverged: own.divergedAt !== undefined }
}

export function refuseOtherHistory(hello: PeerHello, own: OwnLog | null): OperatingError | null {
  const hasOneDiverged = own?.divergedAt !== undefined || hello.history?.hasDiverged === true
  if (!hasOneDiverged && committedDifference(hello, own) === null) return null
  return new OperatingError(
    'history-diverged',
    'the two nodes have committed different entries, because a data directory was copied or restored from an image; see "quorate status"',
  )
}

/** The first entry that both nodes have committed, and that differs. */
function committedDifference({ history, commitIndex = 0 }: PeerHello, own: OwnLog | null): Index | null {
  if (history === undefined || own === null) return null
  const index = Math.min(commitIndex, own.commitIndex)
  return differAt(own.terms, history.terms, index) ? firstDifference(own.terms, history.terms, index) : null
}

export class HistoryCheck {
  readonly #options: HistoryCheckOptions
  readonly #others = new Map<NodeId, OtherHistory>()
  /** Monotonic times at which a peer with a leader and an older history was first and last seen. */
  #dispute: { readonly peer: NodeId; readonly sinceMs: number; readonly lastMs: number } | null = null
  #stop: Timer | undefined

  constructor(options: HistoryCheckOptions) {
    this.#options = options
  }

  get others(): readonly OtherHistory[] {
    return [...this.#others.values()]
  }

  /** While true, this node must answer no linearizable read. */
  get isDisputed(): boolean {
    return this.#dispute !== null && this.#options.clock.monotonic() - this.#dispute.lastMs < historyDisputeMs
  }

  /** One of the two nodes has refused the other with `history-diverged`. */
  met(hello: PeerHello): void {
    const own = this.#options.status()
    const { history } = hello
    if (own === null || own.divergedAt !== undefined || history === undefined) return
    if (!history.hasLeader && this.#dispute?.peer === hello.node) this.#dispute = null
    const index = history.hasDiverged
      ? firstDifference(own.terms, history.terms, hello.commitIndex ?? 0)
      : committedDifference(hello, own)
    if (index === null) return
    const hasLeader = own.leader !== null
    if (!this.#options.isOtherProcess(hello))
      this.#note(hello, own.configuration, index, history.hasDiverged || (hasLeader && !history.hasLeader))
    if (!history.hasLeader) return
    if (!hasLeader) this.#options.diverged(index)
    else if (isYounger(own.terms, history.terms, index)) this.#disputeWith(hello.node, index)
  }

  /** A process of this peer has been admitted. */
  linked(peer: NodeId): void {
    this.#others.delete(peer)
  }

  raftChanged({ id, divergedAt, commitIndex }: RaftStatus): void {
    if (divergedAt === undefined || this.#stop !== undefined) return
    const { clock, log, failed } = this.#options
    log('error', 'history-diverged', { node: id, firstIndex: divergedAt, lastIndex: commitIndex })
    this.#stop = clock.after(this.#graceMs, () => failed(divergedError(id, divergedAt, commitIndex)))
  }

  end(): void {
    this.#stop?.cancel()
  }

  /** Long enough for a node to notice that it has no leader, and for refused peers to dial again. */
  get #graceMs(): number {
    return historyGraceTimeouts * this.#options.electionTimeoutMs
  }

  #disputeWith(peer: NodeId, index: Index): void {
    const lastMs = this.#options.clock.monotonic()
    const first = this.isDisputed ? this.#dispute : null
    this.#dispute = { peer, sinceMs: lastMs, ...first, lastMs }
    if (lastMs - this.#dispute.sinceMs >= this.#graceMs) this.#options.diverged(index)
  }

  #note(hello: PeerHello, members: Configuration, firstIndex: Index, hasDiverged: boolean): void {
    const { node, boot, commitIndex: lastIndex = 0 } = hello
    const directory = isMember(members, node) ? (directoryOf(members, node) ?? hello.directory ?? null) : null
    const before = this.#others.get(node)
    if (before?.boot === boot && (before.hasDiverged || !hasDiverged)) return
    if (before === undefined && this.#others.size >= learnedPeersMax) return
    this.#others.set(node, { node, directory, boot, firstIndex, lastIndex, hasDiverged })
    if (hasDiverged) this.#options.log('error', 'history-diverged', { node, firstIndex, lastIndex })
    this.#options.changed()
  }
}

/** Whether `a` is the history that has branched off the other at `index`. Both sides reach the same result. */
function isYounger(a: TermStarts, b: TermStarts, index: Index): boolean {
  const [ofA, ofB] = [termAt(a, index), termAt(b, index)]
  if (ofA === undefined || ofB === undefined) return false
  return (ofA.time - ofB.time || ofA.term - ofB.term || (ofA.id ?? 0) - (ofB.id ?? 0)) > 0
}

function divergedError(node: NodeId, firstIndex: Index, lastIndex: Index): OperatingError {
  return new OperatingError(
    'history-diverged',
    `node ${node} has committed entries that the cluster's leader lacks (${firstIndex} to ${lastIndex}), because other nodes were started from images or from copies of their data directories; it has stopped, and its data is unchanged; it may have the only copy of acknowledged writes, so do not wipe or replace it before you have chosen which history to keep: see "If the nodes have different histories" in docs/operate/backup-and-recovery.md`,
  )
}

export type HistoryCheckOptions = {
  readonly clock: Clock
  readonly electionTimeoutMs: number
  /** Null until Raft runs. */
  readonly status: () => RaftStatus | null
  /** Whether another process with the peer's id is part of this node's cluster. The member itself then has no fault. */
  readonly isOtherProcess: (peer: PeerHello) => boolean
  /** This node's committed entries from this index on are not in the history that goes on. */
  readonly diverged: (index: Index) => void
  /** `others` has changed. */
  readonly changed: () => void
  readonly failed: (error: OperatingError) => void
  readonly log: ConsensusEvents['log']
}
