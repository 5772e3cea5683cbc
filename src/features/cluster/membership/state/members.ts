import { sameValue } from '../../../../std/same-value.ts'
import { compareIds } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { Drain, Member } from '../../../../model/cluster/member.ts'
import type { Revision } from '../../../../model/cluster/revision.ts'
import type { Position } from '../../../../state/machine/module-store.ts'
import type { RecordObserver } from '../../../../state/machine/records.ts'
import { refused } from '../../../../state/machine/result.ts'
import type { CommandResult } from '../../../../state/machine/result.ts'
import type { DrainRecord, MemberCommand } from './member-codec.ts'

/** The member directory, and the drains that operators have requested. */
export class MemberDirectory {
  readonly #events: MemberEvents
  #members = new Map<NodeId, Member>()
  #drains = new Map<NodeId, Drain>()
  /** Not replicated: it holds only what this node has applied since its last snapshot was loaded. */
  readonly #drainsCancelledAt = new Map<NodeId, Revision>()
  #sorted: readonly Member[] | null = null

  constructor(events: MemberEvents) {
    this.#events = events
  }

  find(node: NodeId): Member | undefined {
    return this.#members.get(node)
  }

  sorted(): readonly Member[] {
    this.#sorted ??= [...this.#members.values()].sort((a, b) => compareIds(a.node, b.node))
    return this.#sorted
  }

  drains(): ReadonlyMap<NodeId, Drain> {
    return this.#drains
  }

  drainCancelledAt(node: NodeId): Revision {
    return this.#drainsCancelledAt.get(node) ?? 0
  }

  capture(): MemberLists {
    return { members: [...this.#members.values()], drains: [...this.#drains].map(([node, drain]) => ({ node, drain })) }
  }

  restore({ members, drains }: MemberLists): void {
    this.#members = new Map(members.map((member) => [member.node, member]))
    this.#drains = new Map(drains.map(({ node, drain }) => [node, drain]))
    this.#drainsCancelledAt.clear()
    this.#sorted = null
  }

  apply(command: MemberCommand, { index }: Position): CommandResult {
    switch (command.kind) {
      case 'member-set':
        return this.#setMember(command.member, index)
      case 'member-delete':
        return this.#deleteMember(command, index)
      case 'member-down':
        return this.#noteDown(command, index)
      case 'member-drain':
        return this.#requestDrain(command, index)
    }
  }

  #setMember(member: Member, index: Revision): CommandResult {
    const known = this.#members.get(member.node)
    if (known !== undefined && member.generation < known.generation) {
      return refused(`generation ${member.generation} of node ${member.node} is older than ${known.generation}`)
    }
    if (known === undefined && this.#members.size >= membersMax) {
      return refused(`the directory holds ${membersMax} members already`)
    }
    if (!sameValue(known, member)) {
      this.#events.member(member.node, { before: known, after: member })
      this.#members.set(member.node, member)
      this.#sorted = null
    }
    this.#events.down(member.node, member.generation - 1)
    return { kind: 'done', revision: index }
  }

  #deleteMember(command: MemberCommand & { kind: 'member-delete' }, index: Revision): CommandResult {
    const { node, generation } = command
    const known = this.#members.get(node)
    if (known === undefined || known.generation > generation) return { kind: 'not-found' }
    this.#events.member(node, { before: known, after: undefined })
    this.#members.delete(node)
    this.#setDrain(node, null)
    this.#drainsCancelledAt.delete(node)
    this.#sorted = null
    this.#events.removed(node)
    return { kind: 'done', revision: index }
  }

  #noteDown({ node, generation }: MemberCommand & { kind: 'member-down' }, index: Revision): CommandResult {
    if (this.#members.get(node)?.generation !== generation) return { kind: 'not-found' }
    this.#events.down(node, generation)
    return { kind: 'done', revision: index }
  }

  #requestDrain({ node, drain }: MemberCommand & { kind: 'member-drain' }, index: Revision): CommandResult {
    if (!this.#members.has(node)) return { kind: 'not-found' }
    if (drain === null && this.#drains.has(node)) this.#drainsCancelledAt.set(node, index)
    this.#setDrain(node, drain)
    return { kind: 'done', revision: index }
  }

  /** Copies the map, because readers may hold the old one. */
  #setDrain(node: NodeId, drain: Drain | null): void {
    if ((this.#drains.get(node) ?? null) === drain) return
    const before = this.#drainRecord(node)
    this.#events.drain(node, { before, after: drain === null ? undefined : { node, drain } })
    this.#drains = new Map(this.#drains)
    if (drain === null) this.#drains.delete(node)
    else this.#drains.set(node, drain)
  }

  #drainRecord(node: NodeId): DrainRecord | undefined {
    const drain = this.#drains.get(node)
    return drain && { node, drain }
  }
}

export type MemberLists = { readonly members: readonly Member[]; readonly drains: readonly DrainRecord[] }

type MemberEvents = {
  readonly member: RecordObserver<Member>
  readonly drain: RecordObserver<DrainRecord>
  /** The node's processes up to this generation have ended. */
  readonly down: (node: NodeId, generation: number) => void
  readonly removed: (node: NodeId) => void
}

/** The limit for the directory, in which a node stays until it is removed. */
export const membersMax = 1024
