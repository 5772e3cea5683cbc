/**
 * The connection that the node opens in its own name. It supplies the server's listings and its health, and carries the
 * calls of clients that have no connection of their own.
 *
 * A single client should need only one process. So when a client's own process starts, an unused main process goes on
 * standby: it ends, but the server stays ready with its last listings. It starts again with the next call that needs
 * it, or soon after the last client's process has ended. A failure to start again counts against the server only if no
 * other process runs. If the last client's process failed to start, the main one starts at once, to show whether the
 * server or that client is at fault.
 */
import { asksOnOneConnection } from '../../../model/server/questions.ts'
import { reasonForCallers } from '../../../model/server/replica.ts'
import type { Timer } from '../../../std/clock.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { emptyResult } from '../../protocol/results.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { notSent } from '../connection/unanswered.ts'
import { allLists } from '../listings/listings.ts'
import { ConnectionLoop, type Loss, type Sending } from './connection-loop.ts'
import { HealthProbe } from './health-probe.ts'
import { mainIdentity } from './owners.ts'
import { isPassive, passiveAnswer } from './passive-calls.ts'
import { SharedQuestions } from './shared-questions.ts'
import { SharedSessions } from './shared-sessions.ts'
import { ListingSource, type SourceOptions } from './listing-source.ts'

export type MainOptions = SourceOptions & {
  /** Whether a client's own connection has a process or a socket. */
  readonly hasSiblings: () => boolean
}

export class MainConnection extends ListingSource {
  readonly sessions: SharedSessions
  readonly loop: ConnectionLoop
  /** Whether the process has had a call that may have left state. */
  isUsed = false
  readonly #options: MainOptions
  #isOnStandby = false
  /** The listings stay published during a standby, and so does what is wrong with them. */
  #problemsOnStandby: readonly string[] = []
  #returning: Timer | null = null
  /** The attempt that `verify` has begun. Other processes wait for its result. */
  #verifying: Promise<void> | null = null

  constructor(options: MainOptions) {
    super(options)
    this.#options = options
    const asks = asksOnOneConnection(options.latest())
    this.sessions = new SharedSessions(
      {
        ...options,
        send: (call, sending) => this.#send(call, sending),
        listsChanged: (kinds) => this.markStale(kinds),
      },
      { questions: asks ? new SharedQuestions(options.clients) : undefined },
    )
    this.loop = new ConnectionLoop({
      ...options,
      title: 'shared connection',
      identity: mainIdentity(options.latest(), options.version),
      audience: this.sessions,
      health: { otherCalls: options.otherCalls, changed: (reason) => this.report({ reason }) },
      awaitedExits: () => [],
      restart: () => (this.#isDispensable ? 'never' : options.reconnects === true ? 'always' : 'renewable'),
      prepare: (connection) => this.#prepare(connection),
      putOff: (reason, wait) => {
        if (this.status.status === 'starting') this.report({ reason, wait })
      },
      lost: (loss) => this.#lost(loss),
    })
  }

  get isActive(): boolean {
    return this.loop.isActive && this.#verifying === null
  }

  /** The callers of the process that this one replaces are about to come, so it must not go on standby. */
  keep(): void {
    this.isUsed = true
  }

  get listProblems(): readonly string[] {
    const ofLists = this.tracker?.listProblems ?? (this.#isOnStandby ? this.#problemsOnStandby : [])
    const problems = [...ofLists, this.sessions.problem]
    return problems.filter((problem) => problem !== null).map(this.#options.mask)
  }

  open(): void {
    if (this.status.status !== 'ready') void this.loop.open()
  }

  close(): void {
    this.#disconnect()
    this.#isOnStandby = false
    this.status = this.closedStatus(this.status.offer)
  }

  async stop(): Promise<void> {
    this.stopped.abort()
    this.#disconnect()
    await this.loop.stop()
  }

  standBy(): readonly Promise<void>[] {
    if (this.#verifying !== null)
      return [
        this.#verifying.then(async () => {
          await Promise.all(this.standBy())
        }),
      ]
    const isNeeded = this.isUsed || this.loop.callers > 0 || this.sessions.hasSubscribers
    if (this.mayStandBy && !isNeeded) {
      this.#problemsOnStandby = this.tracker?.listProblems ?? this.#problemsOnStandby
      this.#disconnect()
      this.#isOnStandby = true
    }
    return this.loop.exits
  }

  relist(): void {
    this.markStale(allLists)
    if (!this.#isOnStandby) return
    void this.loop
      .open()
      .then(() => this.settled())
      .then(() => this.#options.hasSiblings() && this.standBy())
  }

  /** Another connection has ended. The delay saves a start when one client follows another. */
  returnLater(): void {
    if (!this.#isOnStandby || this.stopped.signal.aborted) return
    const { clock, limits } = this.#options
    this.#returning?.cancel()
    this.#returning = clock.after(limits.mainReturnMs, () => {
      if (this.#options.hasSiblings()) this.returnLater()
      else if (this.#isOnStandby) void this.loop.open()
    })
  }

  verify(exits: readonly Promise<void>[]): void {
    if (!this.#isOnStandby || this.#verifying !== null) return
    this.#verifying = Promise.all(exits).then(async () => {
      if (this.#isOnStandby) await this.loop.open()
      this.#verifying = null
    })
  }

  /** The session has subscriptions that this connection must hold. */
  adopt(...session: Parameters<SharedSessions['adopt']>): void {
    this.sessions.adopt(...session)
    if (this.#isOnStandby && this.sessions.hasSubscribers) void this.loop.open()
  }

  /** Checks the server now. Resolves with null if it passed. It avoids `ping`, on which some servers exit. */
  async checkHealth(): Promise<string | null> {
    const { connection } = this.loop
    const { healthCheck } = this.#options.latest()
    if (connection === null || !healthCheck.enabled) return null
    const policy = { ...healthCheck, method: healthCheck.method === 'http' ? 'http' : 'list' } as const
    const failure = await new HealthProbe({
      ...this.#options,
      connection,
      policy,
      stopped: this.stopped.signal,
    }).check()
    return failure && !this.#isOnStandby ? `health check failed: ${failure.reason}` : null
  }

  async refreshList({ params }: Call): Promise<Outcome> {
    await this.tracker?.refresh(jsonScalarAt(params, 'list') === 'prompts' ? 'prompts' : 'tools')
    // A redeployed server has forgotten the session, and its lists arrive with the new one.
    if (this.loop.isActive) await this.loop.open()
    return emptyResult
  }

  #send(call: Call, sending: Sending): Promise<Outcome> {
    const { status, reason, offer } = this.status
    if (status !== 'ready') {
      const { name } = this.#options.server
      return Promise.resolve(notSent(name, reasonForCallers(reason).replace(`server ${name} `, '')))
    }
    if (this.#isOnStandby && isPassive(call)) return Promise.resolve(passiveAnswer(call, offer))
    this.isUsed ||= dependsOnState(call)
    return this.loop.call(call, sending)
  }

  async #prepare(connection: McpConnection): Promise<() => void> {
    void connection.listen()
    const reportReady = await this.track(connection)
    return () => {
      this.#isOnStandby = false
      void this.sessions.attach(connection)
      reportReady()
    }
  }

  #lost({ reason, cause, wait, isRenewable }: Loss): void {
    this.#detach()
    this.#options.log.warn('upstream-ended', { reason })
    if (this.#isDispensable) return
    this.#isOnStandby = false
    if (!isRenewable) this.report({ status: 'failed', reason, cause, wait })
  }

  /** While other processes serve, the failure of one that was on standby says nothing about the server. */
  get #isDispensable(): boolean {
    return this.#isOnStandby && this.#verifying === null && this.#options.hasSiblings()
  }

  #disconnect(): void {
    this.#returning?.cancel()
    this.#detach()
    this.loop.close()
  }

  #detach(): void {
    this.untrack()
    this.isUsed = false
    this.sessions.detach()
  }
}
