import type { KeyChange, MemberView } from '../../../cluster/gossip/effects.ts'
import type { Drain } from '../../../model/cluster/member.ts'
import type { NodeId } from '../../../model/ids.ts'

/**
 * Tracks which other nodes are draining. The replicated state holds the drains that operators requested. Gossip adds
 * each node's own status, which also covers nodes that are stopping and shows how far a drain has come.
 */
export class DrainingMembers {
  readonly #requested: () => ReadonlyMap<NodeId, Drain>
  readonly #statuses = new Map<NodeId, DrainStatus>()
  readonly #closing = new Set<NodeId>()
  readonly #stopping = new Set<NodeId>()
  readonly #keepingUsers = new Set<NodeId>()

  constructor(wanted: () => ReadonlyMap<NodeId, Drain>) {
    this.#requested = wanted
  }

  /**
   * Whether the sessions pinned to a draining node can go on, as they do in an operator's drain. The lack of a request
   * does not prove a stop: the node's status may arrive before the request, and lags behind a cancellation.
   */
  servesSessions(node: NodeId): boolean {
    if (this.#statuses.get(node) === 'drained') return false
    return this.#requested().has(node) || !this.#stopping.has(node)
  }

  /** Whether the node is stopping, and has asked to keep its users' calls until it has handed them over. */
  keepsUsers(node: NodeId): boolean {
    return this.#statuses.get(node) === 'draining' && this.#keepingUsers.has(node)
  }

  /** Whether the node has said that it accepts no more calls. */
  isClosed(node: NodeId): boolean {
    const status = this.#statuses.get(node)
    return status === 'drained' || (status === 'draining' && this.#closing.has(node))
  }

  has(node: NodeId): boolean {
    return this.#statuses.has(node) || this.#requested().has(node)
  }

  /** Records the statuses gossiped so far and subscribes to updates. `changed` is called only for later changes. */
  follow(gossip: GossipSource, changed: (node: NodeId, how: DrainStatus) => void): void {
    for (const { node: owner, generation } of gossip.members()) {
      for (const key of [drainingKey, closingKey, stoppingKey, keepsUsersKey])
        this.record({ owner, generation, class: 'state', key, value: gossip.published(owner).state.get(key) ?? null })
    }
    gossip.onChange((change) => {
      const status = this.record(change)
      if (status !== null) changed(change.owner, status)
    })
  }

  /** Records a gossiped key. Returns the node's new status, or null if it is unchanged. */
  record({ owner, class: of, key, value }: KeyChange): DrainStatus | null {
    if (of === 'state' && key === closingKey) this.#closing[value === 'true' ? 'add' : 'delete'](owner)
    if (of === 'state' && key === stoppingKey) this.#stopping[value === 'true' ? 'add' : 'delete'](owner)
    if (of === 'state' && key === keepsUsersKey) this.#keepingUsers[value === 'true' ? 'add' : 'delete'](owner)
    if (of !== 'state' || key !== drainingKey) return null
    const before = this.#statuses.get(owner) ?? 'serving'
    const now = value === 'draining' || value === 'drained' ? value : 'serving'
    if (now === 'serving') this.#statuses.delete(owner)
    else this.#statuses.set(owner, now)
    // The key of a departed node is deleted, which does not mean that it serves again.
    return now === before || value === null ? null : now
  }
}

export type GossipSource = {
  members(): readonly Pick<MemberView, 'node' | 'generation'>[]
  published(node: NodeId): { readonly state: ReadonlyMap<string, string> }
  onChange(listener: (change: KeyChange) => void): void
}

export type DrainStatus = 'serving' | 'draining' | 'drained'

/** The gossip state key. Its value is `false`, `draining` or `drained`. */
export const drainingKey = 'draining'

/** A log index at which the node was still `drained`. */
export const drainedAtKey = 'drainedAt'

/** `true` while a node that is still `draining` accepts no calls. */
export const closingKey = 'draining.closing'

/** `true` once the process has been told to exit. */
export const stoppingKey = 'draining.stopping'

/** `true` while a stopping node hands its users over. */
export const keepsUsersKey = 'draining.users'
