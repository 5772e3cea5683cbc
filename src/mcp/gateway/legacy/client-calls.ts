import type { Call, Caller, CallOrigin, Outcome } from '../../calls/call.ts'
import { sessionEndedError, sessionEndedUnsentError } from '../../calls/session-end.ts'
import { InvariantError } from '../../../std/assert.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { CallId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { abandonedError, internalError, failureOf, outcomeError } from '../shared/errors.ts'
import type { CallEventId } from '../shared/event-ids.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import type { LocalSession, InFlightRequest } from './local-session.ts'
import { performList } from './session-listings.ts'
import type { Reply } from './reply.ts'
import { searchResource } from '../shared/resource-search.ts'
import type { Candidate } from '../shared/resource-search.ts'
import { messageToClient } from '../shared/translation.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { traceIdOf } from '../../../model/trace.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import { refusalOfSlot } from '../../../model/over-share.ts'
import { Budget } from '../../../std/budget.ts'
import { nodeCalls } from '../shared/limits.ts'
import type { UnroutedCall } from '../../calls/unrouted-call.ts'
import { asksPerson } from '../../calls/latency.ts'
import { routeOf } from './client-request.ts'
import type {
  CallServer,
  ClientCall,
  ClientRequest,
  ListCall,
  Route,
  SearchCall,
  ServerCall,
} from './client-request.ts'
import { hasNames, respond } from './call-response.ts'
import { ServerCalls, shortCallMs } from './server-calls.ts'

/**
 * The calls, new or resumed, for which clients wait on this node. Enforces the limits on calls in flight, relays events
 * and outcomes to each request's reply, and propagates cancellations and disconnects to the call.
 */
export class ClientCalls {
  readonly counters: CallCounters = {
    cancelled: 0,
    clientsLeft: 0,
    clientsTooSlow: 0,
    resumed: 0,
    internalErrors: 0,
  }
  /** The node's calls in flight, of both eras. */
  readonly slots: Budget
  readonly #options: EraOptions
  readonly #servers: ServerCalls
  #active = 0
  #idle: PromiseWithResolvers<void> | null = null

  constructor(options: EraOptions) {
    this.#options = options
    this.#servers = new ServerCalls(options)
    this.slots = new Budget(options.limits.nodeCallsMax)
  }

  get active(): number {
    return this.#active
  }

  /** Resolves when the request has been answered or no longer needs a response. */
  perform(at: ClientRequest, call: ClientCall): Promise<void> {
    const route = routeOf(this.#options.nextCallId(), call)
    if (this.#refuses(at, route.call, call)) return Promise.resolve()
    return this.#wait(at, route, (caller, isKept) => this.#servers.send(call, { id: route.call, at, isKept }, caller))
  }

  /** Like `perform`, for a resource that any of several servers may have. */
  search(at: ClientRequest, { calls, notFound }: SearchCall): Promise<void> {
    const { clock, limits } = this.#options
    // A client that leaves during the search must not be left with a subscription that nobody authorized.
    const route = routeOf(this.#options.nextCallId(), { ...calls[0], confirm: null })
    if (this.#refuses(at, route.call, calls[0])) return Promise.resolve()
    return this.#wait(at, route, (caller, isKept) => {
      const candidates = calls.map((call): Candidate => {
        const id = this.#options.nextCallId()
        return {
          ask: (own, { has, isCharged }) => {
            const asked = { id, at, isKept, isCharged }
            return call.method === 'resources/subscribe'
              ? this.#servers.subscribeIfThere({ call, notFound, has }, asked, own)
              : this.#servers.send(call, asked, own)
          },
          found() {
            route.call = id
            route.server = call.server
            route.confirm = call.confirm
          },
        }
      })
      return searchResource({ candidates, notFound, caller, clock, limits })
    })
  }

  /** Like `perform`, for a list request that a per-session connection answers. */
  list(at: ClientRequest, { fallback, trail, wantsEvents, ...asked }: ListCall): Promise<void> {
    const { session, id, reply } = at
    const { limits } = this.#options
    const callId = this.#options.nextCallId()
    const overload = this.overload(session, at.context)
    if (overload !== undefined) {
      const refusal = (): JsonText =>
        errorMessage(id, outcomeError('rejected', overload, traceIdOf(at.context) ?? callId))
      reply.finish(fallback === null ? refusal() : resultMessage(id, fallback()))
      return Promise.resolve()
    }
    const route = routeOf(callId, { server: asked.server, result: 'plain', wantsEvents, confirm: null })
    return this.#wait(at, route, (caller, isKept) => {
      const origin: CallOrigin = { session: session.id, requestId: id.text, isKept, isContinued: false }
      const call: Call = { ...asked, id: callId, timeoutMs: null, origin, context: at.context }
      const withinMs = fallback === null ? limits.sessionPageMs : limits.sessionListMs
      return performList(this.#options, { call, caller, fallback, trail, withinMs })
    })
  }

  /** Answers a request with the response that `work` builds from several short calls. */
  async gather(at: ClientRequest, work: (callServer: CallServer) => Promise<JsonText>): Promise<void> {
    const { session, id, reply } = at
    const traceId = this.#options.nextCallId()
    if (this.#refuses(at, traceId)) return
    const cancelled = new AbortController()
    const inFlight = this.#inFlight(at, { call: traceId }, { cancelled, askToResume: () => false })
    const origin: CallOrigin = { session: session.id, requestId: id.text, isKept: false, isContinued: false }
    const caller: Caller = { onEvent: () => undefined, cancelled: cancelled.signal, left: null }
    const callServer: CallServer = (call) =>
      this.#options.calls.call(
        { ...call, id: this.#options.nextCallId(), timeoutMs: shortCallMs, origin, context: at.context },
        caller,
      )
    await this.#during(
      at,
      inFlight,
      { call: traceId, server: null },
      { reply, wait: async () => reply.finish(await work(callServer)) },
    )
  }

  /** Resumes a call for a reconnecting client, whichever node served it before. */
  resume(
    at: ClientRequest,
    { node, call, seq, server, result }: CallEventId & { readonly seq: number },
  ): Promise<void> {
    this.counters.resumed += 1
    const route: Route = { call, server, result, node, wantsEvents: true, confirm: null, isResumed: true }
    return this.#wait(at, route, (caller) =>
      this.#options.resume(node, { id: call, session: at.session.id, after: seq }, caller),
    )
  }

  /** Waits for `ready` before a request starts. Returns false if the request was cancelled or ended in the meantime. */
  async isWantedAfter(at: ClientRequest, ready: Promise<unknown>, request?: UnroutedCall['request']): Promise<boolean> {
    const { clock, onUnrouted } = this.#options
    const startedAt = clock.monotonic()
    const cancelled = new AbortController()
    const inFlight = this.#inFlight(at, { call: this.#options.nextCallId() }, { cancelled, askToResume: () => false })
    at.session.begin(inFlight)
    try {
      await ready
    } finally {
      at.session.end(inFlight)
    }
    if (cancelled.signal.aborted && request !== undefined) {
      const durationMs = clock.monotonic() - startedAt
      onUnrouted?.({
        context: at.context,
        session: at.session.id,
        request,
        outcome: { kind: 'cancelled' },
        cancelled: cancelled.signal,
        durationMs,
      })
    }
    return !cancelled.signal.aborted
  }

  /** Answers the request with an error and returns true if a limit on calls in flight is reached. */
  #refuses({ session, context, id, reply }: ClientRequest, call: CallId, request?: ServerCall): boolean {
    const overload = this.overload(session, context)
    if (overload === undefined) return false
    reply.finish(errorMessage(id, outcomeError('rejected', overload, traceIdOf(context) ?? call)))
    if (request !== undefined) {
      // The server of a resource is not named, because the caller's right to it has not been checked.
      const server = request.method === 'resources/read' ? null : request.server
      const outcome = { kind: 'rejected', error: overload } as const
      this.#options.onUnrouted?.({ id: call, context, session: session.id, request, server, outcome })
    }
    return true
  }

  /** The error for a further call of the session, if a limit is reached. */
  overload(session: LocalSession, context: RequestContext): OperatingError | undefined {
    const { sessionCallsMax } = this.#options.limits
    const after = { retry: 'after', retryAfterMs: 1000 } as const
    if (session.requests >= sessionCallsMax)
      return new OperatingError('overloaded', `the session already has ${sessionCallsMax} calls in flight`, after)
    return refusalOfSlot(this.slots, quotaOwnerOf(context), nodeCalls)
  }

  /** Waits up to `stopMs` for all calls to end. The sessions must already have been abandoned. */
  async stop(): Promise<void> {
    if (this.#active === 0) return
    this.#idle = Promise.withResolvers()
    const timer = this.#options.clock.after(this.#options.limits.stopMs, () => this.#idle?.resolve())
    await this.#idle.promise
    timer.cancel()
  }

  /** Runs the call that `start` makes, and passes its events and outcome to the request's reply. */
  #wait(at: ClientRequest, route: Route, start: (caller: Caller, isKept: boolean) => Promise<Outcome>): Promise<void> {
    const { session, reply } = at
    const cancelled = new AbortController()
    const left = new AbortController()
    const isKept = reply.begin(route.wantsEvents, (why) => {
      if (why === 'slow') this.counters.clientsTooSlow += 1
      else this.counters.clientsLeft += 1
      left.abort()
    })
    const askToResume = (): boolean => {
      // A call that runs on this node cannot outlive it.
      const isHandedOver = route.node !== null && route.node !== this.#options.node && reply.release()
      if (isHandedOver) left.abort()
      return isHandedOver
    }
    const isUnsent = (): boolean => route.node === null && caller.delayedCall === route.call
    const inFlight = this.#inFlight(at, route, { cancelled, askToResume, isUnsent })
    const caller: Caller = {
      onEvent: ({ seq, message }, flow) => {
        if (caller.askedAt === undefined && asksPerson(message)) caller.askedAt = this.#options.clock.monotonic()
        reply.onEvent(
          { seq, message: hasNames(session.scope) ? messageToClient(route.server, message) : message },
          flow,
        )
      },
      routed(node) {
        route.node = node
        const { call, server, result } = route
        reply.routed({ node, call, server, result })
      },
      cancelled: cancelled.signal,
      left: left.signal,
    }
    const wait = async (): Promise<void> => {
      const outcome = await start(caller, isKept)
      const { confirm } = route
      // If the client left, the outcome is never seen here. Recording the setting is harmless even if the call fails.
      const isDone = outcome.kind === 'result' || outcome.kind === 'left'
      const failure = confirm !== null && isDone ? await failureOf(confirm) : null
      respond(this.#options, at, route, failure ?? outcome)
    }
    return this.#during(at, inFlight, route, { reply, wait })
  }

  #inFlight(
    { context, id, reply }: ClientRequest,
    route: Pick<Route, 'call'>,
    { cancelled, askToResume, isUnsent }: RequestControls,
  ): InFlightRequest {
    const fail = (kind: 'not-sent' | 'unknown', error: OperatingError): void => {
      reply.finish(errorMessage(id, outcomeError(kind, error, traceIdOf(context) ?? route.call)))
      cancelled.abort()
    }
    return {
      id,
      cancel: (params) => {
        this.counters.cancelled += 1
        reply.drop()
        cancelled.abort(params)
      },
      endWithSession: () => {
        this.counters.cancelled += 1
        if (isUnsent?.() === true) fail('not-sent', sessionEndedUnsentError)
        else fail('unknown', sessionEndedError)
      },
      abandon: () => {
        if (!askToResume()) fail('unknown', abandonedError)
      },
    }
  }

  async #during(
    { session, context }: ClientRequest,
    inFlight: InFlightRequest,
    { call, server }: Pick<Route, 'call'> & { readonly server: ServerName | null },
    { reply, wait }: { readonly reply: Reply; readonly wait: () => Promise<void> },
  ): Promise<void> {
    session.begin(inFlight)
    const holder = quotaOwnerOf(context)
    this.slots.charge(holder)
    this.#active += 1
    try {
      await wait()
    } catch (error) {
      if (error instanceof InvariantError) throw error
      this.counters.internalErrors += 1
      const traceId = traceIdOf(context) ?? call
      this.#options.log.error('mcp-call-accident', { traceId, server, error })
      reply.finish(errorMessage(inFlight.id, internalError(traceId)))
    } finally {
      session.end(inFlight)
      this.#options.sessions.touch(session.id)
      this.slots.release(holder)
      this.#active -= 1
      if (this.#active === 0) this.#idle?.resolve()
    }
  }
}

/** Counters since the node started. */
export type CallCounters = {
  /** Cancelled by the client or by the end of its session. */
  cancelled: number
  /** Calls whose client disconnected. They keep running. */
  clientsLeft: number
  /** Calls whose connection was closed because the client did not read. They keep running. */
  clientsTooSlow: number
  /** Calls that a client resumed. */
  resumed: number
  internalErrors: number
}

type RequestControls = {
  readonly cancelled: AbortController
  /** Tells the client to resume on another node, and returns false if it cannot. */
  readonly askToResume: () => boolean
  /** True only if the call has certainly reached no server. */
  readonly isUnsent?: () => boolean
}
