/**
 * A server that every caller reaches with credentials of its own. The node has no connection in its own name, so the server is ready
 * at once, with a placeholder for its listings. Each account gets a complete `ServerUpstreams` from the pool. It opens with the
 * account's first call, and closes when it is idle, when its credentials change, or when the pool needs the room. No call ever
 * uses another account's.
 *
 * The status therefore rests on indirect evidence. The server fails if its program is missing from the node. It is unhealthy while
 * the latest starts of several principals have failed and nobody is connected. One principal's failure may be its own wrong key.
 * It fails if `AccountFailures` blames it. Only a call can clear it, so the next `open` admits calls again and keeps the reason.
 */
import { callerKeys, credentialIn } from '../../../model/caller.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isSessionOf } from '../../../model/session-owner.ts'
import type { Claim, Quota } from '../../../process/pool.ts'
import { Seats } from '../../../process/seats.ts'
import type { Timer } from '../../../std/clock.ts'
import { toJsonText } from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { connectTool, placeholderOffer } from '../../routing/personal-servers.ts'
import { ownListMethod, refreshListMethod } from '../listings/listings.ts'
import type { Mask } from '../mask.ts'
import { AccountConnections, AccountUsers } from './account-connections.ts'
import { AccountFailures } from './account-failures.ts'
import type { Account, Accounts, ConnectionCredentials } from './accounts.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionOptions } from './connection-options.ts'
import type { Connections, ConnectionStatus } from './connections.ts'
import { claimOf, quotaOf } from './owners.ts'
import type { ServerOptions } from './server-upstreams.ts'

export type PersonalOptions = Omit<ServerOptions, keyof ConnectionOptions> & {
  /** As it was started. Each account fills its own values in. */
  readonly server: ConfiguredServer
  readonly accounts: Accounts
  readonly connect: (credentials: ConnectionCredentials) => ConnectionOptions
}

export class PersonalConnections implements Connections {
  readonly users: AccountUsers
  readonly #options: PersonalOptions
  readonly #instance: string
  readonly #quota: Quota
  readonly #seats: Seats<AccountConnections>
  /** Principals whose start has failed since the last one that succeeded. */
  readonly #unconnected = new Set<string>()
  readonly #failures: AccountFailures
  /** `proven`: an account has started here. `blamed`: the replica has failed on its accounts' evidence, and none has started since. */
  #standing: 'untried' | 'proven' | 'blamed' = 'untried'
  #offer: Offer | null = null
  #forgetting: Timer | null = null
  /** The reason that was last reported with `ready`. Null while the server is not ready. */
  #reason: string | null = null
  #unsubscribe: (() => void) | null = null

  constructor(options: PersonalOptions) {
    this.#options = options
    this.#instance = options.random.uuid()
    this.#quota = quotaOf(options.latest)
    this.#seats = new Seats(options.pool, { quota: this.#quota })
    this.users = new AccountUsers({ ...options, seats: this.#seats, open: (account) => this.#use(account, 'free') })
    this.#failures = new AccountFailures(options)
  }

  get listProblems(): readonly string[] {
    return this.#unconnected.size > 0 && !this.#isAnyConnected ? [`${noAccount}; ${whereToLook}`] : []
  }

  get perSessionCount(): number {
    return this.#seats.members.reduce((sum, { upstream }) => sum + Math.max(1, upstream.perSessionCount), 0)
  }

  masksOf(principal: string | null): Mask[] {
    return this.#seats.all.flatMap(({ account, mask }) => ((account.principal?.id ?? null) === principal ? [mask] : []))
  }

  allowed(offer: Offer): Offer {
    return offer
  }

  owners(): string[] {
    const used = this.#seats.members.filter(({ wasCalled, offer }) => wasCalled && offer !== null)
    return used.map(({ account }) => account.principal?.id ?? account.id)
  }

  reconfigure(): void {
    for (const { upstream } of this.#seats.all) upstream.reconfigure()
  }

  /** Nobody's account may be used for a check. */
  checkHealth(): Promise<string | null> {
    return Promise.resolve(this.#missingProgram())
  }

  open(): void {
    this.#unsubscribe ??= this.#options.accounts.onChanged((changed) => this.#onAccountsChanged(changed))
    const verdict = this.#standing === 'blamed' ? this.#failures.verdict() : null
    if (verdict === null) this.#forgetFailures()
    const missing = this.#missingProgram()
    this.#report(missing === null ? 'ready' : 'failed', missing ?? verdict ?? '')
  }

  closeIfUnused(): boolean {
    for (const own of this.#seats.members)
      if (!this.#seats.isBusy(own.account.id) && !own.upstream.holdsState) this.#seats.remove(own)
    if (this.#seats.members.length > 0) return false
    this.#reason = null
    return true
  }

  stop(): Promise<void> {
    this.#reason = null
    this.#forgetFailures()
    this.#unsubscribe?.()
    return this.#seats.stop()
  }

  answerClosed({ method }: Call): Promise<Outcome> | null {
    return method === refreshListMethod || method === ownListMethod ? Promise.resolve(emptyResult) : null
  }

  async call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { accounts, server } = this.#options
    // The refresh of a list names no principal, and each connection follows its own.
    if (call.method === refreshListMethod) return emptyResult
    if (call.method === ownListMethod)
      return (
        this.#seats.get(callerKeys.account(call.context) ?? '')?.upstream.call(call, listener, cancelled) ?? emptyResult
      )
    // A ping follows a change of credentials at once. The old connection would publish the old account's listings.
    if (isListingPing(call)) await accounts.catchUp()
    // The credential may have been set through another node a moment ago.
    let account = accounts.find(server, call)
    if (account instanceof OperatingError) account = await accounts.catchUp().then(() => accounts.find(server, call))
    if (!(account instanceof OperatingError) && account.admit) account = (await account.admit(call)) ?? account
    const own = account instanceof OperatingError ? account : this.#use(account, claimOf(call))
    if (own instanceof OperatingError) return { kind: 'rejected', error: own }
    own.note(call)
    const outcome = await this.#seats.during(own, () => this.#callOn(own, call, listener, cancelled))
    if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return outcome
    // The issuer may have ended the login during the call.
    const now = accounts.find(server, call)
    // A refusal that concerns one account must not count against the replica's breaker.
    return { kind: 'rejected', error: now instanceof OperatingError ? now : outcome.error }
  }

  adopt(session: SessionId): void {
    for (const { account, upstream } of this.#seats.members) if (isOwnSession(account, session)) upstream.adopt(session)
  }

  release(session: SessionId): void {
    for (const { upstream } of this.#seats.all) upstream.release(session)
  }

  /** Only the connection that the session has used passes it on. */
  notify(...notification: Parameters<Connections['notify']>): void {
    for (const { upstream } of this.#seats.all) upstream.notify(...notification)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const { upstream, sessions } of this.#seats.all) {
      for (const session of sessions) if (ended.has(session)) sessions.delete(session)
      upstream.sessionsEnded(ended)
    }
  }

  async #callOn(own: AccountConnections, call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { server, latest, clock, accounts } = this.#options
    let sent = call
    if (own.offer === null) {
      const timeoutMs = timeOf(call, latest())
      const endsAt = clock.monotonic() + timeoutMs
      await within(own.opened.promise, { clock, ms: timeoutMs, cancelled })
      if (cancelled.aborted) return { kind: 'cancelled' }
      if (call.timeoutMs !== null) sent = { ...call, timeoutMs: Math.max(1, Math.floor(endsAt - clock.monotonic())) }
    }
    if (own.offer === null) {
      const reason = own.failure ?? `server ${server.name} did not start in time`
      const message = `cannot connect as ${own.account.principal?.id ?? 'this caller'}: ${reason}`
      const details = { isOfAccount: true }
      return {
        kind: 'rejected',
        error: new OperatingError('server-unavailable', message, { retry: 'elsewhere', details }),
      }
    }
    const isConnect = toolNameOf(call) === connectTool && !own.offer.tools.includes(JSON.stringify(connectTool))
    if (!isConnect && !isListingPing(call)) return own.upstream.call(sent, listener, cancelled)
    await this.#publish(own)
    const text = `The account is connected to ${server.name}. List the tools again to see its tools.`
    if (isConnect) return { kind: 'result', result: toJsonText({ content: [{ type: 'text', text }] }) }
    return { kind: 'result', result: toJsonText(accounts.publish ? { instance: this.#instance } : own.offer) }
  }

  #use(account: Account, claim: Claim): AccountConnections | OperatingError {
    const known = this.#seats.get(account.id)
    // A new connection need not wait for the backoff of a failed one.
    if (known && (known.account.version !== account.version || known.upstream.status.status === 'failed'))
      this.#seats.remove(known)
    try {
      const own = this.#seats.use(account.id, claim, () => this.#connect(account))
      if (own !== known && !(own instanceof OperatingError)) own.openAfter(this.#seats.clearance(own))
      return own
    } catch (error) {
      if (error instanceof OperatingError) return error
      throw error
    }
  }

  #connect(account: Account): AccountConnections {
    const { connect, clients, log } = this.#options
    const own: AccountConnections = new AccountConnections(account, {
      ...this.#options,
      ...connect(account.open()),
      log: log.child({ principal: account.principal?.id }),
      clients: clients.restrictedTo((session) => isOwnSession(account, session)),
      // A caller who changes its credentials knows that it gets a new process.
      owner: `${account.id}+${account.version}`,
      reconnects: true,
      quota: this.#quota,
      // One account's failure says nothing about the replica.
      onEndpoint: () => undefined,
      onStatus: (status) => this.#onStatus(own, status),
    })
    return own
  }

  #onStatus(own: AccountConnections, { status, reason, cause = null, offer }: ConnectionStatus): void {
    if (status === 'starting') return
    if (status === 'ready' && offer !== null && offer !== own.offer) {
      own.offer = offer
      void this.#publish(own)
    } else if (own.offer === null) {
      Object.assign(own, { failure: reason, cause })
      this.#seats.remove(own)
    }
    if (status === 'ready') this.#noteStart()
    // A start in advance may have failed because of the account's old process.
    else if (own.wasCalled) this.#noteFailure(own, reason)
    this.#judge()
    own.opened.resolve()
  }

  #noteStart(): void {
    const wasProven = this.#standing === 'proven'
    this.#forgetFailures()
    this.#standing = 'proven'
    if (!wasProven) this.#report('ready', '')
  }

  /** A process that has exited counts once its restart has failed too, which the next call finds out. */
  #noteFailure({ account, user, offer }: AccountConnections, reason: string): void {
    if (offer !== null) return
    if (this.#unconnected.size < principalsToFail) this.#unconnected.add(account.principal?.id ?? '')
    this.#forgetting?.cancel()
    // An unhealthy replica gets few calls, so no start may come to clear it.
    this.#forgetting = this.#options.clock.after(failureMemoryMs, () => {
      this.#forgetFailures()
      this.#judge()
    })
    this.#failures.add({ account, user, reason, at: this.#options.clock.monotonic() })
    const verdict = this.#isAnyConnected || this.#missingProgram() !== null ? null : this.#failures.verdict()
    if (verdict === null) return
    this.#standing = 'blamed'
    this.#report('failed', verdict)
  }

  #forgetFailures(): void {
    this.#forgetting?.cancel()
    this.#unconnected.clear()
    this.#failures.clear()
    if (this.#standing === 'blamed') this.#standing = 'untried'
  }

  /** The reason quotes no account's words, because every reader of the status sees it. */
  #judge(): void {
    if (this.#reason === null) return
    const isInDoubt = this.#unconnected.size > 0 && !this.#isAnyConnected
    const missing = isInDoubt ? this.#missingProgram() : null
    if (missing !== null) return this.#report('failed', missing)
    if (this.#standing === 'blamed') return
    const isUnhealthy = isInDoubt && this.#unconnected.size >= principalsToFail
    const reason = isUnhealthy ? `${noAccount}, for several principals; ${whereToLook}` : ''
    if (reason !== this.#reason) this.#report('ready', reason)
  }

  get #isAnyConnected(): boolean {
    return this.#seats.members.some(({ upstream }) => upstream.status.status === 'ready')
  }

  #missingProgram(): string | null {
    const { name, link } = this.#options.server
    const failure =
      link.kind === 'stdio' && !this.#options.server.packageId ? this.#options.programs.foreseeFailure(link) : null
    return failure && `server ${name} ${failure}`
  }

  #report(status: 'ready' | 'failed', reason: string): void {
    const { server, onStatus } = this.#options
    this.#reason = status === 'ready' ? reason : null
    // Whether the server keeps state for a session is known only to each connection, so sessions stay on their node.
    const isolation = server.isolation === 'shared' ? 'shared' : 'session'
    const offer = status === 'ready' ? (this.#offer ??= placeholderOffer(server.name, this.#instance)) : this.#offer
    const isUnverified = status === 'ready' ? this.#standing !== 'proven' : this.#standing === 'blamed'
    onStatus({ status, reason, offer, isolation, isUnverified })
  }

  #onAccountsChanged(changed?: ReadonlySet<string>): void {
    const { accounts, server } = this.#options
    for (const own of this.#seats.members) {
      if (changed?.has(credentialIn(own.account.id)) === false) continue
      const account = accounts.find(server, own.user)
      if (account instanceof OperatingError || account.version !== own.account.version) this.#seats.remove(own)
    }
    // New credentials need not wait for the restart.
    if (this.#standing === 'blamed' && this.#failures.verdict() === null) this.open()
  }

  async #publish(own: AccountConnections): Promise<void> {
    const { accounts, server } = this.#options
    const { account, offer } = own
    if (offer !== null && this.#seats.get(account.id) === own)
      await accounts.publish?.(account, { server: server.name, instance: this.#instance, offer })
  }
}

/** A connection that depends on forwarded headers takes over no session, because a session's record does not have them. */
function isOwnSession({ id, principal }: Account, session: SessionId): boolean {
  return principal !== null && !id.includes('+') && isSessionOf(session, principal)
}

/** A node sends this ping to get the caller's listings. */
function isListingPing({ method, origin }: Call): boolean {
  return method === 'ping' && origin === null
}

const emptyResult: Outcome = { kind: 'result', result: toJsonText({}) }

const noAccount = 'no account is connected, and the latest attempt to connect one failed'
const whereToLook = 'for the cause, run "quorate call list"'
const principalsToFail = 2
const failureMemoryMs = 300_000
