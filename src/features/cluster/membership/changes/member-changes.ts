/**
 * The one way to change the Raft configuration, for operators, autopilot and Kubernetes alike. It adds the conditions that
 * Raft does not know: a node's `node.voter`, the copies of blobs, and what a removal must record and revoke.
 */
import type { BlobCopies } from '../../../../blobs/copies.ts'
import type { ConfigurationChange } from '../../../../cluster/raft/configuration.ts'
import { isMember } from '../../../../cluster/raft/quorum.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Clock } from '../../../../std/clock.ts'
import { pause } from '../../../../std/pause.ts'
import type { Cluster } from '../../../cluster-state/cluster.ts'
import type { OutagesState } from './outages.ts'
import type { RemovalCause } from '../state/outages.ts'
import type { Voting } from './voting.ts'

export type MemberChange =
  | Exclude<ConfigurationChange, { kind: 'remove' | 'record' }>
  | { readonly kind: 'remove'; readonly node: NodeId; readonly cause: RemovalCause }

/** `force` accepts that blobs are left with too few copies. */
export type ChangeMembers = (change: MemberChange, timeoutMs: number, force?: boolean) => Promise<void>

export type MemberChangesOptions = {
  readonly cluster: Pick<Cluster, 'change' | 'propose' | 'position' | 'state'>
  /** Resolves once every feature has registered its blobs. */
  readonly copies: Promise<Pick<BlobCopies, 'change'>>
  readonly outages: OutagesState
  readonly voting: Pick<Voting, 'mayVote' | 'hasHeardFrom'>
  /** Pods are admitted by their names, so revoking a token would keep none of them out. */
  readonly isStatefulSet: boolean
  /** Returns whether the node had such a key. */
  readonly revokeMachineKey: (node: NodeId, timeoutMs: number) => Promise<boolean>
  readonly clock: Clock
}

const gossipWaitMs = 3000
const recordsWaitMs = 1000
const pollMs = 50

export class MemberChanges {
  readonly #options: MemberChangesOptions

  constructor(options: MemberChangesOptions) {
    this.#options = options
  }

  readonly change: ChangeMembers = async (change, timeoutMs, force = false) => {
    const { copies } = this.#options
    if (change.kind === 'add-learner') {
      if (change.promote) this.#refuseNonVoter(change.node)
      const { isVacant, ...byName } = change
      const waitedMs = await this.#awaitDeletion(change.node, timeoutMs / 2)
      return this.#propose(isVacant === true ? change : byName, Math.ceil(timeoutMs - waitedMs))
    }
    const { kind, node } = change
    if (kind === 'promote') await this.#awaitGossip(node, Math.min(gossipWaitMs, timeoutMs / 2))
    return (await copies).change({ kind, node }, { timeoutMs, force }, async (leftMs) => {
      if (kind === 'promote') this.#checkPromotion(node)
      const revoked = change.kind === 'remove' ? await this.#prepareRemoval(node, change.cause, leftMs) : []
      await this.#propose({ kind, node }, leftMs).catch((error: unknown) => {
        if (revoked.length === 0 || !(error instanceof OperatingError)) throw error
        const { code, message, retry, retryAfterMs, details, cause } = error
        const options = {
          retry,
          cause,
          ...(retryAfterMs !== undefined && { retryAfterMs }),
          ...(details && { details }),
        }
        throw new OperatingError(code, `${message}; already revoked for ${node}: ${revoked.join(' and ')}`, options)
      })
    })
  }

  /**
   * Retries briefly while another change is under way. The leader makes short changes of its own to record the members'
   * data directories (directory-records.ts), and those must not fail an operator's request.
   */
  async #propose(change: ConfigurationChange, timeoutMs: number): Promise<void> {
    const { cluster, clock } = this.#options
    const startMs = clock.monotonic()
    for (let leftMs = timeoutMs; ; leftMs = Math.ceil(timeoutMs - (clock.monotonic() - startMs))) {
      try {
        return await cluster.change(change, Math.max(1, leftMs))
      } catch (error) {
        const isUnderWay = error instanceof OperatingError && error.code === 'change-under-way'
        if (!isUnderWay || clock.monotonic() - startMs >= Math.min(recordsWaitMs, timeoutMs / 2)) throw error
      }
      await pause(pollMs, { clock })
    }
  }

  /** The leader deletes the records of a removed node only while its id is no member. Returns the time spent. */
  async #awaitDeletion(node: NodeId, waitMs: number): Promise<number> {
    const { cluster, clock } = this.#options
    const isLeftOver = (): boolean => {
      const { voters = [], learners = [] } = cluster.position?.configuration ?? {}
      return ![...voters, ...learners].includes(node) && cluster.state.members().some((each) => each.node === node)
    }
    const startMs = clock.monotonic()
    while (isLeftOver() && clock.monotonic() - startMs < waitMs) await pause(pollMs, { clock })
    return clock.monotonic() - startMs
  }

  /** A node that has just joined may not have said yet whether it may vote. */
  async #awaitGossip(node: NodeId, waitMs: number): Promise<void> {
    const { voting, clock } = this.#options
    const endMs = clock.monotonic() + waitMs
    while (!voting.hasHeardFrom(node) && clock.monotonic() < endMs) await pause(pollMs, { clock })
    this.#refuseNonVoter(node)
  }

  #checkPromotion(node: NodeId): void {
    const { voting, cluster } = this.#options
    this.#refuseNonVoter(node)
    if (voting.hasHeardFrom(node) || cluster.position?.configuration.learners.includes(node) !== true) return
    throw new OperatingError(
      'change-refused',
      `promote ${node}: gossip has not heard from it; start it, or try again shortly`,
    )
  }

  #refuseNonVoter(node: NodeId): void {
    if (this.#options.voting.mayVote(node)) return
    throw new OperatingError(
      'change-refused',
      `promote ${node}: it has node.voter: false; to let it vote, restart it without that key and without --no-vote`,
    )
  }

  /**
   * Revokes the node's credentials and records why it is removed. This comes before the removal, so that no crash can
   * leave a removed node with a token that admits it again.
   *
   * An admin's removal revokes all tokens that the node has used. A replacement revokes only its one-use tokens. In the
   * other cases no token is revoked: the node may come back, and machines that come and go often share one token. With
   * `isStatefulSet`, no token is ever revoked.
   *
   * Returns what it has revoked, in words, because that stays so if the removal fails.
   */
  async #prepareRemoval(node: NodeId, cause: RemovalCause, timeoutMs: number): Promise<string[]> {
    const { cluster, outages, isStatefulSet } = this.#options
    const configuration = cluster.position?.configuration
    if (configuration === undefined || !isMember(configuration, node)) return []
    const used = cluster.state
      .tokens()
      .filter(
        ({ usedBy, isRevoked, expiresAt }) => usedBy.includes(node) && !isRevoked && expiresAt > cluster.state.logTime,
      )
    const revoked = isStatefulSet
      ? []
      : used.filter(({ usesMax }) => cause === 'requested' || (cause === 'replaced' && usesMax === 1))
    const [hadKey] = await Promise.all([
      (cause === 'requested' || cause === 'replaced') &&
        this.#options.revokeMachineKey(node, timeoutMs).catch(unlessDiskFull),
      ...revoked.map(({ id }) => cluster.propose({ kind: 'token-revoke', id }, timeoutMs)),
      outages.propose('removing', { node, cause }, { timeoutMs }).catch(unlessDiskFull),
    ])
    return [
      ...(revoked.length > 0 ? ['the join tokens that it has used'] : []),
      ...(hadKey === true ? ['its machine\'s admin key ("sudo quorate status" there says how to get a new one)'] : []),
    ]
  }
}

/** Removing a node can be the remedy for a full disk, and must not wait for a record that only explains it. */
function unlessDiskFull(error: unknown): void {
  if (!(error instanceof OperatingError) || error.code !== 'disk-full') throw error
}
