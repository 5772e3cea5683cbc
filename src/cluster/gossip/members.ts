import type { NodeId } from '../../model/ids.ts'
import { compareIds } from '../../model/ids.ts'
import { memberTombstonesMax } from './limits.ts'
import { isLive } from './member.ts'
import type { MemberTombstone, Member } from './member.ts'

/** The other known nodes, ordered by id, and the tombstones of reaped ones. */
export class Members {
  readonly #byId = new Map<NodeId, Member>()
  readonly #tombstones = new Map<NodeId, MemberTombstone>()
  #all: readonly Member[] | null = null
  #live: readonly Member[] | null = null

  get(node: NodeId): Member | undefined {
    return this.#byId.get(node)
  }

  tombstone(node: NodeId): MemberTombstone | undefined {
    return this.#tombstones.get(node)
  }

  get size(): number {
    return this.#byId.size
  }

  all(): readonly Member[] {
    this.#all ??= [...this.#byId.values()].sort((a, b) => compareIds(a.node, b.node))
    return this.#all
  }

  /** Alive or suspect. */
  live(): readonly Member[] {
    this.#live ??= this.all().filter(isLive)
    return this.#live
  }

  put(member: Member): void {
    this.#tombstones.delete(member.node)
    this.#byId.set(member.node, member)
    this.#all = null
    this.#live = null
  }

  /** Replaces a member with a tombstone. */
  reap({ node, generation, incarnation, status }: Member): void {
    this.#byId.delete(node)
    this.#all = null
    this.#live = null
    this.#tombstones.delete(node)
    this.#tombstones.set(node, { generation, incarnation, status })
    const [oldest] = this.#tombstones.keys()
    if (this.#tombstones.size > memberTombstonesMax && oldest !== undefined) this.#tombstones.delete(oldest)
  }
}
