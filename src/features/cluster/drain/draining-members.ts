import type { KeyChange, MemberView } from '../../../cluster/gossip/effects.ts'
import type { Drain } from '../../../model/member.ts'
import type { NodeId } from '../../../model/ids.ts'

/**
 * Which other nodes drain: by what operators want of them, which is agreed, and by their own word by gossip, which also tells
 * of those that are about to stop and how far each is.
 */
export class DrainingMembers {
  readonly #requested: () => ReadonlyMap<NodeId, Drain>
  readonly #statuses = new Map<NodeId, DrainStatus>()

  constructor(wanted: () => ReadonlyMap<NodeId, Drain>) {
    this.#requested = wanted
  }

  /** Whether an operator's drain of the node is still under way, so that the sessions pinned to it can go on. */
  servesSessions(node: NodeId): boolean {
    return this.#requested().has(node) && this.#statuses.get(node) !== 'drained'
  }

  has(node: NodeId): boolean {
    return this.#statuses.has(node) || this.#requested().has(node)
  }

  /** Takes note of what the others have said by now, and of what they say; `changed` is told of what is new from now on. */
  follow(gossip: GossipSource, changed: (node: NodeId, how: DrainStatus) => void): void {
    for (const { node: owner, generation } of gossip.members()) {
      const value = gossip.published(owner).state.get(drainingKey) ?? null
      this.record({ owner, generation, class: 'state', key: drainingKey, value })
    }
    gossip.onChange((change) => {
      const status = this.record(change)
      if (status !== null) changed(change.owner, status)
    })
  }

  /** Takes note of what a node says; answers what is new in that, null: nothing. */
  record({ owner, class: of, key, value }: KeyChange): DrainStatus | null {
    if (of !== 'state' || key !== drainingKey) return null
    const before = this.#statuses.get(owner) ?? 'serving'
    const now = value === 'draining' || value === 'drained' ? value : 'serving'
    if (now === 'serving') this.#statuses.delete(owner)
    else this.#statuses.set(owner, now)
    // Who is gone says nothing.
    return now === before || value === null ? null : now
  }
}

export type GossipSource = {
  members(): readonly Pick<MemberView, 'node' | 'generation'>[]
  published(node: NodeId): { readonly state: ReadonlyMap<string, string> }
  onChange(listener: (change: KeyChange) => void): void
}

export type DrainStatus = 'serving' | 'draining' | 'drained'

/** Of gossip's state. Its value is `false`, `draining` or `drained`. */
export const drainingKey = 'draining'
