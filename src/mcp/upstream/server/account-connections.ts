import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Pool } from '../../../process/pool.ts'
import type { Member, Seats, Stake } from '../../../process/seats.ts'
import { deferred } from '../../../std/deferred.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call } from '../../calls/call.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { notSent } from '../connection/unanswered.ts'
import type { Mask } from '../mask.ts'
import type { Account, Accounts, AccountUser } from './accounts.ts'
import type { ActiveUser, Cause, Users } from './connections.ts'
import { connectEndpoints, type EndpointSet } from './endpoint-set.ts'
import { activeAmong, callerKeyOf, hasOneProcessPerUser } from './owners.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'

/** One account's copy of the server on this node. */
export class AccountConnections implements Member {
  /** The sessions that have called it. */
  readonly sessions = new Set<SessionId>()
  readonly account: Account
  readonly upstream: ServerUpstreams | EndpointSet
  readonly mask: Mask
  /** Resolves when it is ready, has failed or is stopped. */
  readonly opened = deferred<void>()
  /** That of the latest call. */
  user: AccountUser = {}
  /** Its listings, after the server's filters. Null until it has been ready. */
  offer: Offer | null = null
  /** Why it never became ready. */
  failure: string | null = null
  cause: Cause | null = null
  readonly #latest: ServerOptions['latest']
  /** Null before its first call. */
  #isWritten: boolean | null = null
  #isStopped = false

  constructor(account: Account, options: ServerOptions) {
    this.account = account
    this.mask = options.mask
    this.upstream = connectEndpoints(options)
    this.#latest = options.latest
  }

  /** Its sessions' connections have seats of their own, and the first takes its place. */
  get weight(): number {
    return this.upstream.perSessionCount === 0 ? 1 : 0
  }

  get isActive(): boolean {
    return this.upstream instanceof ServerUpstreams ? this.upstream.main.isActive : !this.#isStopped
  }

  get pid(): number | null {
    return this.upstream instanceof ServerUpstreams ? this.upstream.main.pid : null
  }

  get stake(): Stake {
    if (this.upstream.holdsState) return 'subscriptions'
    return this.#isWritten === false ? 'start' : 'state'
  }

  get wasCalled(): boolean {
    return this.#isWritten !== null
  }

  /** The processes of its single clients. */
  get users(): Users | undefined {
    return this.upstream instanceof ServerUpstreams ? this.upstream.users : undefined
  }

  note(call: Call): void {
    const { upstream } = this
    this.user = { context: call.context, forwardedHeaders: call.forwardedHeaders }
    if (call.origin !== null) this.sessions.add(call.origin.session)
    this.#isWritten ||= dependsOnState(call) && (!(upstream instanceof ServerUpstreams) || upstream.mayWrite(call))
  }

  keptMs(unusedMs: number): number {
    const { link, timeoutMaxMs } = this.#latest()
    // A task may still be running until `timeoutMaxMs` after its call.
    const idleMs = Math.max(link.kind === 'stdio' ? processIdleMs : httpIdleMs, timeoutMaxMs)
    return this.upstream.holdsState ? idleMs : idleMs - unusedMs
  }

  openAfter(exits: readonly Promise<void>[]): void {
    void Promise.all(exits).then(() => this.#isStopped || this.upstream.open())
  }

  stop(): Promise<void> {
    this.#isStopped = true
    this.opened.resolve()
    return this.upstream.stop()
  }
}

export type AccountUsersOptions = {
  readonly server: ConfiguredServer
  readonly pool: Pool
  readonly accounts: Accounts
  readonly seats: Seats<AccountConnections>
  /** Opens the account's copy in free room. */
  readonly open: (account: Account) => AccountConnections | OperatingError
}

/** The processes of all accounts, and of their single clients. */
export class AccountUsers implements Users {
  readonly #options: AccountUsersOptions

  constructor(options: AccountUsersOptions) {
    this.#options = options
  }

  keys(): string[] {
    return this.#options.seats.members.flatMap(({ account, users }) => [account.id, ...(users?.keys() ?? [])])
  }

  keyOf(call: Call): string {
    const id = callerKeyOf(call.context)
    const upstream = this.#options.seats.get(id)?.upstream
    if (!(upstream instanceof ServerUpstreams)) return id
    const key = upstream.users.keyOf(call)
    // A session whose process has moved must not follow the account's other clients back.
    return upstream.isOfOwnSession(call) || upstream.users.keys().includes(key) ? key : id
  }

  active(): ActiveUser[] {
    const { seats } = this.#options
    const connected = seats.members.filter(({ offer, account }) => offer !== null || seats.isBusy(account.id))
    const ofClients = connected.flatMap(({ users }) => users?.active() ?? [])
    const others = connected.filter(({ account }) => !ofClients.some(({ key }) => key === account.id))
    const known = others.map((own) => ({
      key: own.account.id,
      principal: own.account.principal,
      idleMs: seats.idleMsOf(own),
    }))
    return [...activeAmong(known), ...ofClients]
  }

  isBusy(key: string): boolean {
    const { seats } = this.#options
    return seats.isBusy(key) || seats.members.some(({ users }) => users?.isBusy(key))
  }

  async start(user: ActiveUser, cancelled: Signal): Promise<OperatingError | null> {
    const { pool, server } = this.#options
    const own = await pool.advanceStarts.run(() => this.#open(user, cancelled))
    if (own instanceof OperatingError) return own
    const hasOwn = user.owner !== undefined || server.isolation === 'principal'
    return hasOwn && own.users !== undefined ? own.users.start(user, cancelled) : null
  }

  /** An account whose sessions may still need it stays until the instance stops. */
  end(key: string): readonly SessionId[] {
    const { seats, server } = this.#options
    if (!hasOneProcessPerUser(server)) return seats.members.flatMap(({ users }) => users?.end(key) ?? [])
    const own = seats.get(key)
    if (own !== undefined) seats.remove(own)
    return [...(own?.sessions ?? [])]
  }

  async #open({ context }: ActiveUser, cancelled: Signal): Promise<AccountConnections | OperatingError> {
    const { accounts, server, seats, open } = this.#options
    const account = accounts.find(server, { context })
    if (account instanceof OperatingError) return account
    // An exchanged token comes only with a call.
    if (cancelled.aborted || account.admit) return notSent(server.name, 'starts only with a call').error
    const own = open(account)
    if (own instanceof OperatingError) return own
    if (!own.wasCalled) own.user = { context }
    await seats.during(own, () => own.opened.promise)
    if (own.offer !== null) return own
    const code = own.failure === null || own.cause === 'conflict' ? 'server-unavailable' : 'server-failed'
    return new OperatingError(code, `server ${server.name} did not start for the account`)
  }
}

const httpIdleMs = 1_800_000
/** Its end costs the caller the process's state, and a call. */
const processIdleMs = 86_400_000
