import type { Clock } from '../../../std/clock.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RaftStatus } from '../../../cluster/raft/effects.ts'
import type { StateReader } from '../../cluster-state/reader.ts'

/**
 * Transfers leadership away from this node. A transfer either elects another leader or changes nothing, because it
 * writes no log entry.
 */
export class Leadership {
  readonly #options: LeadershipOptions
  readonly #listeners = new Set<() => void>()
  readonly #waiting = new Set<PromiseWithResolvers<NodeId>>()
  #transfers = 0

  constructor(options: LeadershipOptions) {
    this.#options = options
  }

  /** Transfers requested on this node since the process started. */
  get transfers(): number {
    return this.#transfers
  }

  /** Rejects pending transfers with `stopped`. */
  stop(): void {
    const stopped = new OperatingError('stopped', 'transfer: this node is stopping')
    for (const found of this.#waiting) found.reject(stopped)
  }

  /** Call when Raft's status changes. */
  changed(): void {
    for (const listener of this.#listeners) listener()
  }

  /** The voters that could take over and are not excluded, most up to date first. Empty unless this node leads. */
  successors(isSpared: (node: NodeId) => boolean): NodeId[] {
    const raft = this.#options.raft()
    if (raft === null || raft.role !== 'leader') return []
    return raft.progress
      .filter(({ node, isActive, isRecovering, isDiskFull }) => {
        const isWell = isActive && !isRecovering && !isDiskFull
        return isWell && raft.configuration.voters.includes(node) && !isSpared(node)
      })
      .sort((a, b) => b.match - a.match)
      .map(({ node }) => node)
  }

  /**
   * Resolves to the new leader. A null `to` selects the most up-to-date voter. Errors: `not-leader` (the details name
   * the leader and its HTTP address), `no-leader`, `change-refused` if `to` cannot lead, and `timeout` if this node
   * still leads.
   */
  async transfer(to: NodeId | null, timeoutMs: number): Promise<NodeId> {
    const { node, transferLeadership } = this.#options
    const { configuration, leader } = this.#requireLeader()
    if (leader !== node) throw this.#notLeader(leader)
    if (to === node) return node
    const voters = configuration.voters.filter((voter) => voter !== node)
    if (to === null ? voters.length === 0 : !voters.includes(to))
      throw new OperatingError(
        'change-refused',
        to === null ? 'transfer: there is no other voter' : `transfer: node ${to} is not a voter`,
      )
    this.#transfers += 1
    transferLeadership(to)
    return this.#newLeader(Math.min(timeoutMs, transferElectionTimeouts * this.#options.electionTimeoutMs))
  }

  #requireLeader(): RaftStatus & { readonly leader: NodeId } {
    const status = this.#options.raft()
    if (status === null || status.leader === null)
      throw new OperatingError('no-leader', 'transfer: no leader is known; an election may be in progress', {
        retry: 'after',
        retryAfterMs: 1000,
      })
    return { ...status, leader: status.leader }
  }

  #notLeader(leader: NodeId): OperatingError {
    const address = this.#options.state.members().find((member) => member.node === leader)?.addresses.http ?? null
    return new OperatingError(
      'not-leader',
      `transfer: the leader is node ${leader}, at ${address ?? 'an unknown address'}`,
      {
        retry: 'elsewhere',
        details: { leader, address },
      },
    )
  }

  async #newLeader(timeoutMs: number): Promise<NodeId> {
    const { node, raft, clock } = this.#options
    const found = Promise.withResolvers<NodeId>()
    const check = (): void => {
      const leader = raft()?.leader ?? null
      if (leader !== null && leader !== node) found.resolve(leader)
    }
    const timer = clock.after(timeoutMs, () =>
      found.reject(
        new OperatingError('timeout', `transfer: no voter became leader within ${timeoutMs} ms`, { retry: 'after' }),
      ),
    )
    this.#listeners.add(check)
    this.#waiting.add(found)
    check()
    try {
      return await found.promise
    } finally {
      this.#listeners.delete(check)
      this.#waiting.delete(found)
      timer.cancel()
    }
  }
}

/** Raft abandons a transfer after one election timeout, but the election that it started may take longer. */
const transferElectionTimeouts = 2

export type LeadershipOptions = {
  readonly electionTimeoutMs: number
  readonly node: NodeId
  /** Null before the cluster has formed. */
  readonly raft: () => RaftStatus | null
  readonly state: StateReader
  /** Asks Raft to transfer leadership. */
  readonly transferLeadership: (to: NodeId | null) => void
  readonly clock: Clock
}
