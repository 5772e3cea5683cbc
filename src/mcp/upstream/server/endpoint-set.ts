import { endpointTiers, type EndpointTier, type ServerEndpoint } from '../../../model/server/configured-server.ts'
import type { CallId, NodeId, SessionId } from '../../../model/ids.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { effectiveAffinity, mayFollowRun } from '../../../model/server/routing-policy.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { isIsolated, isolatesEverySession, sharingOf } from '../../../model/server/sharing.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { assert } from '../../../std/assert.ts'
import { ExpiringMap } from '../../../std/expiring-map.ts'
import { sameValue } from '../../../std/same-value.ts'
import { isBound } from '../../calls/affinity.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { verdictOf } from '../../calls/verdict.ts'
import { breakerOpenError, preferredNode } from '../../routing/choose.ts'
import { healthOf, healthStates } from '../../routing/health.ts'
import { Balancer, Target } from '../../routing/pool.ts'
import type { ReplicaState } from '../../routing/router.ts'
import { ownListMethod, refreshListMethod } from '../listings/listings.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'
import { timeOf } from './call-time.ts'
import type { Connections, ConnectionStatus } from './connections.ts'
import { withContinuationPart, withTaskEndpoint } from '../../calls/stateless.ts'
import { isEventStream } from '../../calls/event-streams.ts'
import { isSubscriptionMethod } from '../../protocol/events.ts'

/**
 * The `endpoints` of one HTTP server, presented as a single upstream. Each endpoint has its own connection, health
 * checks and breaker. Calls go to the best tier that has a usable endpoint, and a session with state stays on the
 * endpoint that holds it.
 */
export class EndpointSet implements Connections {
  readonly #options: ServerOptions
  /** In tier order. */
  readonly #endpoints: readonly Endpoint[]
  readonly #pool: Balancer<Endpoint>
  /** The endpoint that has taken each session's latest call. */
  readonly #bySession = new Map<SessionId, Endpoint>()
  /** Where recent calls got no answer, so that a retry by the calling node goes elsewhere. */
  readonly #unanswered: ExpiringMap<CallId, Endpoint[]>
  #published: ConnectionStatus | null = null
  /**
   * The endpoint that was best when the set was closed. After reopening, the set waits for it, so that the first call
   * does not go to a lower tier that happened to connect sooner.
   */
  #awaited: Endpoint | null = null

  constructor(options: ServerOptions) {
    this.#options = options
    this.#unanswered = new ExpiringMap({ clock: options.clock, max: unansweredMax, keptMs: Infinity })
    this.#endpoints = options.server.endpoints
      .map((each, index) => this.#connect(each, index))
      .sort((a, b) => a.tierRank - b.tierRank)
    this.#pool = new Balancer({
      ready: () => this.#ready(),
      isInRotation: ({ status }) => status.reason === '',
      breakerChanged: (endpoint) => this.#announce(endpoint),
      random: options.random,
    })
  }

  get listProblems(): readonly string[] {
    return this.#best().upstream.listProblems
  }

  get status(): ConnectionStatus {
    return this.#best().status
  }

  states(): readonly EndpointState[] {
    const nowMs = this.#options.clock.monotonic()
    return this.#endpoints.map((endpoint) => endpoint.state(nowMs)).sort((a, b) => a.index - b.index)
  }

  allowed(offer: Offer): Offer {
    return this.#best().upstream.allowed(offer)
  }

  checkHealth(): Promise<string | null> {
    return this.#best().upstream.checkHealth()
  }

  /** Each endpoint then reconnects by itself. */
  open(): void {
    for (const { upstream } of this.#endpoints) upstream.open()
  }

  get holdsState(): boolean {
    return this.#endpoints.some(({ upstream }) => upstream.holdsState)
  }

  closeIfUnused(): boolean {
    if (this.holdsState) return false
    this.#awaited = this.#best()
    this.#published = null
    for (const endpoint of this.#endpoints) {
      endpoint.upstream.closeIfUnused()
      endpoint.isClosed = true
    }
    return true
  }

  answerClosed(call: Call): Promise<Outcome> | null {
    return (this.#awaited ?? this.#best()).upstream.answerClosed(call)
  }

  async stop(): Promise<void> {
    await Promise.all(this.#endpoints.map(({ upstream }) => upstream.stop()))
  }

  async call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    if (call.method === refreshListMethod) return this.#best().upstream.call(call, listener, cancelled)
    if (call.method === ownListMethod) {
      const holder = (call.origin && this.#bySession.get(call.origin.session)) ?? this.#best()
      return holder.upstream.call(call, listener, cancelled)
    }
    const { clock, latest } = this.#options
    const server = latest()
    const startedAt = clock.monotonic()
    const avoided = this.#unanswered.get(call.id) ?? []
    const refused: Endpoint[] = []
    const session = this.#stickySession(call)
    const holder = session === null ? this.#issuerOf(call) : this.#holderOf(session, call)
    // A run's session is that of its caller, which its child runs use too.
    const needsSessionOfRun =
      call.context?.workflow !== undefined && mayFollowRun(server) && isolatesEverySession(this.status.isolation)
    const isOfCaller =
      needsSessionOfRun ||
      effectiveAffinity(server) === 'principal' ||
      (sharingOf(server).keepsSessionState && session === null)
    // An event's cursor may be valid only at the endpoint that issued it.
    const sharedKey = isSubscriptionMethod(call.method) ? call.server : null
    const principal = isOfCaller ? (callerKeys.affinity(call.context) ?? '') : sharedKey
    let attempt = call
    let outcome: Outcome | undefined
    while (refused.length < server.retry.maxAttempts) {
      const endpoint =
        (outcome === undefined ? holder : undefined) ?? this.#choose(session, [...avoided, ...refused], principal)
      if (endpoint === undefined || refused.includes(endpoint)) break
      if (session !== null) this.#assign(session, endpoint)
      const ticket = isEventStream(call) ? null : this.#pool.begin(endpoint, endpoint !== holder)
      const begunAt = clock.monotonic()
      outcome = await endpoint.upstream.call(attempt, listener, cancelled)
      if (call.client !== undefined) outcome = withContinuationPart(outcome, 'endpoint', endpoint.index)
      else if (call.context?.workflow && isBound(call)) outcome = withTaskEndpoint(outcome, endpoint.index)
      const nowMs = clock.monotonic()
      const durationMs = nowMs - begunAt
      const verdict = verdictOf(
        attempt,
        outcome,
        durationMs,
        timeOf({ ...call, timeoutMs: null }, server),
        Boolean(server.api),
      )
      if (ticket !== null) this.#pool.end(endpoint, server.circuitBreaker, { ticket, verdict, durationMs, nowMs })
      if (outcome.kind === 'unknown') this.#unanswered.set(call.id, [...avoided, endpoint])
      if (outcome.kind !== 'not-sent' && (outcome.kind !== 'rejected' || endpoint === holder)) break
      refused.push(endpoint)
      if (call.timeoutMs === null) continue
      const timeoutMs = Math.floor(call.timeoutMs - (nowMs - startedAt))
      if (timeoutMs <= 0) break
      attempt = { ...call, timeoutMs }
    }
    return outcome ?? { kind: 'not-sent', error: this.#unavailable() }
  }

  adopt(session: SessionId): void {
    const assigned = this.#bySession.get(session)
    const endpoint = assigned?.isReady === true ? assigned : this.#choose(session, [])
    if (endpoint === undefined) return
    this.#assign(session, endpoint)
    endpoint.upstream.adopt(session)
  }

  #connect(definition: ServerEndpoint, index: number): Endpoint {
    const { server, log } = this.#options
    assert(server.link.kind === 'http', 'only HTTP servers have endpoints')
    const link = { ...server.link, url: definition.url }
    const options = { ...this.#options, server: { ...server, link }, log: log.child({ endpoint: index }) }
    const upstream = new ServerUpstreams({
      ...options,
      links: options.apiLinks?.({ ...options, link }) ?? options.programs.http({ ...options, link }),
      isEndpoint: true,
      reconnects: true,
      onSessionGone: (session) => {
        if (this.#bySession.get(session) === endpoint) this.#bySession.delete(session)
      },
      onStatus: (status) => this.#onStatus(endpoint, status),
    })
    const endpoint: Endpoint = new Endpoint(definition, index, upstream)
    return endpoint
  }

  #onStatus(endpoint: Endpoint, status: ConnectionStatus): void {
    const { clients, server, node } = this.#options
    if (endpoint.isClosed && status.status === 'starting' && !status.isWithheld)
      return endpoint === this.#awaited ? this.#options.onStatus(status) : undefined
    const health = healthOf(status, 'closed')
    const hasChanged = health !== healthOf(endpoint.status, 'closed')
    const wasClosed = endpoint.isClosed
    endpoint.status = status
    endpoint.isClosed = false
    if (hasChanged) {
      if (health === 'healthy') endpoint.breaker.close()
      this.#announce(endpoint)
    }
    if (endpoint === this.#awaited && status.status !== 'failed') this.#awaited = null
    // If the awaited endpoint has failed, the next best that may still connect takes its place.
    else if (endpoint === this.#awaited) this.#awaited = this.#best().isClosed ? this.#best() : null
    if (this.#awaited !== null) return
    if (hasChanged || wasClosed) for (const session of clients.subscribers(server.name, node)) this.adopt(session)
    // While all endpoints are down, the attempts of the first one count as those of the server.
    const isAttempt = endpoint.index === 0 && this.status.status === 'failed'
    if (!isAttempt && sameValue(this.#published, this.status)) return
    this.#published = this.status
    this.#options.onStatus(this.#published)
  }

  #announce(endpoint: Endpoint): void {
    this.#options.onEndpoint?.(endpoint.state(this.#options.clock.monotonic()))
  }

  /** The endpoint whose status and listings represent the server. */
  #best(): Endpoint {
    const rankOf = ({ status }: Endpoint): number => healthStates.indexOf(healthOf(status, 'closed'))
    return this.#endpoints.reduce((best, each) => (rankOf(each) < rankOf(best) ? each : best))
  }

  #ready(): Endpoint[] {
    return this.#endpoints.filter(({ isReady }) => isReady)
  }

  #choose(
    session: SessionId | null,
    failed: readonly Endpoint[],
    principal: string | null = null,
  ): Endpoint | undefined {
    const { clock, latest } = this.#options
    const server = latest()
    const assigned = session === null ? undefined : this.#bySession.get(session)
    const rankOf = (each: Endpoint): number =>
      (failed.includes(each) ? 16 : 0) +
      (each.status.reason === '' ? 0 : 8) +
      2 * each.tierRank +
      (each === assigned ? 0 : 1)
    const { strategy } = server.loadBalancing
    // Endpoints gossip no gauges, so calls in flight are the only measure of their load.
    const usable = strategy === 'resource_aware' ? 'least_connections' : strategy
    const admitted = this.#pool.admitted(this.#ready(), server.circuitBreaker, clock.monotonic())
    if (principal !== null) {
      // Hashing by position gives every node the same choice.
      const named = admitted.map((endpoint) => ({ endpoint, node: String(endpoint.index) as NodeId }))
      return preferredNode(named, { key: principal, pin: undefined }, ({ endpoint }) => rankOf(endpoint))?.endpoint
    }
    return this.#pool.pick(admitted, rankOf, failed.length === 0 ? usable : null)
  }

  /** The call's session, if its calls should stay on one endpoint. */
  #stickySession(call: Call): SessionId | null {
    if (call.origin === null || sharingOf(this.#options.server).keepsUserState) return null
    const { clients } = this.#options
    const client = clients.find(call.origin.session)
    const asks = client === undefined || clients.asks(client)
    return isBound(call) || isIsolated(this.status.isolation, { asks }) ? call.origin.session : null
  }

  /** The endpoint that holds state which this call needs. It outranks tiers, health and breakers. */
  #holderOf(session: SessionId, call: Call): Endpoint | undefined {
    const assigned = this.#bySession.get(session)
    return assigned?.isReady === true && (isolatesEverySession(assigned.status.isolation) || isBound(call))
      ? assigned
      : undefined
  }

  /** The endpoint on which a stateless client's request began. Listen streams all use the same one. */
  #issuerOf({ continuation, stream }: Call): Endpoint | undefined {
    if (continuation === undefined) return undefined
    return this.#ready().find(({ index }) => stream !== undefined || index === continuation.endpoint)
  }

  #assign(session: SessionId, endpoint: Endpoint): void {
    const previous = this.#bySession.get(session)
    this.#bySession.set(session, endpoint)
    if (previous === undefined || previous === endpoint) return
    this.#options.table.release(session, previous.upstream)
    endpoint.upstream.adopt(session)
  }

  #unavailable(): OperatingError {
    const { server, clock } = this.#options
    const ready = this.#ready()
    if (ready.length > 0) return breakerOpenError(server.name, ready, clock.monotonic())
    const message = `no endpoint of server ${server.name} is connected: ${this.status.reason}`
    return new OperatingError('server-unavailable', message, { retry: 'elsewhere' })
  }
}

export function connectEndpoints(options: ServerOptions): ServerUpstreams | EndpointSet {
  return options.server.endpoints.length > 1 ? new EndpointSet(options) : new ServerUpstreams(options)
}

/** Identifies an endpoint by its position in the definition, because URLs can hold secrets. */
export type EndpointState = Omit<ReplicaState, 'node' | 'isServing'> & {
  readonly index: number
  readonly tier: EndpointTier
  readonly weight: number
}

const unansweredMax = 1024

class Endpoint extends Target {
  readonly upstream: ServerUpstreams
  readonly index: number
  readonly tier: EndpointTier
  readonly tierRank: number
  /** A closed endpoint keeps its last status until it has connected again, or has failed to. */
  status: ConnectionStatus
  isClosed = false

  constructor({ weight, tier }: ServerEndpoint, index: number, upstream: ServerUpstreams) {
    super()
    this.index = index
    this.tier = tier
    this.weight = weight
    this.tierRank = endpointTiers.indexOf(tier)
    this.upstream = upstream
    this.status = upstream.status
  }

  get isReady(): boolean {
    return this.status.status === 'ready' && !this.isClosed
  }

  state(nowMs: number): EndpointState {
    const { index, tier, weight, status, active, attempts } = this
    const breaker = this.breaker.state(nowMs)
    const health = healthOf(status, breaker)
    return { index, tier, weight, health, reason: status.reason, breaker, active, attempts, ...this.latencyAt(nowMs) }
  }
}
