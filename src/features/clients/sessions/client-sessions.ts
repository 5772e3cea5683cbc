import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonMembers } from '../../../std/json/json-text.ts'
import { isSessionId } from '../../../model/ids.ts'
import type { NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { LogLevel } from '../../../model/log-level.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ErrorCode } from '../../../model/operating-error.ts'
import { sessionTextBytesMax, subscriptionUriLengthMax } from '../../../model/session-limits.ts'
import type { ClusterSessions } from '../../../mcp/gateway/shared/sessions-port.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Command } from '../../cluster-state/command.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { SessionOpening, SessionRecord, Subscription } from '../../../model/client-session.ts'
import { openingFields, openingOf, subscriptionOf } from './state/session-fields.ts'
import type { Cluster } from '../../cluster-state/cluster.ts'
import { LogTime } from '../../../state/log-time.ts'
import { SessionExpiry } from './expiry.ts'
import { SessionTouches } from './touches.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import type { SessionShares } from './session-shares.ts'
import { acceptsServerRequests } from '../../../model/server/sharing.ts'

/**
 * The replicated records of client sessions. Reads use this node's state, and changes are proposed as commands. Every
 * command is idempotent, so it is retried for a while if there is no leader or the leader changes.
 *
 * A record includes the session's _pins_: for a server, the node that holds the session's connection to it.
 */
export class ClientSessions implements ClusterSessions {
  readonly #options: ClientSessionsOptions
  readonly #touches: SessionTouches
  readonly #expiry: SessionExpiry
  readonly #requestedAt = new Map<SessionId, number>()
  readonly #openListeners: OpenListener[] = []
  readonly #listeners = new Set<(ids: readonly SessionId[]) => void>()
  /** Attempts that are waiting to be retried. */
  readonly #pauses = new Map<PromiseWithResolvers<void>, Timer>()
  /** Changes and lookups in progress; at most `attemptsMax`. */
  #attempts = 0
  #isStopped = false
  /** Sessions that are proposed but not yet committed. */
  #opening = 0
  #opened = 0
  #seeks = 0
  #distances: (() => SessionOpening['distances']) | undefined
  readonly #unwatch: () => void

  constructor(options: ClientSessionsOptions) {
    const { cluster, isLeader, clock, log } = options
    this.#options = options
    const propose: Propose = (...proposal) => cluster.propose(...proposal)
    const { state } = cluster
    const logTime = new LogTime({ state, clock })
    this.#touches = new SessionTouches({ state, logTime, propose, clock, log })
    this.#expiry = new SessionExpiry({ state, logTime, isLeader, propose, clock, log })
    this.#expiry.start()
    this.#unwatch = cluster.watch(({ sessionsEnded }) => {
      logTime.observe()
      if (sessionsEnded.length > 0) this.#ended(sessionsEnded)
    })
  }

  get count(): number {
    return this.#options.cluster.state.clientSessionCount
  }

  principalOf(id: SessionId): string | null {
    return this.#options.shares?.().holderOf(id) || null
  }

  get figures(): ClientSessionFigures {
    return { opened: this.#opened, seeks: this.#seeks, touched: this.#touches.told }
  }

  async open(opening: SessionOpening, context?: RequestContext): Promise<void> {
    const { shares, cluster } = this.#options
    if (openingOf(openingFields(opening)) === undefined) {
      const limit = `clientInfo and capabilities are limited to ${sessionTextBytesMax} bytes each`
      throw new OperatingError('bad-request', `cannot open session: invalid parameters; ${limit}`)
    }
    const holder = quotaOwnerOf(context)
    const distances = this.#distances?.()
    const result = await this.#propose({ ...opening, ...(distances && { distances }) }, holder).catch(
      (error: unknown) => {
        // Even if the session was created, no client has its id, so the client can safely open another.
        throw isCode(error, ['outcome-unknown'])
          ? new OperatingError('no-quorum', 'cannot open session: timed out waiting for a quorum', {
              ...soon,
              cause: error,
            })
          : error
      },
    )
    // If the session exists, an earlier attempt created it.
    if (result.kind === 'refused' && cluster.state.clientSession(opening.id) === undefined) throw full(result.reason)
    this.#opened += 1
    shares?.().opened(opening.id, holder)
    for (const listener of this.#openListeners) await listener(opening.id, context)
  }

  async #propose(session: SessionOpening, holder: string): Promise<CommandResult> {
    const { sessionsMax, shares } = this.#options
    const isFull = this.count + this.#opening >= sessionsMax
    shares?.().admit(session, holder)
    this.#opening += 1
    try {
      if (isFull && (await shares?.().makeRoomFor(holder)) !== true)
        throw full(`the cluster has reached its limit of ${sessionsMax} sessions`)
      return await this.#change({ kind: 'session-open', session })
    } finally {
      this.#opening -= 1
    }
  }

  /** Sets the source of this node's latencies to the other nodes, which a new session records (see distances.ts). */
  recordDistancesWith(distances: () => SessionOpening['distances']): void {
    this.#distances = distances
  }

  /** Called for sessions that open through this node. The client's `initialize` waits for the listener. */
  onOpened(listener: OpenListener): void {
    this.#openListeners.push(listener)
  }

  find(id: SessionId): SessionRecord | undefined {
    return this.#options.cluster.state.clientSession(id)
  }

  /** Like `find`, but catches up with the leader before it reports a session as unknown. */
  async seek(id: SessionId): Promise<SessionRecord | undefined> {
    const known = this.find(id)
    if (known !== undefined || !isSessionId(id)) return known
    this.#seeks += 1
    await this.catchUp()
    return this.find(id)
  }

  catchUp(withinMs = seekMs): Promise<void> {
    return this.#retry(withinMs, (timeoutMs) => this.#options.cluster.barrier(timeoutMs))
  }

  async close(id: SessionId): Promise<boolean> {
    const wasKnown = this.find(id) !== undefined
    // A missing session may have been closed by an earlier attempt.
    return (await this.#change({ kind: 'session-close', id })).kind === 'done' || wasKnown
  }

  touch(id: SessionId, cause: 'request' | 'still-open' = 'request'): void {
    if (cause === 'request' && this.find(id) !== undefined) this.#requestedAt.set(id, this.#options.clock.now())
    this.#touches.touch(id)
  }

  /** When this node last handled a request of each session. */
  get requestedAt(): ReadonlyMap<SessionId, number> {
    return this.#requestedAt
  }

  async setLevel(id: SessionId, level: LogLevel): Promise<void> {
    settle(await this.#change({ kind: 'session-level', id, level }))
  }

  async subscribe(id: SessionId, { server, uri }: Subscription): Promise<void> {
    if (subscriptionOf(server, uri) === undefined) {
      const limit = `a URI is limited to ${subscriptionUriLengthMax} characters`
      throw new OperatingError('bad-request', `cannot subscribe: invalid subscription; ${limit}`)
    }
    const isNew = this.find(id)?.subscriptions.some((each) => each.uri === uri && each.server === server) !== true
    if (isNew) this.#options.shares?.().admitText(id, uri.length)
    settle(await this.#change({ kind: 'session-subscribe', id, server, uri }))
  }

  async unsubscribe(id: SessionId, { server, uri }: Subscription): Promise<void> {
    if (subscriptionOf(server, uri) === undefined) return
    settle(await this.#change({ kind: 'session-unsubscribe', id, server, uri }))
  }

  all(): readonly SessionRecord[] {
    return this.#options.cluster.state.clientSessions()
  }

  onEnded(listener: (ids: readonly SessionId[]) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Whether the session's client accepts server-initiated requests. */
  asks(id: SessionId): boolean {
    const capabilities = this.find(id)?.capabilities
    return capabilities !== undefined && acceptsServerRequests(Object.fromEntries(jsonMembers(capabilities)))
  }

  /**
   * Commits a pin, and stops retrying once `isSuperseded` returns true. Routing calls this through `BindingStores`,
   * which applies the pin before it is committed.
   */
  proposePin(pin: { id: SessionId; server: ServerName; node: NodeId }, isSuperseded: () => boolean): Promise<void> {
    const { cluster, clock } = this.#options
    // A move replaces an existing pin. It is retried for longer, to outlast an outage. If it commits late, it carries
    // the time at which it was made, so that the old node can tell whether it has served the session since then.
    const isMove = this.find(pin.id)?.pins.has(pin.server) === true
    const since = clock.now()
    let attempts = 0
    const changeMs = cluster.patienceMs(leastChangeMs)
    return this.#retry(isMove ? moveMs : changeMs, async (timeoutMs) => {
      if ((attempts += 1) > 1 && isSuperseded()) return
      const isLate = isMove && clock.now() - since > lateMs
      await cluster.propose({ kind: 'session-pin', ...pin, ...(isLate && { since }) }, Math.min(timeoutMs, changeMs))
    })
  }

  stop(): void {
    this.#isStopped = true
    this.#unwatch()
    this.#touches.stop()
    this.#expiry.stop()
    this.#listeners.clear()
    for (const [pause, timer] of this.#pauses) {
      timer.cancel()
      pause.resolve()
    }
    this.#pauses.clear()
  }

  #ended(ids: readonly SessionId[]): void {
    this.#touches.forget(ids)
    for (const id of ids) this.#requestedAt.delete(id)
    for (const listener of this.#listeners) listener(ids)
  }

  #change(command: Command): Promise<CommandResult> {
    return this.#retry(this.#options.cluster.patienceMs(leastChangeMs), (timeoutMs) =>
      this.#options.cluster.propose(command, timeoutMs),
    )
  }

  /** Retries transient errors until the deadline. */
  async #retry<Result>(withinMs: number, attempt: (timeoutMs: number) => Promise<Result>): Promise<Result> {
    if (this.#attempts >= attemptsMax)
      throw full(`this node has reached its limit of ${attemptsMax} pending session updates and lookups`)
    const { clock } = this.#options
    const endsAt = clock.monotonic() + withinMs
    this.#attempts += 1
    try {
      for (;;) {
        try {
          return await attempt(endsAt - clock.monotonic())
        } catch (error) {
          if (this.#isStopped || !isCode(error, passing) || clock.monotonic() + againMs >= endsAt) throw error
        }
        await this.#pause()
      }
    } finally {
      this.#attempts -= 1
    }
  }

  #pause(): Promise<void> {
    const pause = Promise.withResolvers<void>()
    const timer = this.#options.clock.after(againMs, () => {
      this.#pauses.delete(pause)
      pause.resolve()
    })
    this.#pauses.set(pause, timer)
    return pause.promise
  }
}

export type ClientSessionsOptions = {
  readonly cluster: Cluster
  readonly isLeader: () => boolean
  /** The limit for the whole cluster. */
  readonly sessionsMax: number
  /** A function, because the shares need the peers, which start later. Without it, no principal's share is limited. */
  readonly shares?: () => SessionShares
  readonly clock: Clock
  readonly log: Log
}

/** Counts since the start of the process. */
export type ClientSessionFigures = {
  /** Opened by this node. */
  readonly opened: number
  /** Lookups of a session unknown to this node, made after catching up with the leader. */
  readonly seeks: number
  /** How many session uses this node has reported to the cluster. */
  readonly touched: number
}

type OpenListener = (id: SessionId, context: RequestContext | undefined) => Promise<void>
type Propose = (command: Command, timeoutMs: number) => Promise<CommandResult>

const leastChangeMs = 5000
const moveMs = 600_000
/** A move carries its own time only after this delay. Before that it takes the log's time, because clocks differ. */
const lateMs = 1000
/** Shorter than the wait for a change, because clients that reconnect from a failed node wait for this lookup. */
const seekMs = 2500
const againMs = 100
const attemptsMax = 4096
const soon = { retry: 'after', retryAfterMs: 1000 } as const
/** Errors that a new leader resolves. */
const passing: readonly ErrorCode[] = ['no-leader', 'outcome-unknown']

function isCode(error: unknown, codes: readonly ErrorCode[]): error is OperatingError {
  return error instanceof OperatingError && codes.includes(error.code)
}

function settle(result: CommandResult): void {
  if (result.kind === 'not-found') throw new OperatingError('not-found', 'the session has ended')
  if (result.kind === 'refused') throw new OperatingError('overloaded', result.reason)
}

function full(reason: string): OperatingError {
  return new OperatingError('overloaded', reason, { retry: 'after', retryAfterMs: 10_000 })
}
