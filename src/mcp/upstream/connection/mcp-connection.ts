import { OperatingError } from '../../../model/operating-error.ts'
import type { SessionId } from '../../../model/ids.ts'
import { isRootsMode } from '../../../model/server/roots.ts'
import type { Clock } from '../../../std/clock.ts'
import { asJsonText, detachJson, type JsonText } from '../../../std/json/json-text.ts'
import type { Random } from '../../../std/random.ts'
import type { Call } from '../../calls/call.ts'
import type { Log } from '../../../std/log/log.ts'
import { errorCodeOf, type ServerNotification, type ServerRequest } from '../../protocol/server-messages.ts'
import { rpcError, errorText, notificationText } from '../../protocol/json-rpc.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { Mask } from '../mask.ts'
import type { FindSecret } from '../secret-finder.ts'
import type { CallerRights } from './caller-rights.ts'
import type { Link, LinkEnd, LinkEvents } from './link.ts'
import type { ListReply } from '../listings/listings.ts'
import type { Requester, ServerRequests } from './server-requests.ts'
import type { CallTime, ConnectionOutcome, Party } from './pending-request.ts'
import { Requests, type InFlightCall } from './requests.ts'
import { TaskOwners } from './task-owners.ts'
import { errorStatusIn, failedWithStatus, notSent } from './unanswered.ts'
import type { UnfinishedCalls } from './unfinished-calls.ts'
import { RefusalWatch, type WatchOptions } from './refusal-watch.ts'
import type { ServerRoots } from './roots.ts'
import type { Transit } from '../../../net/flow/transit.ts'
import { asksToWait, describeStatus, type ErrorStatus } from '../../../model/requested-wait.ts'
import { RepeatDelays, repeatWaitMaxMs } from './repeat-delays.ts'
import { pause } from '../../../std/pause.ts'
import { isEventStream } from '../../calls/event-streams.ts'
import type { VolumeContent } from '../../../model/server/volume-access.ts'
import { initializeParams, negotiatedRevision, type Identity } from './handshake.ts'
import { IncomingMessages } from './incoming-messages.ts'

/**
 * An MCP client connection for revision 2025-11-25 and older, over any link. It performs the handshake and routes
 * responses and progress to their callers. All other server messages go to its `Audience`. Request ids and progress
 * tokens are rewritten for this hop, and everything else passes through unchanged.
 */
export type ConnectionOptions = {
  readonly server: string
  /** Whether the server is a process that the node has started. */
  readonly isCommand?: boolean
  /** The client identity sent in `initialize`. */
  readonly identity: Identity
  readonly roots: () => ServerRoots
  readonly rights?: CallerRights | undefined
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly limits: UpstreamLimits
  /** When a request at startup times out, this gives the extra time that it gets. */
  readonly overtimeMs?: () => number
  readonly transit?: Transit | undefined
  /** Masks secrets in the server's output. */
  readonly mask: Mask
  /** Set if the server has secrets of its team. */
  readonly findSecret?: FindSecret | undefined
  readonly audience: Audience
  readonly serverRequests: ServerRequests
  /** Where the refusals of a sandbox are recorded. */
  readonly refusals?: Pick<WatchOptions, 'server' | 'record'> | undefined
  /** Delivers a message that belongs to no call in flight. */
  notifySession(session: SessionId, message: JsonText): void
  /** The server has asked to wait. `reason` is one sentence. */
  readonly putOff?: (reason: string, wait: ErrorStatus) => void
  openLink(events: LinkEvents): Link
  /** Called once, when the connection stops accepting calls. Calls in flight may still complete (see `LinkEnd`). */
  ended(connection: McpConnection, end: LinkEnd): void
}

/** Receives server-initiated messages. `on` is the call whose stream carried the message, or null if unknown. */
export type Audience = {
  notified(connection: McpConnection, notification: ServerNotification, on: InFlightCall | null): void
  asked(connection: McpConnection, request: ServerRequest, on: InFlightCall | null): void
  /** The server has answered a call with this error. */
  refused?(call: Call, error: JsonText): void
  /** Messages that belong to no request may have been missed. */
  missed?(): void
}

/** `unauthenticated`: HTTP status 401. `refused`: 400 or 403, or an error in answer to `initialize`. */
export type Refusal = 'unauthenticated' | 'refused'

/** A wait of `ms` that the server has asked for with this HTTP status. `at` is monotonic time. */
export type RequestedWait = { readonly status: number; readonly at: number; readonly ms: number }

function refusalBy(statuses: readonly (number | undefined)[]): Refusal | null {
  if (statuses.includes(400) || statuses.includes(403)) return 'refused'
  return statuses.includes(401) ? 'unauthenticated' : null
}

const methodNotFound = -32_601

export class McpConnection {
  /** Holds this connection's pending server-initiated requests. */
  readonly requester: Requester
  readonly tasks: TaskOwners
  /** The server's result of `initialize`. It is empty until the handshake has ended. */
  initialize: JsonText = asJsonText('{}')
  /** Null unless the link has started a process. */
  pid: number | null = null
  /** Set if the server has refused the latest request that failed, or the link itself. */
  refusal: Refusal | null = null
  /** The latest wait that the server has asked for. */
  requestedWait: RequestedWait | null = null
  readonly #ended = new AbortController()
  readonly #options: ConnectionOptions
  readonly #link: Link
  readonly #requests: Requests
  readonly #incoming: IncomingMessages
  #watch: RefusalWatch | undefined
  #end: LinkEnd | null = null
  #isClosing = false
  #unwatchRoots: (() => void) | undefined
  readonly #closed = Promise.withResolvers<void>()

  constructor(options: ConnectionOptions) {
    const { server, clock, random, limits, transit, rights } = options
    this.#options = options
    this.tasks = new TaskOwners(limits.taskOwnersMax)
    this.#link = options.openLink({
      message: (text, requestId, retryAfterMs) => this.#incoming.receive(text, requestId, retryAfterMs),
      failed: (requestId, failure) => {
        this.refusal = refusalBy(failure.kind === 'session-lost' ? [] : [failure.status])
        const response = errorStatusIn(failure)
        if (response !== null && asksToWait(response)) this.#onPutOff(response)
        this.#incoming.failed(requestId, failure)
      },
      putOff: (refusal) => this.#onPutOff(refusal),
      spawned: (pid) => void (this.pid = pid),
      confined: (sandbox) => {
        const { refusals, mask } = options
        this.#watch = refusals && new RefusalWatch(sandbox, { ...refusals, mask, clock })
      },
      missed: () => options.audience.missed?.(),
      ended: (end) => this.#onEnded(end),
    })
    this.#requests = new Requests(
      { server, isCommand: options.isCommand, clock, random, transit, answered: (call) => this.tasks.answered(call) },
      this.#link,
    )
    this.#incoming = new IncomingMessages(options, {
      connection: this,
      link: this.#link,
      requests: this.#requests,
      ended: this.#ended.signal,
    })
    const unwatchRights = rights?.onChanged(() => this.#requests.refuseUnsent((call) => rights.recheck(call)))
    void this.closed.then(unwatchRights)
    this.requester = {
      open: new Map(),
      answer: (text) => this.#link.answer(text),
      notify: (text) => void this.#link.notify(text),
    }
  }

  /** Performs the handshake. After an OperatingError, the connection is unusable. */
  async start(): Promise<void> {
    this.initialize = await this.#handshake()
    await this.#link.notify(notificationText('notifications/initialized'))
    const wait = this.requestedWait
    // The link has given up on the notification.
    if (wait !== null && wait.ms > repeatWaitMaxMs)
      throw failedWithStatus(this.#options.server, { status: wait.status, retryAfterMs: wait.ms }).error
    const rootsChanged = (): void => this.notify(notificationText('notifications/roots/list_changed'))
    const roots = this.#options.roots()
    if (this.#end === null && !isRootsMode(roots)) this.#unwatchRoots = roots.onChange(rootsChanged)
  }

  /** Starts receiving messages that belong to no call. Call it after the handshake. See `Link.listen`. */
  listen(): Promise<void> {
    return this.#link.listen()
  }

  get hasSession(): boolean {
    return this.#link.hasSession
  }

  /** See `Link.lastWords`. */
  get lastWords(): string {
    return this.#link.lastWords?.() ?? ''
  }

  get volumeContent(): VolumeContent | undefined {
    return this.#link.volumeContent
  }

  call(call: Call, time: CallTime, party: Party, cancelled: AbortSignal): Promise<ConnectionOutcome> {
    const { server, limits } = this.#options
    if (this.#requests.calls >= limits.callsInFlightMax) {
      const message = `server ${server} has ${limits.callsInFlightMax} calls in flight`
      const error = new OperatingError('overloaded', message, { retry: 'elsewhere' })
      return Promise.resolve({ kind: 'rejected', error })
    }
    if (this.#end !== null) return Promise.resolve(notSent(server, this.#end.reason))
    const request = { method: call.method, params: call.params, time, party, cancelled, call }
    if (this.#watch === undefined || isEventStream(call)) return this.#requests.start(request)
    return this.#watch.during(call, () => this.#requests.start(request))
  }

  /**
   * Sends an internal request. "Method not found" yields `unsupported`. Any other failure rejects with an
   * OperatingError.
   */
  async ask(method: string, params: JsonText): Promise<ListReply> {
    const answer = await this.#ask(method, params)
    if (answer.kind === 'result') return { kind: 'result', text: detachJson(answer.result) }
    if (errorCodeOf(answer.error) === methodNotFound) return { kind: 'unsupported' }
    throw this.#refusal(method, answer.error)
  }

  /** Repeats a setting of a client. A failure is only logged, since that client has had its own response. */
  async restore(method: string, params: JsonText): Promise<void> {
    await this.ask(method, params).catch((error: unknown) => {
      this.#options.log.warn('upstream-restore-failed', { method, error })
    })
  }

  /** A health check. Never rejects. */
  probe(method: string, timeoutMs: number, cancelled: AbortSignal): Promise<ConnectionOutcome> {
    if (this.#end !== null) return Promise.resolve(notSent(this.#options.server, this.#end.reason))
    const time = { leftMs: timeoutMs, timeoutMs, leftMaxMs: timeoutMs }
    return this.#requests.start({ method, params: asJsonText('{}'), time, party: null, cancelled })
  }

  /** How many results and errors the server has sent, including late ones. */
  get responses(): number {
    return this.#incoming.responses
  }

  notify(text: string): void {
    void this.#link.notify(text)
  }

  /** Rejects a server-initiated request that no client should receive. */
  refuse({ id }: ServerRequest): void {
    this.#link.answer(errorText(id, rpcError(methodNotFound, 'Method not found')))
  }

  get hasEventStreams(): boolean {
    return this.#requests.streams > 0
  }

  get unfinished(): UnfinishedCalls {
    return this.#requests.unfinished
  }

  callsInFlight(): readonly InFlightCall[] {
    return this.#requests.allInFlight()
  }

  /** Without per-request streams, a server message is attributed to the most recent call. */
  likelyCall(): InFlightCall | null {
    return this.#link.hasStreams ? null : this.#requests.newest()
  }

  /** The call that a stdio server's log message belongs to, if it can belong to no other session. */
  callOfLogMessage(): InFlightCall | null {
    return this.#link.hasStreams ? null : this.#requests.ownerOfLogMessage()
  }

  /** Resolves when no request is in flight. */
  drained(): Promise<void> {
    return this.#requests.drained()
  }

  /** Closes the link. Requests in flight end with an unknown outcome, unless they were never sent. */
  close(reason = 'was stopped'): Promise<void> {
    if (!this.#isClosing) {
      // Set before any event fires, because the `ended` listener calls `close` again.
      this.#isClosing = true
      void this.#link.close().then(() => this.#closed.resolve())
      this.#onEnded({ kind: 'dead', reason })
    }
    return this.closed
  }

  /** Closes because of a fault of the server. The reason is reported first, before the link can give one of its own. */
  fail(reason: string): void {
    this.#onEnded({ kind: 'dead', reason })
    void this.close()
  }

  /** Resolves once the link has released everything. */
  get closed(): Promise<void> {
    return this.#closed.promise
  }

  async #ask(method: string, params: JsonText): Promise<Extract<ConnectionOutcome, { kind: 'result' | 'error' }>> {
    const { server, limits, clock, random } = this.#options
    const timeoutMs = limits.handshakeTimeoutMs
    const time = { leftMs: timeoutMs, timeoutMs, leftMaxMs: timeoutMs, overtimeMs: () => this.#overtimeMs(method) }
    const delays = new RepeatDelays(random)
    for (;;) {
      const outcome =
        this.#end === null
          ? await this.#requests.start({ method, params, time, party: null, cancelled: null })
          : notSent(server, this.#end.reason)
      if (outcome.kind === 'result' || outcome.kind === 'error') return outcome
      if (!('error' in outcome))
        throw new OperatingError('server-failed', `server ${server} no longer recognizes the session during ${method}`)
      const delayMs = delays.next(errorStatusIn(outcome))
      if (delayMs === null) throw outcome.error
      await pause(delayMs, { clock, signal: this.#ended.signal })
    }
  }

  /** The extra time for a request that has timed out. After a requested wait, `initialize` gets a full timeout. */
  #overtimeMs(method: string): number {
    const { overtimeMs, limits, clock } = this.#options
    const wait = this.requestedWait
    if (wait === null || method !== 'initialize') return overtimeMs?.() ?? 0
    return Math.max(0, wait.at + wait.ms + limits.handshakeTimeoutMs - clock.monotonic())
  }

  #onPutOff({ status, retryAfterMs }: ErrorStatus): void {
    const refusal = { status, retryAfterMs }
    const { server, clock, putOff } = this.#options
    this.requestedWait = { status, at: clock.monotonic(), ms: retryAfterMs ?? 0 }
    putOff?.(`server ${server} answered with ${describeStatus(refusal)}; the request will be repeated`, refusal)
  }

  /** Its owner has begun to send it calls. */
  ready(): void {
    this.#link.ready?.()
  }

  #refusal(method: string, said: JsonText): OperatingError {
    const message = `server ${this.#options.server} answered ${method} with error ${String(errorCodeOf(said))}`
    return new OperatingError('server-failed', message, { said })
  }

  async #handshake(): Promise<JsonText> {
    const { identity, limits, server, roots } = this.#options
    const answer = await this.#ask('initialize', initializeParams(identity, roots()))
    if (answer.kind === 'error') {
      this.refusal = 'refused'
      throw this.#refusal('initialize', answer.error)
    }
    this.#link.negotiated(negotiatedRevision(answer.result, server, limits))
    return detachJson(answer.result)
  }

  #onEnded(end: LinkEnd): void {
    if (this.#end === null) {
      this.#end = end
      this.#ended.abort()
      this.refusal = refusalBy(end.statuses ?? [])
      this.#unwatchRoots?.()
      this.#options.ended(this, end)
    }
    // A server that is merely unreachable may still be waiting for responses within its calls in flight.
    if (end.kind !== 'unreachable') this.#options.serverRequests.lost(this.requester)
    if (end.kind === 'dead') this.#requests.end(this.#end)
  }
}
