import { compareIds, type ServerName } from '../ids.ts'
import type { Replica } from './replica.ts'

/**
 * Published replicas by server, and then by node in sorted order. The outer map is updated in place. A server's inner
 * map is replaced when one of its replicas changes, so its identity can key a cache.
 */
export type ReplicasByServer = ReadonlyMap<string, ReadonlyMap<string, Replica>>

export type ReplicaIndex = () => ReplicasByServer

/**
 * Indexes replicas, and tells its followers which servers have changed. A change costs the same however many servers
 * there are.
 */
export class ReplicaTable {
  readonly #byServer = new Map<string, ReadonlyMap<string, Replica>>()
  readonly #followers: Set<ServerName>[] = []

  get byServer(): ReplicasByServer {
    return this.#byServer
  }

  /** Returns a function that names the servers that have changed since its last call. Its first call names all. */
  follow(): () => ServerName[] {
    const changed = new Set(this.#byServer.keys() as Iterable<ServerName>)
    this.#followers.push(changed)
    return () => {
      const servers = [...changed]
      changed.clear()
      return servers
    }
  }

  set(replica: Replica): void {
    if (this.#byServer.get(replica.server)?.get(replica.node) !== replica)
      this.#put(replica.server, [...this.#others(replica), replica])
  }

  delete(replica: Replica): void {
    this.#put(replica.server, this.#others(replica))
  }

  replaceAll(replicas: readonly Replica[]): void {
    const wanted = new Set(replicas)
    const known = [...this.#byServer.values()].flatMap((byNode) => [...byNode.values()])
    for (const replica of known) if (!wanted.has(replica)) this.delete(replica)
    for (const replica of replicas) this.set(replica)
  }

  #others({ server, node }: Replica): Replica[] {
    return [...(this.#byServer.get(server)?.values() ?? [])].filter((other) => other.node !== node)
  }

  #put(server: ServerName, replicas: Replica[]): void {
    replicas.sort((a, b) => compareIds(a.node, b.node))
    if (replicas.length === 0) this.#byServer.delete(server)
    else this.#byServer.set(server, new Map(replicas.map((replica) => [replica.node, replica])))
    for (const changed of this.#followers) changed.add(server)
  }
}
