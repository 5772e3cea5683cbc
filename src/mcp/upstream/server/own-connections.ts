/** Opens, finds and ends the connections that belong to single clients. */
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Claim } from '../../../process/pool.ts'
import { Seats } from '../../../process/seats.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Timer } from '../../../std/clock.ts'
import { jsonMember, type JsonText } from '../../../std/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { notSent } from '../connection/unanswered.ts'
import { allLists, listAskedBy, listingsTooLarge, type ListKind } from '../listings/listings.ts'
import { SessionListings, type SessionListingsOptions } from '../listings/session-listings.ts'
import type { Sending } from './connection-loop.ts'
import type { ActiveUser, Users } from './connections.ts'
import type { MainConnection } from './main-connection.ts'
import { OwnConnection, type OwnOptions } from './own-connection.ts'
import { activeAmong, callerOwner, claimOf, keepsSpare, quotaOf, spareKey, spareOwner, type Owner } from './owners.ts'
import type { ServerOptions } from './server-upstreams.ts'

export type OwnConnectionsOptions = OwnOptions &
  Pick<ServerOptions, 'pool' | 'quota' | 'version'> &
  Pick<SessionListingsOptions, 'offered' | 'allowed'> & {
    readonly keyOf: Users['keyOf']
    readonly main: Pick<MainConnection, 'isActive' | 'stepAside' | 'returnLater' | 'verify' | 'markStale'>
  }

/** The connections of one server that belong to a session or a caller, and the lists that their sessions have seen on them. */
export class OwnConnections implements Users {
  readonly #options: OwnConnectionsOptions
  readonly #seats: Seats<OwnConnection>
  readonly #lists: SessionListings
  /** Subscribed sessions that wait for room. */
  readonly #adoptions = new Map<SessionId, Timer>()
  #unwatch: (() => void)[] | null = null
  #isAddingSpare = false
  #isStopped = false

  constructor(options: OwnConnectionsOptions) {
    this.#options = options
    this.#seats = new Seats(options.pool, {
      quota: options.quota ?? quotaOf(options.latest),
      isNested: options.quota !== undefined,
      onRemoved: () => {
        if (this.#seats.size === 1) this.end(spareKey)
        options.main.returnLater()
      },
    })
    this.#lists = new SessionListings({
      ...options,
      server: options.server.name,
      find: (session) => this.#usedBy(session)?.listed,
    })
  }

  /** Those that are open or opening. */
  get open(): OwnConnection[] {
    return this.#seats.members.filter(({ isActive }) => isActive)
  }

  /** Whether any has a process or a socket, or is about to. */
  get isInUse(): boolean {
    return this.#seats.all.some(({ loop }) => loop.isActive || loop.exits.length > 0)
  }

  get hasSubscribers(): boolean {
    return this.#seats.members.some(({ hasSubscribers }) => hasSubscribers)
  }

  call(owner: Owner, call: Call, sending: Sending): Promise<Outcome> {
    if (this.#seats.get(owner.key) === undefined) for (const rival of this.#seats.rivalsOf(owner.key)) rival.evict()
    const own = this.#use(owner, call.origin?.isContinued === true, claimOf(call))
    if (own instanceof OperatingError)
      return Promise.resolve({ kind: own.code === 'overloaded' ? 'rejected' : 'not-sent', error: own })
    const perform = (): Promise<Outcome> => this.#seats.during(own, () => own.call(call, sending))
    if (call.method === 'tools/call') return perform().finally(() => this.#lists.outdate(own.loop.connection))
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

  reconfigure(): void {
    for (const { loop } of this.#seats.all) loop.reconfigure()
    const server = this.#options.latest()
    if (!keepsSpare(server) || this.#seats.size > server.isolatedMax) this.end(spareKey)
  }

  /** The filters have changed, and with them what each session may see of its connection's lists. */
  relist(): void {
    for (const own of this.#seats.members) this.#listsChanged(own, allLists)
  }

  owners(): string[] {
    return this.open.flatMap(({ wasCalled, principal, key }) => (wasCalled ? (principal?.id ?? key) : []))
  }

  keys(): string[] {
    return this.#seats.members.map(({ key }) => key)
  }

  keyOf(call: Call): string {
    return this.#options.keyOf(call)
  }

  active(): ActiveUser[] {
    const isOfPrincipals = this.#options.server.isolation === 'principal'
    const users = this.open.filter(({ owner }) => owner.kind !== 'spare')
    return activeAmong(
      users.map((own) => {
        const { key, kind, identity, idleMs: keptMs } = own.owner
        const { protocolVersion, capabilities, clientInfo } = identity
        const owner = { kind, idleMs: keptMs, identity: { protocolVersion, capabilities, clientInfo } }
        const idleMs = this.#seats.idleMsOf(own)
        const user = { key, principal: own.principal, idleMs: own.hasSubscribers ? idleMs && 0 : idleMs }
        return isOfPrincipals ? user : { ...user, owner }
      }),
    )
  }

  isBusy(key: string): boolean {
    return this.#seats.isBusy(key)
  }

  start({ key, context, owner }: ActiveUser, cancelled: Signal): Promise<OperatingError | null> {
    const { server, version, pool } = this.#options
    return pool.advanceStarts.run(async () => {
      const isKnown = (owner === undefined) === (server.isolation === 'principal')
      if (cancelled.aborted || !isKnown) return notSent(server.name, 'does not need the process').error
      if (this.#seats.rivalsOf(key).length > 0) return volumeInUse(server.name)
      const own = this.#use(owner ? { ...owner, key } : callerOwner(server, key, version), true, 'free')
      if (own instanceof OperatingError) return own
      own.actFor(context?.principal)
      const failure = await this.#seats.during(own, () => own.loop.open())
      // It leaves no backoff behind for the first call.
      if (failure !== null && !own.wasCalled && !own.hasSubscribers) this.#seats.remove(own)
      return failure
    })
  }

  end(key: string): SessionId[] {
    const own = this.#seats.get(key)
    if (own !== undefined) this.#seats.remove(own)
    return [...(own?.sessions ?? [])]
  }

  /** The filtered list of the owner's open connection. Null if there is none, or if the main connection lists the same. */
  async ownList(key: string, kind: ListKind): Promise<JsonText | null> {
    const listed = this.#seats.get(key)?.listed
    return listed === undefined ? null : this.#lists.differing(listed, kind)
  }

  /** Opens the connection that a subscribed session needs. If there is no room, `retry` is called later. */
  adopt(owner: Owner, session: SessionId, retry: () => void): void {
    if (this.#isStopped) return
    const { clock, limits, server } = this.#options
    const isKnown = this.#seats.get(owner.key) !== undefined
    const own = this.#seats.rivalsOf(owner.key).length > 0 ? volumeInUse(server.name) : this.#use(owner, true, 'any')
    this.#cancelAdoption(session)
    if (own instanceof OperatingError)
      return void this.#adoptions.set(session, clock.after(limits.isolatedRetryAfterMs, retry))
    own.join(session)
    if (!isKnown) void own.loop.open()
    else if (!own.loop.isActive) own.loop.reopenLater()
  }

  /** Another node now serves the session. Its own connection closes once its calls have ended. */
  release(session: SessionId): void {
    for (const own of this.#seats.members) if (own.sessions.delete(session)) own.shared?.release(session)
    this.#forget(session, { now: false })
  }

  notify(session: SessionId, text: string): void {
    this.#usedBy(session)?.notify(text)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const own of this.#seats.members) {
      if (own.shared === null) continue
      const used = new Set([...own.sessions].filter((session) => ended.has(session) && own.sessions.delete(session)))
      if (used.size > 0) own.shared.sessionsEnded(used)
    }
    for (const session of ended) this.#forget(session, { now: true })
  }

  closeAll(): void {
    for (const own of this.#seats.members) this.#seats.remove(own)
  }

  stop(): Promise<void> {
    this.#isStopped = true
    for (const unwatch of this.#unwatch ?? []) unwatch()
    for (const session of this.#adoptions.keys()) this.#cancelAdoption(session)
    this.#lists.stop()
    return this.#seats.stop()
  }

  /** Only beside a user's process, which shows that users come, and so that the spare never holds a lock that one needs. */
  #addSpare(): void {
    const { server, latest, version, pool } = this.#options
    if (!keepsSpare(latest()) || this.#isAddingSpare) return
    this.#isAddingSpare = true
    void pool.advanceStarts.run(async () => {
      this.#isAddingSpare = false
      if (this.#seats.get(spareKey) !== undefined || !this.open.some(({ pid }) => pid !== null)) return
      const spare = this.#use(spareOwner(server, version), false, 'free')
      if (!(spare instanceof OperatingError)) await spare.loop.open()
    })
  }

  /** A user who has written before gets a new process, since the spare may have read that user's files too early. */
  #takeSpare(owner: Owner): void {
    const { processes, server } = this.#options
    const spare = this.#seats.get(spareKey)
    if (spare?.isActive !== true || owner.home === undefined || this.#seats.get(owner.key) !== undefined) return
    if (processes?.has(server.name, owner.key) === true) return
    this.#seats.reassign(spareKey, owner.key)
    spare.owner = owner
    this.#addSpare()
  }

  #use(owner: Owner, isContinued: boolean, claim: Claim): OwnConnection | OperatingError {
    this.#takeSpare(owner)
    return this.#seats.use(owner.key, claim, () => {
      const { main } = this.#options
      this.#unwatch ??= this.#watchCallers()
      const own: OwnConnection = new OwnConnection(owner, isContinued, this.#options, {
        clearance: () => this.#seats.clearance(own, main.stepAside()),
        hasSiblings: () => main.isActive || this.open.some((other) => other !== own),
        opened: () => {
          own.sessions.forEach((session) => this.#lists.recheck(session))
          if (own.key !== spareKey) this.#addSpare()
        },
        closed: ({ wasReady }) => {
          if (own.key === spareKey || this.open.every(({ key }) => key === spareKey)) this.end(spareKey)
          const loops = this.#seats.all.map(({ loop }) => loop)
          if (!wasReady && !loops.some(({ isActive }) => isActive)) main.verify(loops.flatMap(({ exits }) => exits))
          main.returnLater()
        },
        listsChanged: (kinds) => {
          main.markStale(kinds)
          this.#listsChanged(own, kinds)
        },
      })
      return own
    })
  }

  #listsChanged(own: OwnConnection, kinds: readonly ListKind[]): void {
    this.#lists.outdate(own.loop.connection)
    for (const session of own.sessions)
      if (!this.#isStopped && !this.#options.clients.pooled.has(session)) this.#lists.changed(session, kinds)
  }

  /** A process ends with the credential that it serves, and a caller's also when another node has started one for it. */
  #watchCallers(): (() => void)[] {
    const { processes, server } = this.#options
    if (processes === undefined) return []
    return [
      processes.onRevoked((hasEnded) => {
        for (const own of this.#seats.members) if (hasEnded(own.credential)) this.#seats.remove(own, { now: true })
      }),
      processes.onMoved((name, key) => {
        const own = name === server.name ? this.#seats.get(key) : undefined
        // A process that was started in advance is the one that the user is about to move to.
        if (own !== undefined && (own.wasCalled || own.sessions.size > 0)) this.#seats.remove(own)
      }),
    ]
  }

  #usedBy(session: SessionId): OwnConnection | undefined {
    return this.#seats.get(session) ?? this.#seats.members.find(({ sessions }) => sessions.has(session))
  }

  #forget(session: SessionId, when: { readonly now: boolean }): void {
    this.#cancelAdoption(session)
    this.#lists.forget(session)
    const own = this.#seats.get(session)
    if (own !== undefined) this.#seats.remove(own, when)
  }

  #cancelAdoption(session: SessionId): void {
    this.#adoptions.get(session)?.cancel()
    this.#adoptions.delete(session)
  }
}

/** It counts as a lack of room, so the owners of a replaced version follow one by one, each after its old process has ended. */
function volumeInUse(server: string): OperatingError {
  return new OperatingError('overloaded', `the user's volume is in use by another version of server ${server}`)
}
