import type { RaftStatus } from '../raft/effects.ts'
import { isVoter, otherVoters, tallyVotes } from '../raft/quorum.ts'
import type { LogStore, Quarantine } from '../storage/log-store.ts'
import type { NodeId } from '../../model/ids.ts'
import type { ConsensusEvents, QuarantineStatus } from './consensus.ts'

/**
 * A node that has lost acknowledged data is in quarantine: it does not vote until it has recovered. This class logs
 * each transition once: this node lost data, this node has recovered, or (on the leader) another voter is recovering.
 */
export class QuarantineReport {
  readonly #store: Pick<LogStore, 'lastQuarantine'>
  readonly #log: ConsensusEvents['log']
  #isRecovering: boolean
  /** A loss that Raft detected and that no file shows. */
  #found: Quarantine | null = null
  /** Why the quarantine cannot end by itself, and what to do. Null if the other voters can end it. */
  #remedy: string | null = null
  /** The cause of the loss that Raft is about to report. */
  #cause: string | null = null
  #peers: ReadonlySet<NodeId> = new Set()
  #hasSeenStatus = false

  constructor(options: QuarantineReportOptions) {
    const { store, isRecovering, log } = options
    this.#store = store
    this.#log = log
    this.#isRecovering = isRecovering
  }

  get status(): QuarantineStatus | null {
    const quarantine = this.#found ?? this.#store.lastQuarantine
    if (quarantine === null) return null
    const why = this.#remedy === null ? quarantine.why : `${quarantine.why}; ${this.#remedy}`
    return { ...quarantine, why, isOver: !this.#isRecovering }
  }

  start(): void {
    const quarantine = this.#store.lastQuarantine
    if (quarantine !== null && this.#isRecovering) this.#log('error', 'quarantined', { ...quarantine })
  }

  /** A node that joins with an empty log is also recovering, but has lost nothing. */
  joins(): void {
    this.#isRecovering = true
  }

  rolledBack(why: string): void {
    this.#cause = why
  }

  raftChanged(status: RaftStatus): void {
    if (!this.#hasSeenStatus) this.#resume(status)
    this.#hasSeenStatus = true
    if (status.isRecovering && !this.#isRecovering) this.#lost(status)
    else if (!status.isRecovering && this.#isRecovering) this.#recovered(status)
    this.#checkRemedy(status)
    this.#checkPeers(status)
  }

  /** The disk keeps only the fact of a loss that no file showed. A node that is still joining is no voter. */
  #resume({ id, configuration, isRecovering }: RaftStatus): void {
    if (!isRecovering || this.status !== null || !isVoter(configuration, id)) return
    const why =
      'before its last start, this node found that its data directory is an old copy or has lost synced writes'
    this.#found = { why, lostUpTo: 0, verified: null }
    this.#log('error', 'quarantined', { ...this.#found })
  }

  #lost({ term, leader, lastIndex }: RaftStatus): void {
    this.#isRecovering = true
    const why =
      this.#cause ??
      `the log ends at ${lastIndex}, before entries that this node acknowledged to leader ${leader} in term ${term}`
    this.#cause = null
    this.#found = { why, lostUpTo: 0, verified: null }
    this.#log('error', 'entries-lost', { why, term, leader, lastIndex })
  }

  #recovered({ term, leader, lastIndex }: RaftStatus): void {
    this.#isRecovering = false
    const { status } = this
    if (status === null) return
    const { why, lostUpTo, verified } = status
    this.#log('info', 'quarantine-ended', { why, lostUpTo, verified, term, leader, lastIndex })
  }

  /** Recovery needs a majority without this node, which one or two voters cannot provide (raft/recovery.ts). */
  #checkRemedy({ id, configuration }: RaftStatus): void {
    const others = new Map(otherVoters(configuration, id).map((voter) => [voter, true]))
    const isEndless =
      this.#isRecovering && configuration.voters.length > 0 && tallyVotes(configuration, others) !== 'won'
    const before = this.#remedy
    this.#remedy = isEndless
      ? `without ${id} the voters (${configuration.voters.join(', ')}) have no majority, so the quarantine cannot end: stop them, inspect each with "quorate raft recover", and recover one`
      : null
    if (before === null && this.status !== null && this.#remedy !== null)
      this.#log('error', 'quarantine-lasts', { wayOut: this.#remedy })
  }

  /** Ignores learners, because a joining learner recovers without having lost anything. */
  #checkPeers({ role, term, configuration, progress }: RaftStatus): void {
    const voters = [...configuration.voters, ...configuration.votersOutgoing]
    const recovering = progress.flatMap(({ node, isRecovering }) => (isRecovering ? [node] : []))
    const peers = new Set(role === 'leader' ? recovering.filter((peer) => voters.includes(peer)) : [])
    for (const peer of peers) if (!this.#peers.has(peer)) this.#log('error', 'peer-recovering', { peer, term })
    for (const { node: peer } of progress)
      if (this.#peers.has(peer) && !peers.has(peer)) this.#log('info', 'peer-recovered', { peer, term })
    this.#peers = peers
  }
}

export type QuarantineReportOptions = {
  readonly store: Pick<LogStore, 'lastQuarantine'>
  readonly isRecovering: boolean
  readonly log: ConsensusEvents['log']
}
