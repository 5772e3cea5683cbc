import type { KeyChange, MemberView } from '../../../cluster/gossip/effects.ts'
import type { Drain } from '../../../model/member.ts'
import type { NodeId } from '../../../model/ids.ts'

/**
 * Which other nodes drain: by what operators want of them, which is agreed, and by their own word by gossip, which also tells
 * of those that are about to stop and how far each is.
 */
export class DrainingMembers {
  readonly #wanted: () => ReadonlyMap<NodeId, Drain>
  readonly #said = new Map<NodeId, SaidDraining>()

  constructor(wanted: () => ReadonlyMap<NodeId, Drain>) {
    this.#wanted = wanted
  }

  /** Whether an operator's drain of the node is still under way, so that the sessions pinned to it can go on. */
  servesSessions(node: NodeId): boolean {
    return this.#wanted().has(node) && this.#said.get(node) !== 'drained'
  }

  has(node: NodeId): boolean {
    return this.#said.has(node) || this.#wanted().has(node)
  }

  /** Takes note of what the others have said by now, and of what they say; `changed` is told of what is new from now on. */
  follow(gossip: HeardGossip, changed: (node: NodeId, how: SaidDraining) => void): void {
    for (const { node: owner, generation } of gossip.members()) {
      const value = gossip.said(owner).state.get(drainingKey) ?? null
      this.told({ owner, generation, class: 'state', key: drainingKey, value })
    }
    gossip.onChange((change) => {
      const said = this.told(change)
      if (said !== null) changed(change.owner, said)
    })
  }

  /** Takes note of what a node says; answers what is new in that, null: nothing. */
  told({ owner, class: of, key, value }: KeyChange): SaidDraining | null {
    if (of !== 'state' || key !== drainingKey) return null
    const before = this.#said.get(owner) ?? 'serving'
    const now = value === 'draining' || value === 'drained' ? value : 'serving'
    if (now === 'serving') this.#said.delete(owner)
    else this.#said.set(owner, now)
    // Who is gone says nothing.
    return now === before || value === null ? null : now
  }
}

export type HeardGossip = {
  members(): readonly Pick<MemberView, 'node' | 'generation'>[]
  said(node: NodeId): { readonly state: ReadonlyMap<string, string> }
  onChange(listener: (change: KeyChange) => void): void
}

export type SaidDraining = 'serving' | 'draining' | 'drained'

/** Of gossip's state. Its value is `false`, `draining` or `drained`. */
export const drainingKey = 'draining'
