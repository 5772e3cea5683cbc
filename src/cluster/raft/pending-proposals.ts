import type { NodeId, ProposalId } from '../../model/ids.ts'
import type { Entry, Term } from './entry.ts'

/** The term in which a proposal was made, and the leader that decides it. */
type Pending = { readonly term: Term; readonly leader: NodeId; readonly tick: number }

/**
 * This node's proposals that have no outcome yet. A proposal is removed when it is applied, refused or too old. In the
 * last case its outcome stays unknown, and the caller's own deadline applies. Callers enforce `pendingProposalsMax`.
 */
export class PendingProposals {
  /** In proposal order, so terms and ticks never decrease. */
  readonly #pending = new Map<ProposalId, Pending>()
  /** The term of the last applied entry. No pending proposal has a lower one. */
  #appliedTerm: Term = 0

  get size(): number {
    return this.#pending.size
  }

  has(id: ProposalId): boolean {
    return this.#pending.has(id)
  }

  add(id: ProposalId, pending: Pending): void {
    this.#pending.set(id, pending)
  }

  /** Removes a refused proposal. Returns false if the sender was not the leader that decides it. */
  refusedBy(id: ProposalId, by: { from: NodeId; term: Term }): boolean {
    const pending = this.#pending.get(id)
    if (pending === undefined || pending.leader !== by.from || by.term < pending.term) return false
    return this.#pending.delete(id)
  }

  /** Removes a proposal that never left this node. Returns false if it is not pending. */
  unsent(id: ProposalId): boolean {
    return this.#pending.delete(id)
  }

  /**
   * Removes the proposal of an applied entry, and returns the proposals that can no longer be committed.
   *
   * A proposal made in term t can only become an entry of term t, because a leader refuses proposals from other terms.
   * Terms never decrease along the log. Once an entry of a higher term is applied, no entry of term t can follow, and
   * all earlier ones have been applied.
   */
  applied(entry: Entry): readonly ProposalId[] {
    this.#pending.delete(entry.id)
    if (entry.term === this.#appliedTerm) return none
    this.#appliedTerm = entry.term
    const overwritten: ProposalId[] = []
    for (const [id, { term }] of this.#pending) {
      if (term >= entry.term) break
      this.#pending.delete(id)
      overwritten.push(id)
    }
    return overwritten
  }

  /** Called when a snapshot replaces entries, because it is unknowable which proposals they contained. */
  forgetAll(): void {
    this.#pending.clear()
  }

  /** Drops proposals made at or before `tick`, so that lost messages do not occupy slots forever. */
  forgetUntil(tick: number): void {
    for (const [id, pending] of this.#pending) {
      if (pending.tick > tick) return
      this.#pending.delete(id)
    }
  }
}

const none: readonly ProposalId[] = []
