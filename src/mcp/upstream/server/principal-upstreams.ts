/** The per-principal connections of one personal server. */
import { randomUUID } from 'node:crypto'
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isSessionOf } from '../../../model/session-owner.ts'
import type { Timer } from '../../../std/clock.ts'
import { toJsonText } from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { connectTool, placeholderOffer } from '../../routing/personal-servers.ts'
import { refreshListMethod } from '../listings/listings.ts'
import type { Mask } from '../mask.ts'
import { findOnPath } from '../sandbox/support.ts'
import type { Account, Accounts, ConnectionCredentials } from './accounts.ts'
import type { ConnectionOptions } from './connection-options.ts'
import { PrincipalUpstream } from './principal-upstream.ts'
import type { ServerOptions, ServerUpstreams } from './server-upstreams.ts'
import { timeOf } from './supervised-upstream.ts'
import type { Connections, ConnectionStatus } from './connections.ts'

export type PrincipalUpstreamsOptions = Omit<ServerOptions, keyof ConnectionOptions> &
  Pick<ServerOptions, 'server'> & {
    readonly accounts: Accounts
    readonly connect: (credentials: ConnectionCredentials) => ConnectionOptions
  }

/**
 * A personal server on this node. It has no connection of its own. A principal's opens with its first call, and closes when it
 * is idle, when its credentials change, or when `isolatedMax` needs the room. No call ever uses another principal's.
 */
export class PrincipalUpstreams implements Connections {
  readonly status: ConnectionStatus
  readonly listProblems: readonly string[] = []
  readonly #options: PrincipalUpstreamsOptions
  readonly #instance = randomUUID()
  /** By account, least recently used first. */
  readonly #open = new Map<string, PrincipalUpstream>()
  /** Those that take no more calls and have not closed yet. */
  readonly #leaving = new Set<PrincipalUpstream>()
  #unsubscribe: (() => void) | null = null
  #sweep: Timer | null = null
  #isStopping = false

  constructor(options: PrincipalUpstreamsOptions) {
    const { name, isolation } = options.server
    this.#options = options
    // Whether the server keeps state for a session is known only to each connection, so sessions stay on their node.
    const published = isolation === 'auto' ? 'session' : isolation
    this.status = { status: 'ready', reason: '', offer: placeholderOffer(name, this.#instance), isolation: published }
  }

  get perSessionCount(): number {
    return [...this.#open.values()].reduce((sum, { weight }) => sum + weight, 0)
  }

  masksOf(principal: string | null): Mask[] {
    return this.#all().flatMap(({ account, mask }) => (account.principal.id === principal ? [mask] : []))
  }

  allowed(offer: Offer): Offer {
    return offer
  }

  /** Nobody's account may be used for a check, so a rollout catches only a mistyped command. */
  checkHealth(): Promise<string | null> {
    const { name, link } = this.#options.server
    if (link.kind !== 'stdio' || process.platform === 'win32') return Promise.resolve(null)
    const program = findOnPath(link.command, link.env['PATH'] ?? process.env['PATH'] ?? '', link.cwd ?? process.cwd())
    return Promise.resolve(program === null ? `server ${name} cannot start: its command was not found` : null)
  }

  /** Each call opens what it needs. */
  open(): void {
    this.#unsubscribe ??= this.#options.accounts.onChanged(() => this.#closeOutdated())
    this.#options.onStatus(this.status)
  }

  closeIfUnused(): boolean {
    this.#closeIdle(0)
    return this.#open.size === 0
  }

  answerClosed(): null {
    return null
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    this.#unsubscribe?.()
    this.#sweep?.cancel()
    await Promise.all(this.#all().map((each) => each.stop()))
  }

  async call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { accounts, server, clock } = this.#options
    // The refresh of a list names no principal, and each connection follows its own.
    if (call.method === refreshListMethod) return emptyResult
    // A ping follows a change of credentials at once. The old connection would publish the old account's listings.
    if (isListingPing(call)) await accounts.catchUp()
    // The credential may have been set through another node a moment ago.
    let account = accounts.find(server, call.context)
    if (account instanceof OperatingError)
      account = await accounts.catchUp().then(() => accounts.find(server, call.context))
    if (!(account instanceof OperatingError) && account.admit) account = (await account.admit(call)) ?? account
    const own = account instanceof OperatingError ? account : this.#use(account)
    if (own instanceof OperatingError) return { kind: 'rejected', error: own }
    own.context = call.context
    own.callers += 1
    try {
      const outcome = await this.#callOn(own, call, listener, cancelled)
      if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return outcome
      // The issuer may have ended the login during the call.
      const now = accounts.find(server, call.context)
      // A refusal that concerns one account must not count against the replica's breaker.
      return { kind: 'rejected', error: now instanceof OperatingError ? now : outcome.error }
    } finally {
      own.callEnded(clock.monotonic())
    }
  }

  adopt(session: SessionId): void {
    for (const { account, upstream } of this.#open.values())
      if (isSessionOf(session, account.principal)) upstream.adopt(session)
  }

  release(session: SessionId): void {
    for (const { upstream } of this.#all()) upstream.release(session)
  }

  /** Only the connection that the session has opened passes it on. */
  notify(...notification: Parameters<ServerUpstreams['notify']>): void {
    for (const { upstream } of this.#all()) upstream.notify(...notification)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const { upstream } of this.#all()) upstream.sessionsEnded(ended)
  }

  async #callOn(own: PrincipalUpstream, call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { server, clock } = this.#options
    let sent = call
    if (own.offer === null) {
      const timeoutMs = timeOf(call, server)
      const endsAt = clock.monotonic() + timeoutMs
      await within(own.opened, { clock, ms: timeoutMs, cancelled })
      if (cancelled.aborted) return { kind: 'cancelled' }
      if (call.timeoutMs !== null) sent = { ...call, timeoutMs: Math.max(1, Math.floor(endsAt - clock.monotonic())) }
    }
    if (own.offer === null) {
      const reason = own.failure ?? `server ${server.name} did not start in time`
      const message = `cannot connect as ${own.account.principal.id}: ${reason}`
      return { kind: 'rejected', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
    }
    const isConnect = toolNameOf(call) === connectTool && !own.offer.tools.includes(JSON.stringify(connectTool))
    if (!isConnect && !isListingPing(call)) return own.upstream.call(sent, listener, cancelled)
    await this.#publish(own)
    const text = `The account is connected to ${server.name}. List the tools again to see its tools.`
    return isConnect ? { kind: 'result', result: toJsonText({ content: [{ type: 'text', text }] }) } : emptyResult
  }

  /** Returns the account's connection, opening one if necessary, and marks it as most recently used. */
  #use(account: Account): PrincipalUpstream | OperatingError {
    const { server, limits } = this.#options
    const known = this.#open.get(account.id)
    // A new connection need not wait for the backoff of a failed one.
    if (known?.account.version === account.version && known.upstream.status.status !== 'failed') {
      this.#open.delete(account.id)
      this.#open.set(account.id, known)
      return known
    }
    if (this.#isStopping)
      return new OperatingError('server-unavailable', `server ${server.name} is being stopped`, { retry: 'elsewhere' })
    if (known !== undefined) this.#close(known)
    if (!this.#makeRoom()) {
      const message = `server ${server.name} has ${server.isolatedMax} busy connections on this node; retry later or raise isolatedMax`
      return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: limits.isolatedRetryAfterMs })
    }
    try {
      return this.#connect(account)
    } catch (error) {
      if (error instanceof OperatingError) return error
      throw error
    }
  }

  #connect(account: Account): PrincipalUpstream {
    const { connect, clients, log, server, clock } = this.#options
    const options: ServerOptions = {
      ...this.#options,
      ...connect(account.open()),
      log: log.child({ principal: account.principal.id }),
      clients: clients.restrictedTo((session) => isSessionOf(session, account.principal)),
      hasRoom: () => own.upstream.perSessionCount === 0 || this.#makeRoom(),
      // One account's failure says nothing about the replica.
      onEndpoint: () => undefined,
    }
    const own: PrincipalUpstream = new PrincipalUpstream(account, options, {
      listed: () => void this.#publish(own),
      failed: () => this.#close(own),
    })
    this.#open.set(account.id, own)
    // At the limit, a process starts only after the one that it displaces has exited.
    const stopping = [...this.#leaving].filter(({ callers }) => callers === 0).map(({ closed }) => closed)
    if (stopping.length === 0 || this.perSessionCount + stopping.length <= server.isolatedMax) own.start()
    else void Promise.all(stopping).then(() => own.start())
    this.#sweep ??= clock.after(sweepMs, () => this.#onSweep())
    return own
  }

  #makeRoom(): boolean {
    const { isolatedMax } = this.#options.server
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (this.#leaving.size > isolatedMax) return false
    if (this.perSessionCount < isolatedMax) return true
    const unused = [...this.#open.values()].filter(({ callers }) => callers === 0)
    const evicted = unused.find(({ upstream }) => !upstream.holdsState) ?? unused[0]
    if (evicted !== undefined) this.#close(evicted)
    return this.perSessionCount < isolatedMax
  }

  #close(own: PrincipalUpstream): void {
    if (this.#open.get(own.account.id) !== own) return
    this.#open.delete(own.account.id)
    this.#leaving.add(own)
    void own.closed.then(() => this.#leaving.delete(own))
    own.leave()
  }

  #closeOutdated(): void {
    const { accounts, server } = this.#options
    for (const own of this.#open.values()) {
      const account = accounts.find(server, own.context)
      if (account instanceof OperatingError || account.version !== own.account.version) this.#close(own)
    }
  }

  #closeIdle(leastMs: number): void {
    const now = this.#options.clock.monotonic()
    for (const own of this.#open.values()) {
      const { callers, usedAt, upstream } = own
      if (callers > 0 || now - usedAt < leastMs) continue
      if (upstream.status.status !== 'ready' || upstream.status.reason !== '' || !upstream.holdsState) this.#close(own)
    }
  }

  #onSweep(): void {
    const { server, clock } = this.#options
    this.#closeIdle(Math.max(idleMs, server.timeoutMaxMs))
    this.#sweep = this.#open.size === 0 ? null : clock.after(sweepMs, () => this.#onSweep())
  }

  async #publish(own: PrincipalUpstream): Promise<void> {
    const { accounts, server } = this.#options
    const { account, offer } = own
    if (offer !== null && this.#open.get(account.id) === own)
      await accounts.publish(account, { server: server.name, instance: this.#instance, offer })
  }

  #all(): PrincipalUpstream[] {
    return [...this.#open.values(), ...this.#leaving]
  }
}

/** A node sends this ping to have the caller's listings published. */
function isListingPing({ method, origin }: Call): boolean {
  return method === 'ping' && origin === null
}

const emptyResult: Outcome = { kind: 'result', result: toJsonText({}) }

/** A task may still be running until `timeoutMaxMs` after its call, so a connection stays for the longer of the two. */
const idleMs = 1_800_000
const sweepMs = 60_000
