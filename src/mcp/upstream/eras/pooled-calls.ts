import type { CallId, ServerRequestId, SessionId } from '../../../model/ids.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import { asJsonText, jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { StreamAddress } from '../../calls/stateless.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { patched, type ClientEnvelope } from '../../protocol/modern.ts'
import { emptyResult } from '../../protocol/results.ts'
import { latestSessionRevision } from '../../protocol/revisions.ts'
import { nodeIdentity } from '../connection/handshake.ts'
import type { PooledClient } from '../connection/clients.ts'
import { timeOf } from '../server/call-time.ts'
import { callerKeyOf, statelessKeyOf } from '../server/owners.ts'
import type { BridgeOptions } from './era-bridge.ts'
import { unpacedFlow } from './input-rounds.ts'
import { SessionLeases, type PooledSession } from './session-leases.ts'
import { StreamSubscriptions } from './stream-subscriptions.ts'
import { isIsolated, isolatesEverySession } from '../../../model/server/sharing.ts'

/**
 * A stateless client has no session. If its call to a legacy server needs one, this class runs it in a session that
 * exists only on this node. There is one for each caller and envelope (the client's name, capabilities and log level).
 * If the operator has chosen an isolation, all such calls use that session, and so reach the same state. Under `auto`,
 * a call that may be asked for input leases a session for itself; see session-leases.ts.
 */
export class PooledCalls {
  readonly #options: PoolOptions
  readonly #profiles = new Map<string, Profile>()
  readonly #sessions = new Map<SessionId, { session: PooledSession; subscriptions: StreamSubscriptions }>()
  #sweeper: Timer | null = null
  #isStopped = false

  constructor(options: PoolOptions) {
    this.#options = options
  }

  call(call: Call, client: ClientEnvelope, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { clients, sharing, perform } = this.#options
    const needsSession =
      call.stream !== undefined ||
      client.logLevel !== undefined ||
      isolatesEverySession(sharing().isolation) ||
      clients.asks(client)
    return needsSession && !this.#isStopped
      ? this.#callPooled(call, client, listener, cancelled)
      : perform(call, listener, cancelled)
  }

  /** Takes a message that the server sent outside of any call. Returns false if the session is not a pooled one. */
  receive(id: SessionId, message: JsonText): boolean {
    const known = this.#sessions.get(id)
    if (known === undefined) return false
    const { session, subscriptions } = known
    const serverRequestId = jsonScalarAt(message, 'id')
    if (jsonScalarAt(message, 'method') === 'notifications/resources/updated')
      for (const stream of subscriptions.streamsFor(String(jsonScalarAt(message, 'params', 'uri'))))
        this.#options.notifyStream?.(stream, message)
    else if (session.holder !== null) session.holder.onEvent(message, unpacedFlow)
    else if (typeof serverRequestId === 'string')
      this.#options.serverRequests.dismiss(serverRequestId as ServerRequestId, noCaller)
    return true
  }

  /** Whether a stateless client's listen stream has a subscription. */
  get hasSubscribers(): boolean {
    return [...this.#profiles.values()].some(({ subscriptions }) => subscriptions.uris.length > 0)
  }

  stop(): void {
    this.#isStopped = true
    this.#sweeper?.cancel()
    for (const profile of this.#profiles.values()) this.#end(profile)
  }

  async #callPooled(
    call: Call,
    client: ClientEnvelope,
    listener: CallListener,
    cancelled: AbortSignal,
  ): Promise<Outcome> {
    const { server, sharing, perform, clock } = this.#options
    const profile = this.#profileOf(call, client)
    if (profile === undefined)
      return overloaded(`server ${server.name} already serves ${profilesMax} kinds of stateless clients`)
    const { leases, asks } = profile
    profile.calls += 1
    try {
      if (call.stream !== undefined) return await this.#subscribe(profile, call, call.stream)
      const getsSessionMessages = asks || client.logLevel !== undefined || this.#options.outlivesRequest(call)
      const { isInferred, hasOneProcessPerUser, isolation } = sharing()
      if (isInferred && !hasOneProcessPerUser && getsSessionMessages && isIsolated(isolation, { asks }))
        return await this.#callLeased(call, leases, listener, cancelled)
      return await perform(inSession(call, leases.sessions[0]), listener, cancelled)
    } finally {
      profile.calls -= 1
      profile.usedAtMs = clock.monotonic()
    }
  }

  async #callLeased(
    call: Call,
    leases: SessionLeases,
    listener: CallListener,
    cancelled: AbortSignal,
  ): Promise<Outcome> {
    const { server, latest, perform } = this.#options
    const leased = await leases.lease(listener, timeOf(call, latest()), cancelled)
    if (leased === null)
      return cancelled.aborted
        ? { kind: 'cancelled' }
        : overloaded(`all connections to server ${server.name} are busy; retry later or raise isolatedMax`)
    let isUsable = true
    try {
      const outcome = await perform(inSession(call, leased), listener, cancelled)
      // The server may allow only one process. The call can still wait for that one.
      isUsable = outcome.kind !== 'not-sent' || leased === leases.sessions[0]
      if (isUsable) return outcome
    } finally {
      if (isUsable) leases.release(leased)
      else leases.retire(leased)
    }
    return this.#callLeased(call, leases, listener, cancelled)
  }

  async #subscribe(profile: Profile, call: Call, stream: StreamAddress): Promise<Outcome> {
    const { subscriptions } = profile
    const uri = String(jsonScalarAt(call.params, 'uri'))
    return this.#serialized(profile, async (send) => {
      if (call.method === 'resources/unsubscribe') return subscriptions.remove(uri, stream) ? send(call) : emptyResult
      const outcome = subscriptions.has(uri) ? emptyResult : await send(call)
      if (outcome.kind === 'result') subscriptions.renew(uri, stream, this.#options.clock.monotonic())
      return outcome
    })
  }

  /** Serializes changes, so that a closing stream's unsubscription cannot overtake its successor's subscription. */
  #serialized(
    profile: Profile,
    change: (send: (call: Call) => Promise<Outcome>) => Promise<Outcome>,
  ): Promise<Outcome> {
    const listener = { onEvent: () => undefined, hasCaller: false }
    const run = (): Promise<Outcome> =>
      change((call) =>
        this.#options.perform(inSession(call, profile.leases.sessions[0]), listener, new AbortController().signal),
      )
    return (profile.turn = profile.turn.then(run, run))
  }

  #profileOf({ context }: Call, client: ClientEnvelope): Profile | undefined {
    const key = `${client.capabilities}${client.clientInfo}${client.logLevel} ${callerKeyOf(context)}`
    const known = this.#profiles.get(key)
    if (known !== undefined) return known
    if (this.#profiles.size >= profilesMax) {
      const idle = [...this.#profiles.values()].find((each) => isIdle(each))
      if (idle === undefined) return undefined
      this.#end(idle)
    }
    const { server, latest, clients, clock } = this.#options
    const subscriptions = new StreamSubscriptions()
    let unassigned = subscriptions
    const owner = statelessKeyOf(this.#options.sharing(), context, client)
    const leases = new SessionLeases({
      clock,
      random: this.#options.random,
      get sizeMax() {
        return latest().isolatedMax
      },
      growthMs: server.link.kind === 'stdio' ? processGrowthMs : 0,
      created: (session) => {
        const isExtra = unassigned !== subscriptions
        const connection = { owner: isExtra ? `${owner}+${session.id}` : owner, isExtra }
        this.#add(session, client, unassigned, connection)
        // Only the first session subscribes.
        unassigned = new StreamSubscriptions()
      },
    })
    const asks = clients.asks(client)
    const profile = {
      key,
      principal: context?.principal ?? null,
      leases,
      subscriptions,
      asks,
      calls: 0,
      usedAtMs: 0,
      turn: Promise.resolve(emptyResult),
    }
    this.#profiles.set(key, profile)
    this.#sweeper ??= clock.after(sweepMs, () => this.#sweep())
    return profile
  }

  #add(
    session: PooledSession,
    { capabilities, clientInfo, logLevel }: ClientEnvelope,
    subscriptions: StreamSubscriptions,
    connection: Pick<PooledClient, 'owner' | 'isExtra'>,
  ): void {
    const { server, node, version, clients } = this.#options
    this.#sessions.set(session.id, { session, subscriptions })
    clients.pooled.set(session.id, {
      ...connection,
      path: '',
      protocolVersion: latestSessionRevision,
      capabilities: patched(capabilities, { tasks: undefined }),
      clientInfo: clientInfo ?? nodeIdentity(version).clientInfo,
      level: logLevel ?? null,
      idleMs,
      pins: new Map([[server.name, node]]),
      get subscriptions() {
        return subscriptions.uris.map((uri) => ({ server: server.name, uri }))
      },
    })
  }

  #sweep(): void {
    const { clock, server } = this.#options
    const nowMs = clock.monotonic()
    for (const profile of this.#profiles.values()) {
      for (const uri of profile.subscriptions.expire(nowMs)) {
        const call = {
          id: 'expiry' as CallId,
          server: server.name,
          method: 'resources/unsubscribe',
          params: toJsonText({ uri }),
          timeoutMs: null,
          origin: null,
          context: { principal: profile.principal },
        }
        void this.#serialized(profile, (send) =>
          profile.subscriptions.has(uri) ? Promise.resolve(emptyResult) : send(call),
        )
      }
      if (isIdle(profile) && nowMs - profile.usedAtMs >= idleMs) this.#end(profile)
    }
    this.#sweeper = this.#profiles.size === 0 ? null : clock.after(sweepMs, () => this.#sweep())
  }

  #end({ key, leases }: Profile): void {
    this.#profiles.delete(key)
    leases.close()
    this.#endSessions(leases.sessions)
  }

  #endSessions(sessions: readonly PooledSession[]): void {
    const { clients, serverRequests, sessionsEnded } = this.#options
    const ids = new Set(sessions.map(({ id }) => id))
    serverRequests.sessionsEnded(ids)
    sessionsEnded(ids)
    for (const id of ids) {
      this.#sessions.delete(id)
      clients.pooled.delete(id)
    }
  }
}

type PoolOptions = BridgeOptions & {
  /** Whether the call's progress goes to the session, because the server answers before the work ends. */
  readonly outlivesRequest: (call: Call) => boolean
}

/** The clients that have one principal and one envelope. */
type Profile = {
  readonly key: string
  readonly principal: Principal | null
  readonly leases: SessionLeases
  readonly subscriptions: StreamSubscriptions
  readonly asks: boolean
  calls: number
  usedAtMs: number
  turn: Promise<Outcome>
}

const profilesMax = 4096
const idleMs = 600_000
const sweepMs = 60_000
const processGrowthMs = 200
const noCaller = rpcError(rpcCodes.invalidRequest, 'a stateless client can provide input only during a request')

function isIdle({ calls, subscriptions }: Profile): boolean {
  return calls === 0 && subscriptions.uris.length === 0
}

function inSession(call: Call, { id }: PooledSession): Call {
  return { ...call, origin: { session: id, requestId: asJsonText('0'), isKept: false, isContinued: false } }
}

function overloaded(message: string): Outcome {
  return { kind: 'rejected', error: new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: 1000 }) }
}
