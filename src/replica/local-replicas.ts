/**
 * The replicas of this node, by server. It holds no state of theirs: it finds the replica that a call or a message is
 * for, and answers questions from its lifecycle. A server that fails affects no other, and `stop` leaves no process,
 * socket or timer behind.
 */
import type { Call, CallListener, ControlMessage, ControlSink, Outcome } from '../mcp/calls/call.ts'
import { ListingFilter } from '../mcp/upstream/listings/listing-filter.ts'
import type { EndpointState } from '../mcp/upstream/server/endpoint-set.ts'
import type { RecordedRefusal } from '../process/sandbox/refusal-record.ts'
import type { StderrLine } from '../process/child/stderr-tail.ts'
import type { Upstreams } from '../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../model/server/configured-server.ts'
import type { NodeId, ServerName, SessionId } from '../model/ids.ts'
import type { Offer } from '../model/server/offer.ts'
import type { Mask } from '../process/child/mask.ts'
import { notHere } from './calls.ts'
import type { Instance } from './instance.ts'
import type { ReplicaStatus } from './model.ts'
import { Replica, type ReplicaOptions } from './replica.ts'
import type { Traffic } from './traffic.ts'

export type LocalReplicasOptions = Omit<ReplicaOptions, 'upstreams' | 'onEndpoint' | 'onChange'> & {
  readonly upstreams: Upstreams
}

export class LocalReplicas {
  readonly #options: ReplicaOptions & LocalReplicasOptions
  readonly #replicas = new Map<ServerName, Replica>()
  readonly #changeListeners: ReplicaOptions['onChange'][] = []
  readonly #endpointListeners: ReplicaOptions['onEndpoint'][] = []
  readonly #messageListeners: ControlSink['sendControl'][] = []
  readonly #reaped = Promise.withResolvers<void>()
  #isStopped = false

  constructor(options: LocalReplicasOptions) {
    this.#options = {
      ...options,
      onChange: (name) => this.#changeListeners.forEach((listener) => listener(name)),
      onEndpoint: (name, state) => this.#endpointListeners.forEach((listener) => listener(name, state)),
    }
  }

  /** Terminates the orphans of an earlier run of this node. No replica may run before that. */
  start(): Promise<void> {
    return this.#options.upstreams.reap().then(this.#reaped.resolve)
  }

  /** Resolves once `start` has. */
  get reaped(): Promise<void> {
    return this.#reaped.promise
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const replica of this.all()) replica.command({ kind: 'shut-down' })
    await Promise.all(this.all().map((replica) => replica.stopped()))
  }

  /** A set of replicas with names of its own, which shares this node's connections but is not published. */
  separate(onStatus: ReplicaOptions['onStatus']): LocalReplicas {
    return new LocalReplicas({ ...this.#options, onStatus })
  }

  get(name: ServerName): Replica | undefined {
    return this.#replicas.get(name)
  }

  /**
   * Creates the replica if there is none. It stays after a removal, because its stderr may explain why it was moved.
   */
  of(name: ServerName): Replica {
    const replica = this.#replicas.get(name) ?? new Replica(name, this.#options)
    this.#replicas.set(name, replica)
    if (this.#isStopped) replica.command({ kind: 'shut-down' })
    return replica
  }

  /** Drops the replica of a server that is no longer defined, unless it is still stopping. */
  forget(name: ServerName): void {
    if (this.get(name)?.state.instances.size !== 0) return
    this.#replicas.delete(name)
    this.#options.upstreams.pool.forget(name)
  }

  all(): Replica[] {
    return [...this.#replicas.values()]
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    return this.get(call.server)?.calls.call(call, listener, cancelled) ?? Promise.resolve(notHere(call.server))
  }

  sendControl(session: SessionId, message: ControlMessage): void {
    for (const listener of this.#messageListeners) listener(session, message)
    if (this.#options.upstreams.receive(session, message) || message.kind !== 'notification') return
    for (const replica of this.#replicas.values())
      if (message.server === null || message.server === replica.name)
        replica.holderOf(session)?.traffic.table.notify(session, message)
  }

  /** Releases all state of these sessions. */
  sessionsEnded(ids: readonly SessionId[]): void {
    const ended = new Set(ids)
    this.#options.upstreams.serverRequests.sessionsEnded(ended)
    for (const name of this.#replicas.keys()) for (const traffic of this.#traffic(name)) traffic.sessionsEnded(ended)
  }

  /**
   * If the pin names this node, the session's subscriptions are restored here. Otherwise its local state is released.
   */
  pinned({ session, server, node }: { session: SessionId; server: ServerName; node: NodeId }): void {
    if (node === this.#options.node) this.get(server)?.adopt(session)
    else for (const traffic of this.#traffic(server)) traffic.release(session)
  }

  onChange(listener: ReplicaOptions['onChange']): void {
    this.#changeListeners.push(listener)
  }

  /** Calls the listener when an endpoint's health or breaker changes. */
  onEndpoint(listener: ReplicaOptions['onEndpoint']): void {
    this.#endpointListeners.push(listener)
  }

  /** Also passes the listener the clients' responses and notifications that reach this node. */
  onClientMessage(listener: ControlSink['sendControl']): void {
    this.#messageListeners.push(listener)
  }

  has(name: ServerName): boolean {
    return this.definition(name) !== undefined
  }

  /** The definition that takes the server's calls. During an update it may be older than the registry's. */
  definition(name: ServerName): ConfiguredServer | undefined {
    return this.#current(name)?.spec.server
  }

  /**
   * The status of the current instance. Unlike the published one, it is `starting` while calls wait for a replacement.
   */
  status(name: ServerName): ReplicaStatus | undefined {
    return this.#current(name)?.status
  }

  statuses(): ReadonlyMap<ServerName, ReplicaStatus> {
    return new Map(this.all().flatMap(({ name, state }) => (state.current ? [[name, state.current.status]] : [])))
  }

  /** Filters a server's listings down to what clients may see. */
  allowed(name: ServerName, offer: Offer): Offer {
    const current = this.#current(name)
    if (!current) return offer
    return current.traffic.connections?.allowed(offer) ?? new ListingFilter(current.spec.server).offered(offer)
  }

  /** Why the server's lists are incomplete or out of date, masked. */
  listProblems(name: ServerName): readonly string[] {
    return this.#current(name)?.traffic.connections?.listProblems ?? []
  }

  /** Empty unless the server runs here with several endpoints. */
  endpoints(name: ServerName): readonly EndpointState[] {
    return this.#current(name)?.traffic.connections?.states?.() ?? []
  }

  /** Recent stderr lines, masked, with a sequence number above `after`. */
  stderr(name: ServerName, after = 0): readonly StderrLine[] {
    return this.get(name)?.stderr.after(after) ?? []
  }

  /** What the sandboxes of the current instance have refused. A replaced one ran under other rules. */
  refusals(name: ServerName): readonly RecordedRefusal[] {
    return this.#current(name)?.traffic.refusals.all ?? []
  }

  /** The masks of the server's connections for that principal. Null if the server does not run here. */
  masksOf(name: ServerName, principal: string | null): readonly Mask[] | null {
    const traffic = this.#traffic(name)
    return traffic.length === 0 ? null : traffic.flatMap(({ table }) => table.masksOf(principal))
  }

  /** Moves the users of every replica that is leaving to other nodes. Returns whether any still waits for that. */
  handOverAll(): boolean {
    return this.all().filter(({ mover }) => mover.handOver()).length > 0
  }

  /** How many connections of the server belong to single owners. */
  ownConnections(name: ServerName): number {
    return this.#current(name)?.traffic.table.size ?? 0
  }

  #current(name: ServerName): Instance | null {
    return this.get(name)?.state.current ?? null
  }

  #traffic(name: ServerName): Traffic[] {
    return Array.from(this.get(name)?.state.instances ?? [], ({ traffic }) => traffic)
  }
}
