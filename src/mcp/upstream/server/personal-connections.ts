/**
 * A personal server: one that every caller reaches with credentials of its own. The node has no connection in its own
 * name, so the server is ready at once, with a placeholder for its listings. A call finds its account here, and
 * then goes to the user's process like any other. No call ever uses another account's process.
 *
 * The node cannot test such a server itself, so it infers the status:
 * - The server has failed if its program is missing from the node.
 * - It is unhealthy while the latest starts of several principals have failed and nobody is connected. One principal's
 *   failure may only mean a wrong key.
 * - It has failed if `AccountFailures` blames it. Only a call can show that it works again, so the next `open` admits
 *   calls and keeps the reason.
 */
import { credentialIn } from '../../../model/identity/caller.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { OperatingError, operatingErrorOf } from '../../../model/operating-error.ts'
import { isSessionOf } from '../../../model/identity/session-owner.ts'
import { withErrorStatus } from '../../../model/requested-wait.ts'
import { detailsFor } from '../../../model/failure-reason.ts'
import type { Quota } from '../../../process/pool.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import { within } from '../../../std/within.ts'
import { isListingPing, type Call, type CallListener, type Outcome } from '../../calls/call.ts'
import { emptyResult } from '../../protocol/results.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { connectTool, placeholderOffer } from '../../routing/personal-servers.ts'
import { notSent } from '../connection/unanswered.ts'
import { ownListMethod, refreshListMethod } from '../listings/listings.ts'
import { AccountFailures } from './account-failures.ts'
import type { Account, Accounts, ConnectionCredentials } from './accounts.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionOptions } from './connection-options.ts'
import type { ActiveUser, Connections, ConnectionStatus, Users } from './connections.ts'
import { FailedStarts, whereToLook } from './failed-starts.ts'
import { callerKeyOf, claimOf, quotaOf } from './owners.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'
import { ConnectedAccount, type Purpose } from './connected-account.ts'
import { AccountListings } from './account-listings.ts'
import { isEventStream, openStream } from '../../calls/event-streams.ts'

export type PersonalOptions = Omit<ServerOptions, keyof ConnectionOptions> & {
  /** As it was started. Each account fills its own values in. */
  readonly server: ConfiguredServer
  readonly accounts: Accounts
  readonly connect: (credentials: ConnectionCredentials) => ConnectionOptions
}

export class PersonalConnections implements Connections {
  readonly users: Users
  readonly #options: PersonalOptions
  readonly #instance: string
  readonly #quota: Quota
  /** Until they have stopped. */
  readonly #all = new Set<ConnectedAccount>()
  /** The latest of each account, by its id. A trial is not in it. */
  readonly #byId = new Map<string, ConnectedAccount>()
  readonly #failedStarts: FailedStarts
  readonly #failures: AccountFailures
  /**
   * `proven`: an account has started here. `blamed`: `AccountFailures` has blamed the replica, and no account has
   * started since.
   */
  #evidence: 'untried' | 'proven' | 'blamed' = 'untried'
  #offer: Offer | null = null
  /** The reason that was last reported with `ready`. Null while the server is not ready. */
  #reason: string | null = null
  #unsubscribe: (() => void) | null = null
  #isStopped = false

  constructor(options: PersonalOptions) {
    this.#options = options
    this.#instance = options.random.uuid()
    this.#quota = quotaOf(options.latest)
    const keyOf: Users['keyOf'] = (call) => this.#keyOf(call)
    const users = options.table.usersWith({ keyOf, start: (...request) => this.#start(...request) })
    this.users = {
      ...users,
      tryAccount: (user) => this.#tryAccount(user),
    }
    this.#failures = new AccountFailures(options)
    this.#failedStarts = new FailedStarts(options.clock, () => {
      this.#forgetFailures()
      this.#evaluate()
    })
  }

  get listProblems(): readonly string[] {
    return this.#isInDoubt ? [`${noAccount}; ${whereToLook}`] : []
  }

  allowed(offer: Offer): Offer {
    return offer
  }

  /** Nobody's account may be used for a check. */
  checkHealth(): Promise<string | null> {
    return Promise.resolve(this.#missingProgram())
  }

  open(): void {
    this.#unsubscribe ??= this.#options.accounts.onChanged((changed) => this.#onAccountsChanged(changed))
    const verdict = this.#evidence === 'blamed' ? this.#failures.verdict() : null
    if (verdict === null) this.#forgetFailures()
    const missing = this.#missingProgram()
    this.#report(missing === null ? 'ready' : 'failed', missing ?? verdict ?? '')
  }

  closeIfUnused(): boolean {
    for (const own of this.#open) if (own.callers === 0 && !own.upstream.holdsState) void own.remove()
    if (this.#open.length > 0) return false
    this.#reason = null
    return true
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#reason = null
    this.#forgetFailures()
    this.#unsubscribe?.()
    await Promise.all([...this.#all].map((own) => own.remove({ now: true })))
  }

  answerClosed({ method }: Call): Promise<Outcome> | null {
    return method === refreshListMethod || method === ownListMethod ? Promise.resolve(emptyResult) : null
  }

  async call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { accounts, server } = this.#options
    // The refresh of a list names no principal, and each connection follows its own.
    if (call.method === refreshListMethod) return emptyResult
    if (call.method === ownListMethod)
      return this.#find(callerKeyOf(call.context))?.upstream.call(call, listener, cancelled) ?? emptyResult
    // This ping may come right after a change of credentials. Catch up first, or the old connection would publish the
    // old account's listings.
    if (isListingPing(call)) await this.#catchUpFor(call)
    // The credential may have been set through another node a moment ago.
    let account = accounts.find(server, call)
    if (account instanceof OperatingError) account = await accounts.catchUp().then(() => accounts.find(server, call))
    if (!(account instanceof OperatingError) && account.admit) account = (await account.admit(call)) ?? account
    const own = account instanceof OperatingError ? account : this.#use(account, { claim: claimOf(call) })
    if (own instanceof OperatingError) return { kind: 'rejected', error: own }
    own.caller = { context: call.context, forwardedHeaders: call.forwardedHeaders }
    own.wasCalled = true
    const outcome = await (isEventStream(call)
      ? openStream(own, listener, (watching) => this.#callOn(own, call, watching, cancelled))
      : own.during(() => this.#callOn(own, call, listener, cancelled)))
    if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return outcome
    // The issuer may have ended the login during the call.
    const now = accounts.find(server, call)
    // A refusal that concerns one account must not count against the replica's breaker.
    return { kind: 'rejected', error: now instanceof OperatingError ? now : outcome.error }
  }

  adopt(session: SessionId): void {
    for (const { account, upstream } of this.#open) if (isOwnSession(account, session)) upstream.adopt(session)
  }

  /** The user's process counts as busy meanwhile, or an update could end it just before the call needs it. */
  #catchUpFor(call: Call): Promise<unknown> {
    const { accounts, table } = this.#options
    const host = this.#find(callerKeyOf(call.context))?.upstream
    const process = host instanceof ServerUpstreams ? table.find(callerKeyOf(call.context), host) : undefined
    return process === undefined ? accounts.catchUp() : process.during(() => accounts.catchUp())
  }

  #find(id: string): ConnectedAccount | undefined {
    const own = this.#byId.get(id)
    return own?.phase === 'open' ? own : undefined
  }

  /** The accounts that take calls. */
  get #open(): ConnectedAccount[] {
    return [...this.#byId.values()].filter(({ phase }) => phase === 'open')
  }

  #keyOf(call: Call): string {
    const key = callerKeyOf(call.context)
    const upstream = this.#find(key)?.upstream
    return upstream instanceof ServerUpstreams ? upstream.users.keyOf(call) : key
  }

  /** Connects the user's account if there is free capacity, and starts a further process if `user` names one. */
  async #start(user: ActiveUser, cancelled: AbortSignal): Promise<OperatingError | null> {
    const own = await this.#connectInAdvance(user, 'advance', cancelled)
    if (own instanceof OperatingError) return own
    if (!(own.upstream instanceof ServerUpstreams)) return null
    const { listings, users } = own.upstream
    const isFurther = user.key !== own.account.id && !listings.sharing.hasOneProcessPerUser
    return isFurther || !(listings instanceof AccountListings) ? users.start(user, cancelled) : listings.keep()
  }

  async #tryAccount(user: ActiveUser): Promise<OperatingError | null> {
    const own = await this.#connectInAdvance(user, 'trial', new AbortController().signal)
    if (own instanceof OperatingError) return own
    if (own.purpose === 'trial') void own.remove()
    return null
  }

  async #connectInAdvance(
    user: ActiveUser,
    purpose: 'advance' | 'trial',
    cancelled: AbortSignal,
  ): Promise<ConnectedAccount | OperatingError> {
    const { pool, accounts, server } = this.#options
    const own = await pool.advanceStarts.run(async () => {
      const account = accounts.find(server, user)
      if (account instanceof OperatingError) return account
      // An exchanged token comes only with a call.
      if (cancelled.aborted || account.admit) return notSent(server.name, 'starts only with a call').error
      const used = this.#use(account, purpose)
      if (used instanceof OperatingError) return used
      if (!used.wasCalled) used.caller = { context: user.context }
      return used.during(() => used.opened.promise).then(() => used)
    })
    if (own instanceof OperatingError) return own
    if (own.offer === null) {
      const code = own.hasFailedToStart && own.failure?.cause !== 'conflict' ? 'server-failed' : 'server-unavailable'
      return new OperatingError(code, `server ${server.name} did not start for the account`)
    }
    return own
  }

  async #callOn(own: ConnectedAccount, call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { server, latest, clock, accounts } = this.#options
    let sent = call
    if (own.offer === null) {
      const timeoutMs = timeOf(call, latest())
      const endsAt = clock.monotonic() + timeoutMs
      await within(own.opened.promise, { clock, ms: timeoutMs, cancelled })
      if (cancelled.aborted) return { kind: 'cancelled' }
      if (call.timeoutMs !== null) sent = { ...call, timeoutMs: Math.max(1, Math.floor(endsAt - clock.monotonic())) }
    }
    if (own.offer === null) return this.#cannotConnect(own)
    const isConnect = toolNameOf(call) === connectTool && !own.offer.tools.includes(JSON.stringify(connectTool))
    if (!isConnect && !isListingPing(call)) {
      const outcome = await own.upstream.call(sent, listener, cancelled)
      const hasNotRestarted = outcome.kind === 'not-sent' && own.failure !== null && own.hasFailedToStart
      return hasNotRestarted ? this.#cannotConnect(own) : outcome
    }
    await this.#publish(own)
    const text = `The account is connected to ${server.name}. List the tools again to see its tools.`
    if (isConnect) return { kind: 'result', result: toJsonText({ content: [{ type: 'text', text }] }) }
    return { kind: 'result', result: toJsonText(accounts.publish ? { instance: this.#instance } : own.offer) }
  }

  #cannotConnect({ account, failure }: ConnectedAccount): Outcome {
    const { server } = this.#options
    const reason = failure?.reason ?? `server ${server.name} did not start in time`
    const message = `cannot connect as ${account.principal?.id ?? 'this caller'}: ${reason}`
    const wait = failure?.wait && withErrorStatus(failure.wait)
    const details = {
      ...detailsFor('account-did-not-start'),
      ...(server.link.kind === 'stdio' && { didNotStart: true }),
      ...wait?.details,
    }
    return {
      kind: 'rejected',
      error: new OperatingError('server-unavailable', message, { retry: 'elsewhere', ...wait, details }),
    }
  }

  #use(account: Account, purpose: Purpose): ConnectedAccount | OperatingError {
    const known = this.#find(account.id)
    // A new connection need not wait for the backoff of a failed one.
    if (known?.account.version === account.version && known.failure === null) return known
    void known?.remove()
    if (this.#isStopped) return notSent(this.#options.server.name, 'is being stopped').error
    try {
      const own = this.#connect(account, purpose)
      own.upstream.open()
      if (own.processes.size > 0 || own.refusal === null) return own
      void own.remove()
      return own.refusal
    } catch (error) {
      return operatingErrorOf(error)
    }
  }

  #connect(account: Account, purpose: Purpose): ConnectedAccount {
    const { connect, clients, log } = this.#options
    const own: ConnectedAccount = new ConnectedAccount(
      { account, purpose, quota: this.#quota },
      {
        ...this.#options,
        ...connect(account.open()),
        log: log.child({ principal: account.principal?.id }),
        clients: clients.restrictedTo((session) => purpose !== 'trial' && isOwnSession(account, session)),
        // One account's failure says nothing about the replica.
        onEndpoint: () => undefined,
        onStatus: (status) => this.#onStatus(own, status),
      },
    )
    this.#all.add(own)
    if (purpose !== 'trial') this.#byId.set(account.id, own)
    void own.stopped.promise.then(() => {
      this.#all.delete(own)
      if (this.#byId.get(account.id) === own) this.#byId.delete(account.id)
    })
    return own
  }

  #onStatus(own: ConnectedAccount, reported: ConnectionStatus): void {
    const { status, reason, offer } = reported
    if (status === 'starting') return
    if (status === 'ready' && offer !== null && offer !== own.offer) {
      own.offer = offer
      void this.#publish(own)
    } else if (own.offer === null) void own.remove()
    own.failure = status === 'failed' ? reported : null
    if (status === 'ready') this.#noteStart()
    // A start in advance may have failed because of the account's old process.
    else if (own.wasCalled) this.#noteFailure(own, reason)
    this.#evaluate()
    own.opened.resolve()
  }

  #noteStart(): void {
    const wasProven = this.#evidence === 'proven'
    this.#forgetFailures()
    this.#evidence = 'proven'
    if (!wasProven) this.#report('ready', '')
  }

  /** A process that has exited counts once its restart has failed too, which the next call finds out. */
  #noteFailure({ account, caller: user, offer, callers, hasFailedToStart }: ConnectedAccount, reason: string): void {
    if (!hasFailedToStart || (offer !== null && callers === 0)) return
    this.#failedStarts.add(account.principal?.id ?? '')
    this.#failures.add({ account, user, reason, at: this.#options.clock.monotonic() })
    const verdict = this.#isAnyConnected || this.#missingProgram() !== null ? null : this.#failures.verdict()
    if (verdict === null) return
    this.#evidence = 'blamed'
    this.#report('failed', verdict)
  }

  #forgetFailures(): void {
    this.#failedStarts.clear()
    this.#failures.clear()
    if (this.#evidence === 'blamed') this.#evidence = 'untried'
  }

  /** The reason quotes no account's words, because every reader of the status sees it. */
  #evaluate(): void {
    if (this.#reason === null) return
    const isInDoubt = this.#isInDoubt
    const missing = isInDoubt ? this.#missingProgram() : null
    if (missing !== null) return this.#report('failed', missing)
    if (this.#evidence === 'blamed') return
    const isUnhealthy = isInDoubt && this.#failedStarts.areSeveral
    const reason = isUnhealthy ? `${noAccount}, for several principals; ${whereToLook}` : ''
    if (reason !== this.#reason) this.#report('ready', reason)
  }

  get #isInDoubt(): boolean {
    return !this.#failedStarts.isEmpty && !this.#isAnyConnected
  }

  get #isAnyConnected(): boolean {
    return this.#open.some(({ isConnected }) => isConnected)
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
    const isolation = sharingOf(server, 'sessions').isolation
    const offer = status === 'ready' ? (this.#offer ??= placeholderOffer(server.name, this.#instance)) : this.#offer
    const isUnverified = status === 'ready' ? this.#evidence !== 'proven' : this.#evidence === 'blamed'
    onStatus({ status, reason, offer, isolation, isUnverified })
  }

  #onAccountsChanged(changed?: ReadonlySet<string>): void {
    const { accounts, server } = this.#options
    for (const own of this.#open) {
      if (changed?.has(credentialIn(own.account.id)) === false) continue
      const account = accounts.find(server, own.caller)
      if (account instanceof OperatingError || account.version !== own.account.version) void own.remove()
    }
    // New credentials need not wait for the restart.
    if (this.#evidence === 'blamed' && this.#failures.verdict() === null) this.open()
  }

  async #publish(own: ConnectedAccount): Promise<void> {
    const { accounts, server } = this.#options
    const { account, offer } = own
    if (offer !== null && own.phase === 'open')
      await accounts.publish?.(account, { server: server.name, instance: this.#instance, offer })
  }
}

/**
 * A connection that depends on forwarded headers takes over no session, because a session's record does not have them.
 */
function isOwnSession({ id, principal }: Account, session: SessionId): boolean {
  return principal !== null && !id.includes('+') && isSessionOf(session, principal)
}

const noAccount = 'no account is connected, and the latest attempt to connect one failed'
