import { sameValue } from '../../../../std/same-value.ts'
import { compareIds } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { Member } from '../../../../model/cluster/member.ts'
import type { Replica } from '../../../../model/server/replica.ts'
import { ReplicaTable } from '../../../../model/server/replica-table.ts'
import type { Revision } from '../../../../model/cluster/revision.ts'
import type { Position } from '../../../../state/machine/module-store.ts'
import type { RecordObserver } from '../../../../state/machine/records.ts'
import { refused } from '../../../../state/machine/result.ts'
import type { CommandResult } from '../../../../state/machine/result.ts'
import { replicaKey } from './replica-codec.ts'
import type { ReplicaCommand } from './replica-codec.ts'

/**
 * The last published replica of each server on each node. The replicas of a node that is down stay, marked as failed.
 * The operator decides whether their listings are still shown.
 */
export class Replicas {
  readonly table = new ReplicaTable()
  #replicas = new Map<string, Replica>()
  #sorted: readonly Replica[] | null = null
  readonly #changing: RecordObserver<Replica>

  constructor(changing: RecordObserver<Replica>) {
    this.#changing = changing
  }

  find(key: string): Replica | undefined {
    return this.#replicas.get(key)
  }

  /** In order of creation. */
  all(): Replica[] {
    return [...this.#replicas.values()]
  }

  /** Sorted by server and then node id. */
  sorted(): readonly Replica[] {
    this.#sorted ??= this.all().sort((a, b) => compareIds(a.server, b.server) || compareIds(a.node, b.node))
    return this.#sorted
  }

  apply(command: ReplicaCommand, { index }: Position, findMember: (node: NodeId) => Member | undefined): CommandResult {
    if (command.kind === 'replica-delete') return this.#delete(command, index)
    return this.#set(command.replica, { index, member: findMember(command.replica.node) })
  }

  /** `member` is the directory entry of the replica's node. */
  #set(replica: Replica, { index, member }: { index: Revision; member: Member | undefined }): CommandResult {
    if (member === undefined) return refused(`node ${replica.node} is not in the directory`)
    if (member.generation !== replica.generation) {
      return refused(
        `generation ${replica.generation} of node ${replica.node} is not its newest, which is ${member.generation}`,
      )
    }
    const key = replicaKey(replica)
    const known = this.#replicas.get(key)
    if (known === undefined && this.#replicas.size >= replicasMax) {
      return refused(`the cluster holds ${replicasMax} replicas already`)
    }
    if (!sameValue(known, replica)) this.#put(this.#sharingListings(replica))
    return { kind: 'done', revision: index }
  }

  /** Equal listings of a server's replicas take memory once, and are parsed once. */
  #sharingListings(replica: Replica): Replica {
    const siblings = [...(this.table.byServer.get(replica.server)?.values() ?? [])]
    const equal = siblings.find(({ offer }) => offer !== null && sameValue(offer, replica.offer))
    return equal === undefined ? replica : { ...replica, offer: equal.offer }
  }

  /** Keeps a replica that another generation published. */
  #delete(command: ReplicaCommand & { kind: 'replica-delete' }, index: Revision): CommandResult {
    const known = this.#replicas.get(replicaKey(command))
    if (known?.generation !== command.generation) return { kind: 'not-found' }
    this.#remove(known)
    return { kind: 'done', revision: index }
  }

  /** Deletes the replicas of a node that has left. */
  withdraw(node: NodeId): void {
    for (const replica of this.all()) if (replica.node === node) this.#remove(replica)
  }

  /** Marks the replicas of a node's ended processes, up to this generation, as failed. */
  fail(node: NodeId, generation: number): void {
    for (const replica of this.all()) {
      if (replica.node !== node || replica.generation > generation || replica.status === 'failed') continue
      this.#put({ ...replica, status: 'failed', reason: nodeDown })
    }
  }

  /** Replaces all replicas. */
  restore(replicas: readonly Replica[]): void {
    this.#replicas = new Map(replicas.map((replica) => [replicaKey(replica), replica]))
    this.table.replaceAll(replicas)
    this.#sorted = null
  }

  #put(replica: Replica): void {
    const key = replicaKey(replica)
    this.#changing(key, { before: this.#replicas.get(key), after: replica })
    this.#replicas.set(key, replica)
    this.table.set(replica)
    this.#sorted = null
  }

  #remove(replica: Replica): void {
    const key = replicaKey(replica)
    this.#changing(key, { before: replica, after: undefined })
    this.#replicas.delete(key)
    this.table.delete(replica)
    this.#sorted = null
  }
}

/** The limit for all servers on all nodes together. */
const replicasMax = 16_384
export const nodeDown = 'its node is down'
