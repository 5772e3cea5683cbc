/**
 * The replicas of this node, by server. It holds no state of theirs: it finds the replica that a call or a message is for, and
 * answers questions from its lifecycle. A server that fails affects no other, and `stop` leaves no process, socket or timer behind.
 */
import type { Call, CallListener, ControlMessage, ControlSink, Outcome } from '../mcp/calls/call.ts'
import { ListingFilter } from '../mcp/upstream/listings/listing-filter.ts'
import type { ActiveUser, Connections } from '../mcp/upstream/server/connections.ts'
import type { EndpointState } from '../mcp/upstream/server/endpoint-set.ts'
import type { RecordedRefusal } from '../process/sandbox/refusal-record.ts'
import type { StderrLine } from '../process/child/stderr-tail.ts'
import type { Upstreams } from '../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../model/configured-server.ts'
import type { NodeId, ServerName, SessionId } from '../model/ids.ts'
import type { Offer } from '../model/offer.ts'
import type { OperatingError } from '../model/operating-error.ts'
import type { Pool, ProcessFigures } from '../process/pool.ts'
import { deferred } from '../std/deferred.ts'
import type { KnownSecrets } from '../std/log/known-secrets.ts'
import type { Signal } from '../std/signal.ts'
import { statusOf, type ReplicaStatus } from './model.ts'
import { notHere, Replica, type ReplicaOptions } from './replica.ts'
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
  readonly #reaped = deferred<void>()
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

  /** Creates the replica if there is none. It stays after a removal, because its stderr may explain why it was moved. */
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
    this.pool.forget(name)
  }

  all(): Replica[] {
    return [...this.#replicas.values()]
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    return this.#replicas.get(call.server)?.call(call, listener, cancelled) ?? Promise.resolve(notHere(call.server))
  }

  sendControl(session: SessionId, message: ControlMessage): void {
    for (const listener of this.#messageListeners) listener(session, message)
    if (this.#options.upstreams.receive(session, message) || message.kind !== 'notification') return
    for (const replica of this.#replicas.values()) {
      const holder = message.server === null || message.server === replica.name ? replica.holderOf(session) : null
      if (holder !== null) replica.trafficOf(holder).table.notify(session, message)
    }
  }

  /** Releases all state of these sessions. */
  sessionsEnded(ids: readonly SessionId[]): void {
    const ended = new Set(ids)
    this.#options.upstreams.serverRequests.sessionsEnded(ended)
    for (const name of this.#replicas.keys()) for (const traffic of this.#traffic(name)) traffic.sessionsEnded(ended)
  }

  /** If the pin names this node, the session's subscriptions are restored here. Otherwise its local state is released. */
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
    return this.#replicas.get(name)?.state.current?.spec.server
  }

  /** The status of the current instance. Unlike the published one, it is `starting` while calls wait for a replacement. */
  status(name: ServerName): ReplicaStatus | undefined {
    const current = this.get(name)?.state.current
    return current ? statusOf(current) : undefined
  }

  statuses(): ReadonlyMap<ServerName, ReplicaStatus> {
    return new Map(this.all().flatMap(({ name, state }) => (state.current ? [[name, statusOf(state.current)]] : [])))
  }

  /** Filters a server's listings down to what clients may see. */
  allowed(name: ServerName, offer: Offer): Offer {
    const server = this.definition(name)
    return this.#connections(name)?.allowed(offer) ?? (server ? new ListingFilter(server).offered(offer) : offer)
  }

  /** Why the server's lists are incomplete or out of date, masked. */
  listProblems(name: ServerName): readonly string[] {
    return this.#connections(name)?.listProblems ?? []
  }

  /** Empty unless the server runs here with several endpoints. */
  endpoints(name: ServerName): readonly EndpointState[] {
    return this.#connections(name)?.states?.() ?? []
  }

  /** Recent stderr lines, masked, with a sequence number above `after`. */
  stderr(name: ServerName, after = 0): readonly StderrLine[] {
    return this.get(name)?.stderr.after(after) ?? []
  }

  /** What the sandboxes of the current instance have refused. A replaced one ran under other rules. */
  refusals(name: ServerName): readonly RecordedRefusal[] {
    const replica = this.get(name)
    return replica?.state.current ? replica.trafficOf(replica.state.current).refusals.all : []
  }

  /** The secrets that the server's connections hold for that principal. Null if the server does not run here. */
  secretsOf(name: ServerName, principal: string | null): readonly KnownSecrets[] | null {
    const traffic = this.#traffic(name)
    const masks = traffic.flatMap(({ table }) => table.masksOf(principal))
    return traffic.length === 0 ? null : masks.flatMap((mask) => mask.inMessages?.() ?? [])
  }

  /** The users who have a process here and a recent call. */
  activeUsers(name: ServerName): readonly ActiveUser[] {
    return this.get(name)?.activeUsers() ?? []
  }

  /** Starts a user's process in advance, in its turn and without evicting. Resolves with null once it is ready. */
  async startFor(name: ServerName, user: ActiveUser): Promise<OperatingError | null> {
    const replica = this.get(name)
    return replica === undefined ? notHere(name).error : replica.startFor(user)
  }

  /** Moves the users of every replica that is leaving to other nodes. Returns whether any still waits for that. */
  handOverAll(): boolean {
    return this.all().filter(({ mover }) => mover.handOver()).length > 0
  }

  get pool(): Pool {
    return this.#options.upstreams.pool
  }

  /** Whether a process with the home or the files of this principal or account runs, starts or exits here. */
  hasProcessOf(name: ServerName, account: string): boolean {
    return this.pool.ownedBy(name, account).length > 0
  }

  processFigures(name: ServerName): ProcessFigures {
    return this.pool.figuresOf(name)
  }

  /** The server of each child process, by pid. */
  processes(): ReadonlyMap<number, string> {
    return this.#options.upstreams.processes()
  }

  /** The number of per-session connections of each server, and the number of pending server-initiated requests. */
  figures(): { readonly own: ReadonlyMap<ServerName, number>; readonly serverRequests: number } {
    const own = this.all().flatMap((replica) =>
      replica.state.current ? [[replica.name, replica.trafficOf(replica.state.current).table.size] as const] : [],
    )
    return { own: new Map(own), serverRequests: this.#options.upstreams.serverRequests.count }
  }

  #traffic(name: ServerName): Traffic[] {
    const replica = this.get(name)
    return replica === undefined ? [] : Array.from(replica.state.instances, (each) => replica.trafficOf(each))
  }

  #connections(name: ServerName): Connections | null {
    const replica = this.get(name)
    return replica?.state.current ? replica.trafficOf(replica.state.current).connections : null
  }
}
