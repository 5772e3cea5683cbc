import { isVacant, type Configuration } from '../raft/configuration.ts'
import type { RaftStatus } from '../raft/effects.ts'
import { isMember, tallyVotes } from '../raft/quorum.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { ConsensusEvents } from './consensus.ts'

/** Disconnects a member once its removal is committed. When it redials, the refusal tells it why. */
export class Removals {
  readonly #options: RemovalsOptions
  /** The last committed configuration that this process has seen. */
  #members: Configuration | null = null

  constructor(options: RemovalsOptions) {
    this.#options = options
  }

  raftChanged({ id, configuration, isConfigurationCommitted, leader }: RaftStatus): void {
    const before = this.#members
    if (!isConfigurationCommitted || configuration === before || configuration.voters.length === 0) return
    this.#members = configuration
    this.#options.log('info', 'raft-configuration', { ...configuration })
    if (before === null || !isMember(configuration, id)) return
    for (const peer of [...before.voters, ...before.votersOutgoing, ...before.learners]) {
      if (peer !== id && peer !== leader && !isMember(configuration, peer)) this.#options.disconnect(peer)
    }
  }
}

/**
 * Detects that this node was removed, from the peers that deny its connections. It counts the denials since it last
 * heard from a leader, among the voters of its last known committed configuration. It was removed if the voters that
 * have not denied it are no majority.
 *
 * A lagging voter may deny it because it has not seen the node being added. But a majority has that entry, so at least
 * one of the denying voters has a later configuration.
 */
export class Denials {
  readonly #removed: (error: OperatingError) => void
  /** For each peer that has denied this node, whether it has given the id to another directory. */
  readonly #by = new Map<NodeId, boolean>()
  #status: RaftStatus | null = null
  /** The last configuration that this node knows to be committed. */
  #members: Configuration | null = null
  /** The node expects to be denied until it first hears from a leader. */
  #awaitsAdmission: boolean

  constructor(removed: (error: OperatingError) => void, awaitsAdmission = false) {
    this.#removed = removed
    this.#awaitsAdmission = awaitsAdmission
  }

  denied(peer: NodeId, isReplaced = false): void {
    const members = this.#members
    if (this.#status === null || members === null || this.#awaitsAdmission) return
    const { id, configuration, leader, isRecovering } = this.#status
    if (isRecovering || leader !== null) return
    // A joining node is in no committed configuration that it knows of, and keeps waiting for admission.
    const isJoining = isMember(configuration, id) && !isVacant(configuration, id) && !isMember(members, id)
    if (members.voters.length === 0 || isJoining) return
    this.#by.set(peer, isReplaced)
    const denials = new Map([...this.#by.keys()].map((voter) => [voter, false]))
    if (tallyVotes(members, denials) !== 'lost') return
    this.#removed([...this.#by.values()].includes(true) ? replacedError(id) : removedError(id))
  }

  admitted(peer: NodeId): void {
    this.#by.delete(peer)
  }

  raftChanged(status: RaftStatus): void {
    this.#status = status
    // A node that has left may have stopped before it stored that its removal was committed.
    this.#members = status.committedConfiguration ?? status.configuration
    if (status.leader === null) return
    this.#by.clear()
    this.#awaitsAdmission = false
  }
}

export function removedError(node: NodeId): OperatingError {
  return new OperatingError(
    'removed',
    `node ${node} was removed from the cluster; to rejoin, run "quorate token create" on a member and start the node with that token and an empty node.dataDir, or add --replace to the join command if it prints one; to keep its data, run "quorate raft add-learner ${node}" on a member and restart the node`,
  )
}

/** The node cannot tell an operator's replacement from its own start without its disk, so the message covers both. */
function replacedError(node: NodeId): OperatingError {
  return new OperatingError(
    'removed',
    `node ${node} was replaced, by an operator or by a start with an empty data directory, and this is its old data directory, which is unchanged; to take it back, stop any other ${node}, and run "quorate raft remove ${node}" and "quorate raft add-learner ${node}" on a member; to use this machine as a new node, run "quorate token create" on a member and start it with that token, another node.id and an empty node.dataDir, or add --replace to the join command if it prints one`,
    { details: { isIdTaken: true } },
  )
}

export type RemovalsOptions = {
  readonly disconnect: (peer: NodeId) => void
  readonly log: ConsensusEvents['log']
}
