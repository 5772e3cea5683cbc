import { OperatingError } from '../../../model/operating-error.ts'
import type { NodeId, SessionId } from '../../../model/ids.ts'
import { Backoff } from '../../../std/backoff.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonMember, type JsonText } from '../../../std/json-text.ts'
import type { Random } from '../../../std/random.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { Log } from '../../../std/log/log.ts'
import { isSubscribed, type Clients } from '../connection/clients.ts'
import type { PingSupport } from './health-probe.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { LinkSource } from '../connection/link.ts'
import { isUnknownTask, lostMemory, lostTask, restsOnMemory } from '../connection/lost-session-state.ts'
import { listAskedBy, offerTooLarge, type ListKind } from '../listings/listings.ts'
import { SessionListings, type Listed, type SessionListingsOptions } from '../listings/session-listings.ts'
import {
  SessionUpstream,
  type SessionUpstreamEnd,
  type SessionUpstreamEvents,
  type SessionUser,
} from './session-upstream.ts'
import type { ServerRequests } from '../connection/server-requests.ts'
import type { ConnectionOutcome, Party } from '../connection/requests.ts'
import { callTime, healthyAfter, timeOf } from './supervised-upstream.ts'
import { notSent } from '../connection/unanswered.ts'
import type { ClientSession } from './upstream.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { RootsSource } from '../connection/roots.ts'

/**
 * The upstreams of one server that sessions have to themselves: opened by a session's first call, closed when it ends or
 * has not used it for as long as it may be idle. So many at once and no more: beyond, the one longest unused makes room,
 * and where all are in use, or as many are still being closed, a call is refused. One that is lost at its opening is opened
 * again with back-off. Where a session's upstream had to be made anew, wherever the one before was, its client is told once that
 * the server remembers nothing (see `lost-memory.ts`).
 */
export type SessionUpstreamsOptions = {
  readonly server: ConfiguredServer
  readonly node: NodeId
  readonly links: LinkSource
  readonly roots?: RootsSource | undefined
  readonly ping: PingSupport
  readonly clients: Clients
  readonly questions: ServerRequests
  readonly mask: (text: string) => string
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly limits: UpstreamLimits
  notifySession(session: SessionId, message: JsonText): void
  /** The server is a program that keeps state by session, so far as is known: what a new process of it can not know, matters. */
  keepsState(): boolean
  /** A session's upstream says that the server offers something else. */
  listsChanged(kinds: readonly ListKind[]): void
} & Pick<SessionListingsOptions, 'offered' | 'allowed'>

export class SessionUpstreams {
  readonly #options: SessionUpstreamsOptions
  /** Those that take calls; the one longest unused is first. */
  readonly #open = new Map<SessionId, SessionUpstream>()
  /** Those that take none any more, until they are closed. */
  readonly #leaving = new Set<SessionUpstream>()
  /** Of sessions that lost theirs. */
  readonly #reopenings = new Map<SessionId, Reopening>()
  readonly #lists: SessionListings
  readonly #events: SessionUpstreamEvents
  #isStopping = false

  constructor(options: SessionUpstreamsOptions) {
    this.#options = options
    this.#lists = new SessionListings({
      ...options,
      server: options.server.name,
      find: (session) => this.#listed(session),
    })
    this.#events = {
      opened: ({ session }) => this.#lists.lookAgain(session),
      listsChanged: ({ session }, kinds) => this.#listsChanged(session, kinds),
      ended: (own, end) => this.#onEnded(own, end),
    }
  }

  get count(): number {
    return this.#open.size
  }

  call(call: Call, caller: SessionCaller): Promise<Outcome> {
    const list = listAskedBy(call.method)
    if (list === undefined) return this.#perform(call, caller)
    // Who has the cursor of a page has its beginning.
    if (jsonMember(call.params, 'cursor') !== undefined) return this.#list(call, caller)
    return this.#lists.during(caller, list, () => this.#list(call, caller))
  }

  async #list(call: Call, caller: SessionCaller): Promise<Outcome> {
    const { limits, server } = this.#options
    const outcome = await this.#perform(call, caller)
    const isTooLarge = outcome.kind === 'result' && outcome.result.length > limits.offerBytesMax
    return isTooLarge ? { kind: 'rejected', error: offerTooLarge(server.name, limits) } : outcome
  }

  async #perform(call: Call, { session, client, party, cancelled }: SessionCaller): Promise<Outcome> {
    const { clock, server } = this.#options
    const deadline = clock.monotonic() + timeOf(call, server)
    const isContinued = call.origin?.isContinued === true
    for (let attempt = 1; attempt <= 2; attempt += 1) {
      const own = this.#use({ session, client, isContinued })
      if (own instanceof OperatingError)
        return { kind: own.code === 'overloaded' ? 'rejected' : 'not-sent', error: own }
      if (own.owesWord && restsOnMemory(call)) {
        own.owesWord = false
        return lostMemory(server.name)
      }
      own.begin()
      const outcome = await this.#callOn(own, call, { deadline, party, cancelled })
      own.finish()
      if (outcome.kind !== 'session-lost') return outcome
    }
    const message = `server ${server.name} lost two sessions in a row`
    return { kind: 'rejected', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
  }

  /** Opens what the session's record says is this node's to keep: it may be subscribed to something. */
  adopt(session: SessionId): void {
    const isDue = this.#open.has(session) || (this.#reopenings.get(session)?.timer ?? null) !== null
    if (!isDue && !this.#isStopping) this.#openSubscriber(session)
  }

  /** Another node serves the session: takes no call of it any more, and closes its upstream when those under way have ended. */
  release(session: SessionId): void {
    this.#forgetReopening(session)
    this.#lists.forget(session)
    this.#open.get(session)?.leave()
  }

  /** Passes on what a client says, where its session has an upstream. */
  notify(session: SessionId, text: string): void {
    const own = this.#open.get(session)
    if (own === undefined) return
    // It must not be overtaken by the call that follows it.
    if (own.isOpen) return own.connection.notify(text)
    void own.opened.then((failure) => {
      if (failure === null) own.connection.notify(text)
    })
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const session of ended) {
      this.#forgetReopening(session)
      this.#lists.forget(session)
      void this.#open.get(session)?.close()
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    for (const session of this.#reopenings.keys()) this.#forgetReopening(session)
    this.#lists.stop()
    await Promise.all([...this.#open.values(), ...this.#leaving].map((own) => own.close()))
  }

  async #callOn(
    own: SessionUpstream,
    call: Call,
    { deadline, party, cancelled }: { deadline: number; party: Party; cancelled: Signal },
  ): Promise<ConnectionOutcome> {
    const { clock, server } = this.#options
    const opened = own.isOpen ? null : await within(own.opened, { clock, ms: deadline - clock.monotonic(), cancelled })
    if (cancelled.aborted) return { kind: 'cancelled' }
    if (opened === 'late') return notSent(server.name, 'timed out opening a per-session connection')
    if (opened !== null) {
      const reopening = this.#reopenings.get(own.session)
      if (reopening !== undefined) reopening.said = opened.said
      return { kind: 'not-sent', error: opened }
    }
    const time = callTime(call, server, deadline - clock.monotonic())
    const outcome = await own.connection.call(call, time, party, cancelled)
    const isLost = own.isSuccessor && isUnknownTask(call, outcome, own.connection.tasks)
    if (!isLost) return outcome
    own.owesWord = false
    return lostTask(server.name)
  }

  /** The session's upstream, opened if need be, as the one used last. */
  #use(user: SessionUser): SessionUpstream | OperatingError {
    const { session } = user
    const known = this.#open.get(session)
    if (known !== undefined) {
      this.#open.delete(session)
      this.#open.set(session, known)
      return known
    }
    const { server, limits } = this.#options
    if (this.#isStopping) return unavailable(`server ${server.name} is being stopped`)
    const { notBefore = 0, said } = this.#reopenings.get(session) ?? {}
    const waitMs = notBefore - this.#options.clock.monotonic()
    if (waitMs > 0)
      return unavailable(
        `server ${server.name} lost its per-session connection; retry in ${Math.ceil(waitMs)} ms`,
        said,
      )
    if (!this.#makeRoom()) {
      const message = `server ${server.name} serves ${server.isolatedMax} busy sessions on this node; retry later or raise isolatedMax`
      return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: limits.isolatedRetryAfterMs })
    }
    const own = new SessionUpstream(user, this.#options, this.#events)
    this.#open.set(session, own)
    const reopening = this.#reopenings.get(session)
    if (reopening?.isTold === true) {
      own.owesWord = false
      reopening.isTold = false
    }
    return own
  }

  #listed(session: SessionId): Listed | undefined {
    const { connection, initialize } = this.#open.get(session) ?? {}
    return connection === undefined || initialize === undefined || initialize === null
      ? undefined
      : { connection, initialize }
  }

  #listsChanged(session: SessionId, kinds: readonly ListKind[]): void {
    const { clients, server } = this.#options
    this.#options.listsChanged(kinds)
    if (!this.#isStopping && clients.isShownOwnLists(session, server.name)) this.#lists.changed(session, kinds)
  }

  #makeRoom(): boolean {
    const { isolatedMax } = this.#options.server
    // Processes take their time to end: who opens and closes in a hurry has to wait for them.
    if (this.#leaving.size >= isolatedMax) return false
    if (this.#open.size < isolatedMax) return true
    const unused = [...this.#open.values()].filter((own) => own.callers === 0)
    // What a session is subscribed to would be told no more.
    const closed = unused.find((own) => this.#subscriber(own.session) === undefined) ?? unused[0]
    if (closed === undefined) return false
    this.#options.log.debug('upstream-makes-room', { isolatedMax })
    void closed.close()
    // It leaves the map when its connection has ended, which is at once.
    return this.#open.size < isolatedMax
  }

  #onEnded(own: SessionUpstream, end: SessionUpstreamEnd): void {
    const { session } = own
    if (this.#open.get(session) === own) this.#open.delete(session)
    this.#leaving.add(own)
    void own.connection.closed.then(() => this.#leaving.delete(own))
    if (end.isLost && !this.#isStopping && this.#options.clients.find(session) !== undefined) this.#lost(own, end)
  }

  /** Calls open it again, but not in a hurry; where the session is subscribed to something that needs no call. */
  #lost({ session, isOpen, callers, owesWord }: SessionUpstream, { isForgotten, livedMs }: SessionUpstreamEnd): void {
    const { clock, limits, log, server } = this.#options
    const { restartsMax } = limits
    const reopening = this.#reopeningOf(session)
    const { backoff } = reopening
    reopening.timer?.cancel()
    reopening.timer = null
    reopening.said = undefined
    reopening.isTold = !owesWord && (callers > 0 || !isOpen)
    if (isOpen && livedMs >= healthyAfter(server, limits, { isForgotten })) backoff.reset()
    const { attempt } = backoff
    const delayMs = backoff.next()
    // One that has worked may have died of its call: the next call need not wait.
    const isAtOnce = isOpen && (attempt === 0 || isForgotten)
    reopening.notBefore = isAtOnce ? 0 : clock.monotonic() + delayMs
    if (this.#subscriber(session) === undefined) return
    // To ask whether a server listens again costs nothing.
    if (server.link.kind === 'stdio' && attempt >= restartsMax) {
      log.warn('upstream-given-up', { reason: `a per-session connection was lost ${restartsMax} times` })
      return
    }
    this.#reopenAfter(delayMs, session, reopening)
  }

  #reopenAfter(delayMs: number, session: SessionId, reopening: Reopening): void {
    reopening.timer = this.#options.clock.after(delayMs, () => {
      reopening.timer = null
      reopening.notBefore = 0
      this.#openSubscriber(session)
    })
  }

  /** Where there is no room for it now, there may be later. */
  #openSubscriber(session: SessionId): void {
    const client = this.#subscriber(session)
    if (client === undefined) return
    if (!(this.#use({ session, client, isContinued: true }) instanceof OperatingError)) return
    this.#reopenAfter(this.#options.limits.isolatedRetryAfterMs, session, this.#reopeningOf(session))
  }

  #reopeningOf(session: SessionId): Reopening {
    const known = this.#reopenings.get(session)
    if (known !== undefined) return known
    const { restartDelayMinMs: minMs, restartDelayMaxMs: maxMs } = this.#options.limits
    const backoff = new Backoff({ minMs, maxMs }, this.#options.random)
    const reopening: Reopening = { backoff, notBefore: 0, said: undefined, timer: null, isTold: false }
    this.#reopenings.set(session, reopening)
    return reopening
  }

  #forgetReopening(session: SessionId): void {
    this.#reopenings.get(session)?.timer?.cancel()
    this.#reopenings.delete(session)
  }

  /** The session, if it is subscribed to something of the server, and this node keeps that. */
  #subscriber(session: SessionId): ClientSession | undefined {
    const { server, node, clients } = this.#options
    const client = clients.find(session)
    return client?.pins.get(server.name) === node && isSubscribed(client, server.name) ? client : undefined
  }
}

export type SessionCaller = {
  readonly session: SessionId
  readonly client: ClientSession
  readonly party: Party
  readonly cancelled: Signal
}

type Reopening = {
  readonly backoff: Backoff
  /** Of the monotonic clock. */
  notBefore: number
  /** What the server said when it refused to be opened last; until it is asked again, that is what calls are told. */
  said: JsonText | undefined
  /** Null: only a call opens it again. */
  timer: Timer | null
  /** Its client knows that the one before is gone: by the outcome of a call that was there, or because it was told. */
  isTold: boolean
}

function unavailable(message: string, said?: JsonText): OperatingError {
  return new OperatingError('server-unavailable', message, { retry: 'elsewhere', said })
}
