/** Opens, finds and ends the connections that belong to single clients. */
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import { jsonMember, type JsonText } from '../../../std/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { listAskedBy, listingsTooLarge, type ListKind } from '../listings/listings.ts'
import { SessionListings, type SessionListingsOptions } from '../listings/session-listings.ts'
import type { Sending } from './connection-loop.ts'
import { ConnectionPool, type PoolOptions } from './connection-pool.ts'
import type { MainConnection } from './main-connection.ts'
import { OwnConnection, type OwnOptions } from './own-connection.ts'
import type { Owner } from './owners.ts'

export type OwnConnectionsOptions = OwnOptions &
  Pick<PoolOptions, 'hasRoom'> &
  Pick<SessionListingsOptions, 'offered' | 'allowed'> & {
    readonly main: Pick<MainConnection, 'isActive' | 'stepAside' | 'returnLater' | 'verify' | 'markStale'>
  }

/** The connections of one server that belong to a session or a caller, and the lists that their sessions have seen on them. */
export class OwnConnections {
  readonly #options: OwnConnectionsOptions
  readonly #pool: ConnectionPool<OwnConnection>
  readonly #lists: SessionListings
  /** Subscribed sessions that wait for room. */
  readonly #adoptions = new Map<SessionId, Timer>()
  #unwatch: (() => void)[] | null = null
  #isStopped = false

  constructor(options: OwnConnectionsOptions) {
    this.#options = options
    this.#pool = new ConnectionPool({ ...options, onRemoved: () => options.main.returnLater() })
    this.#lists = new SessionListings({
      ...options,
      server: options.server.name,
      find: (session) => this.#usedBy(session)?.listed,
    })
  }

  /** Those that are open or opening. */
  get active(): OwnConnection[] {
    return this.#pool.members.filter(({ loop }) => loop.isActive)
  }

  /** Whether any has a process or a socket, or is about to. */
  get isInUse(): boolean {
    return this.#pool.all.some(({ loop }) => loop.isActive || loop.exits.length > 0)
  }

  get hasSubscribers(): boolean {
    return this.#pool.members.some(({ hasSubscribers }) => hasSubscribers)
  }

  call(owner: Owner, call: Call, sending: Sending): Promise<Outcome> {
    const own = this.#use(owner, call.origin?.isContinued === true)
    if (own instanceof OperatingError)
      return Promise.resolve({ kind: own.code === 'overloaded' ? 'rejected' : 'not-sent', error: own })
    const perform = (): Promise<Outcome> => this.#pool.during(own, () => own.call(call, sending))
    const list = listAskedBy(call.method)
    if (list === undefined) return perform()
    const { limits, server } = this.#options
    const bounded = async (): Promise<Outcome> => {
      const outcome = await perform()
      const isTooLarge = outcome.kind === 'result' && outcome.result.length > limits.offerBytesMax
      return isTooLarge ? { kind: 'rejected', error: listingsTooLarge(server.name, limits) } : outcome
    }
    // A client with a cursor has already fetched the first page.
    if (call.origin === null || jsonMember(call.params, 'cursor') !== undefined) return bounded()
    return this.#lists.during({ session: call.origin.session, cancelled: sending.cancelled }, list, bounded)
  }

  /** The filtered list of the owner's open connection. Null if there is none, or if the main connection lists the same. */
  async ownList(key: string, kind: ListKind): Promise<JsonText | null> {
    const listed = this.#pool.get(key)?.listed
    return listed === undefined ? null : this.#lists.differing(listed, kind)
  }

  /** Opens the connection that a subscribed session needs. If there is no room, `retry` is called later. */
  adopt(owner: Owner, session: SessionId, retry: () => void): void {
    if (this.#isStopped) return
    const { clock, limits } = this.#options
    const isKnown = this.#pool.get(owner.key) !== undefined
    const own = this.#use(owner, true)
    this.#cancelAdoption(session)
    if (own instanceof OperatingError)
      return void this.#adoptions.set(session, clock.after(limits.isolatedRetryAfterMs, retry))
    own.join(session)
    if (!isKnown) void own.loop.open()
    else if (!own.loop.isActive) own.loop.reopenLater()
  }

  /** Another node now serves the session. Its own connection closes once its calls have ended. */
  release(session: SessionId): void {
    for (const own of this.#pool.members) if (own.sessions.delete(session)) own.shared?.release(session)
    this.#forget(session, { now: false })
  }

  notify(session: SessionId, text: string): void {
    this.#usedBy(session)?.notify(text)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const own of this.#pool.members) {
      if (own.shared === null) continue
      const used = new Set([...own.sessions].filter((session) => ended.has(session) && own.sessions.delete(session)))
      if (used.size > 0) own.shared.sessionsEnded(used)
    }
    for (const session of ended) this.#forget(session, { now: true })
  }

  closeAll(): void {
    for (const own of this.#pool.members) this.#pool.remove(own)
  }

  stop(): Promise<void> {
    this.#isStopped = true
    for (const unwatch of this.#unwatch ?? []) unwatch()
    for (const session of this.#adoptions.keys()) this.#cancelAdoption(session)
    this.#lists.stop()
    return this.#pool.stop()
  }

  #use(owner: Owner, isContinued: boolean): OwnConnection | OperatingError {
    return this.#pool.use(owner.key, () => {
      const { main, clients } = this.#options
      this.#unwatch ??= this.#watchCallers()
      const own: OwnConnection = new OwnConnection(owner, isContinued, this.#options, {
        clearance: () => [...main.stepAside(), ...this.#pool.clearance()],
        hasSiblings: () => main.isActive || this.active.some((other) => other !== own),
        opened: () => own.sessions.forEach((session) => this.#lists.recheck(session)),
        closed: ({ wasReady }) => {
          const loops = this.#pool.all.map(({ loop }) => loop)
          if (!wasReady && !loops.some(({ isActive }) => isActive)) main.verify(loops.flatMap(({ exits }) => exits))
          main.returnLater()
        },
        listsChanged: (kinds) => {
          main.markStale(kinds)
          for (const session of own.sessions)
            if (!this.#isStopped && !clients.pooled.has(session)) this.#lists.changed(session, kinds)
        },
      })
      return own
    })
  }

  /** A process ends with the credential that it serves, and a caller's also when another node has started one for it. */
  #watchCallers(): (() => void)[] {
    const { processes, server } = this.#options
    if (processes === undefined) return []
    return [
      processes.onRevoked((hasEnded) => {
        for (const own of this.#pool.members) if (hasEnded(own.credential)) this.#pool.remove(own, { now: true })
      }),
      processes.onMoved((name, key) => {
        const own = name === server.name ? this.#pool.get(key) : undefined
        if (own !== undefined) this.#pool.remove(own)
      }),
    ]
  }

  #usedBy(session: SessionId): OwnConnection | undefined {
    return this.#pool.get(session) ?? this.#pool.members.find(({ sessions }) => sessions.has(session))
  }

  #forget(session: SessionId, when: { readonly now: boolean }): void {
    this.#cancelAdoption(session)
    this.#lists.forget(session)
    const own = this.#pool.get(session)
    if (own !== undefined) this.#pool.remove(own, when)
  }

  #cancelAdoption(session: SessionId): void {
    this.#adoptions.get(session)?.cancel()
    this.#adoptions.delete(session)
  }
}
