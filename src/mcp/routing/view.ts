import type { Member } from '../../model/member.ts'
import { acceptsCalls, isSleeping, type NodeCondition, type Replica } from '../../model/replica.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'

/**
 * A node's read model for routing: the replicas of each server, and which nodes are reachable. It is rebuilt only when
 * the catalog version changes, so a query costs one lookup. It makes no decisions.
 */
export type ViewOptions = {
  readonly self: NodeId
  readonly state: { readonly catalogVersion: number; members(): readonly Member[]; replicas(): readonly Replica[] }
  /** Whether a call could be sent to the peer now. */
  reachable(node: NodeId): boolean
  /** Whether calls should avoid the node if possible. */
  draining(node: NodeId): boolean
  /** Whether a draining node has stopped accepting calls. */
  readonly closed?: (node: NodeId) => boolean
  /** Whether a draining node still serves the sessions that are pinned to it. */
  readonly servesSessions?: (node: NodeId) => boolean
  /** Whether the replica is being moved or removed, and only finishes its sessions. */
  readonly leaving?: (server: ServerName, node: NodeId) => boolean
  /** The peer's gossip state. Null if it is dead, has left or is unknown. */
  liveness(node: NodeId): Liveness | null
}

export type Liveness = 'alive' | 'suspect'

export class View {
  readonly self: NodeId
  readonly #state: ViewOptions['state']
  readonly #reachable: (node: NodeId) => boolean
  readonly #draining: (node: NodeId) => boolean
  readonly #liveness: ViewOptions['liveness']
  readonly #servesSessions: ViewOptions['servesSessions']
  readonly #closed: ViewOptions['closed']
  readonly #leaving: ViewOptions['leaving']
  #version = -1
  #replicas: ReadonlyMap<ServerName, readonly Replica[]> = new Map()

  constructor(options: ViewOptions) {
    this.self = options.self
    this.#state = options.state
    this.#servesSessions = options.servesSessions
    this.#closed = options.closed
    this.#leaving = options.leaving
    this.#reachable = (node) => options.reachable(node)
    this.#draining = (node) => options.draining(node)
    this.#liveness = (node) => options.liveness(node)
  }

  /**
   * Sorted by node id. A replica published by an earlier generation of its node takes no calls until it is republished.
   */
  replicasOf(server: ServerName): readonly Replica[] {
    if (this.#version !== this.#state.catalogVersion) {
      this.#replicas = presentReplicas(this.#state.members(), this.#state.replicas(), this.#replicas)
      this.#version = this.#state.catalogVersion
    }
    return this.#replicas.get(server) ?? []
  }

  conditionOf(node: NodeId): NodeCondition {
    if (!this.canReach(node)) return 'unreachable'
    if (!this.#draining(node)) return 'serving'
    return this.#closed?.(node) === true ? 'closed' : 'draining'
  }

  accepts(replica: Replica): boolean {
    return acceptsCalls(replica, this.conditionOf(replica.node))
  }

  /** Whether a node that accepts calls is starting a replica, or has restarted and is about to. */
  isStarting(server: ServerName): boolean {
    return this.replicasOf(server).some(
      ({ node, status, reason }) =>
        (status === 'starting' || reason === unreported.reason) && acceptsCalls(started, this.conditionOf(node)),
    )
  }

  canReach(node: NodeId): boolean {
    return node === this.self || this.#reachable(node)
  }

  /** Whether a call should prefer any other replica. `pin` is the node that holds its session. */
  avoids(server: ServerName, node: NodeId, pin: NodeId | undefined): boolean {
    if (this.#draining(node)) return node !== pin || this.#servesSessions?.(node) !== true
    return node !== pin && this.#leaving?.(server, node) === true
  }

  isDraining(node: NodeId): boolean {
    return this.#draining(node)
  }

  /**
   * The gossip state of an unreachable node that runs the server. While that node lives, its session state is intact.
   * Returns null if the node is reachable or not worth waiting for.
   */
  awayOf(server: ServerName, node: NodeId): Liveness | null {
    if (this.canReach(node) || this.isDraining(node)) return null
    const runs = this.replicasOf(server).some((replica) => replica.node === node && acceptsCalls(replica, 'serving'))
    return runs ? this.#liveness(node) : null
  }
}

const started = { status: 'ready', reason: '' } as const
const unreported = { status: 'failed', reason: 'its node has restarted and has not reported it yet' } as const

function presentReplicas(
  members: readonly Member[],
  replicas: readonly Replica[],
  previous: ReadonlyMap<ServerName, readonly Replica[]>,
): Map<ServerName, readonly Replica[]> {
  const generations = new Map(members.map((member) => [member.node, member.generation]))
  const present = new Map<ServerName, Replica[]>()
  for (const replica of replicas) {
    const generation = generations.get(replica.node)
    if (generation === undefined) continue
    const now = generation === replica.generation ? routable(replica) : { ...replica, ...unreported }
    const group = present.get(replica.server)
    if (group === undefined) present.set(replica.server, [now])
    else group.push(now)
  }
  // Routes cache by the identity of a server's list, so a change to one server must not replace the lists of the others.
  const reusing = new Map<ServerName, readonly Replica[]>()
  for (const [server, group] of present) {
    const before = previous.get(server)
    const isSame = before?.length === group.length && before.every((replica, at) => replica === group[at])
    reusing.set(server, isSame ? before : group)
  }
  return reusing
}

const awakeForms = new WeakMap<Replica, Replica>()

/** Routing treats a sleeping replica like a healthy one. Its own node wakes it. */
function routable(replica: Replica): Replica {
  if (!isSleeping(replica)) return replica
  const awake = awakeForms.get(replica) ?? { ...replica, reason: '' }
  awakeForms.set(replica, awake)
  return awake
}
