import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal, type Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { Mask } from '../mask.ts'
import { EndpointSet } from './endpoint-set.ts'
import { IdleTimer } from './idle-timer.ts'
import { PrincipalUpstreams, type PrincipalUpstreamsOptions } from './principal-upstreams.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'
import { timeOf } from './supervised-upstream.ts'
import type { UpstreamStatus } from './upstream.ts'

/**
 * One definition of a server on this node, from its start until it is replaced or removed. An instance that replaces a
 * ready one queues calls while it starts, so that clients see no failures during an update.
 */
export class ServerInstance {
  /** The definition as it was given, with its references to credentials. */
  readonly server: ServerOptions['server']
  readonly upstream: ServerUpstreams | EndpointSet | PrincipalUpstreams
  /** The live sessions that have used this instance. */
  readonly sessions = new Set<SessionId>()
  readonly #options: InstanceOptions
  /** Cuts short the wait for calls in flight. */
  readonly #stopNow = new LightSignal()
  #role: InstanceRole
  #handover: Deferred<void> | null = null
  /** Takes the calls that were still queued here. */
  #successor: ServerInstance | null = null
  /** Wakes `verify` when the status changes. */
  #statusChanged: Deferred<void> | null = null
  #idle: { readonly ms: number; readonly timer: IdleTimer } | null = null
  #isAwake = false
  #inFlight = 0
  #stopped: Promise<void> | null = null

  constructor(options: InstanceOptions, role: InstanceRole, server = options.server) {
    this.server = server
    this.#options = options
    this.#role = role
    const Upstream = options.server.endpoints.length > 1 ? EndpointSet : ServerUpstreams
    const reports: Pick<ServerOptions, 'onStatus' | 'onStartFailed'> = {
      onStatus: (status) => this.#report(status),
      onStartFailed: () => this.#role === 'serving' && options.onStartFailed?.(),
    }
    this.upstream =
      'accounts' in options
        ? new PrincipalUpstreams({ ...options, ...reports })
        : new Upstream({ ...options, ...reports })
  }

  /** The masks of the connections that this principal's calls use. */
  masksOf(principal: string | null): Mask[] {
    if (this.upstream instanceof PrincipalUpstreams) return this.upstream.masksOf(principal)
    return 'mask' in this.#options ? [this.#options.mask] : []
  }

  get isBusy(): boolean {
    return this.#inFlight > 0
  }

  get isReady(): boolean {
    return this.upstream.status.status === 'ready'
  }

  /** Takes over from the instance that served until now, including its queued calls. */
  succeed(previous: ServerInstance): void {
    previous.#successor = this
    const wasAvailable = previous.isReady || previous.#handover !== null || previous.#role === 'provisional'
    if (this.isReady || !wasAvailable) return
    this.#handover = deferred()
    const timer = this.#options.clock.after(handoverMs, () => {
      this.#endHandover()
      this.#report(this.upstream.status)
    })
    void this.#handover.promise.then(() => timer.cancel())
  }

  setRole(role: InstanceRole): void {
    this.#role = role
    if (role === 'serving') this.#report(this.upstream.status)
  }

  /** Null keeps the server awake. */
  sleepAfter(idleMs: number | null): void {
    if (idleMs === (this.#idle?.ms ?? null) || this.#stopped !== null) return
    const { clock, server } = this.#options
    this.#idle?.timer.stop()
    this.#idle = null
    if (idleMs === null) return this.upstream.wake()
    const sleep = (): boolean => this.#role === 'serving' && !this.isBusy && this.upstream.sleep()
    this.#idle = { ms: idleMs, timer: new IdleTimer({ idleMs, unfinishedMs: server.timeoutMaxMs, sleep, clock }) }
    if (this.#isAwake) this.#idle.timer.touch()
  }

  start(): void {
    if (this.#stopped === null) this.upstream.start()
  }

  /** Resolves with null if the server starts, stays healthy for `healthyMs` and passes a check; otherwise with the cause. */
  async verify(healthyMs: number): Promise<string | null> {
    const { clock } = this.#options
    while (this.#stopped === null && this.upstream.status.status === 'starting') await this.#nextStatus()
    const endsAt = clock.monotonic() + healthyMs
    while (this.#problem() === null && clock.monotonic() < endsAt)
      await within(this.#nextStatus(), { clock, ms: endsAt - clock.monotonic(), cancelled: this.#stopNow })
    const problem = this.#problem() ?? (await this.upstream.checkHealth())
    return this.#problem() ?? problem
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    if (this.#handover !== null) {
      const { clock, server } = this.#options
      return within(this.#handover.promise, { clock, ms: timeOf(call, server), cancelled }).then(() => {
        if (cancelled.aborted) return { kind: 'cancelled' }
        if (this.#handover === null && this.#stopped === null) return this.call(call, listener, cancelled)
        if (this.#successor !== null) return this.#successor.call(call, listener, cancelled)
        const message = `server ${server.name} is restarting`
        return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
      })
    }
    if (call.origin !== null) this.sessions.add(call.origin.session)
    this.#inFlight += 1
    const outcome = this.upstream.call(call, listener, cancelled)
    outcome.then(this.#callEnded, this.#callEnded)
    if (this.#idle !== null)
      outcome.then(
        (ended) => this.#idle?.timer.callEnded(call, ended),
        () => undefined,
      )
    return outcome
  }

  /** The session is pinned to this node. */
  adopt(session: SessionId): void {
    this.sessions.add(session)
    this.upstream.adopt(session)
  }

  /** The session is pinned to another node. */
  release(session: SessionId): void {
    this.sessions.delete(session)
    this.upstream.release(session)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const session of this.sessions.size === 0 ? [] : ended) this.sessions.delete(session)
    this.upstream.sessionsEnded(ended)
  }

  /** Gives calls in flight `graceMs` to finish, then stops the server. A later call with 0 ends the wait. */
  stop(graceMs: number): Promise<void> {
    this.#idle?.timer.stop()
    this.#endHandover()
    if (graceMs === 0 || this.#inFlight === 0) this.#stopNow.abort()
    this.#stopped ??= this.#stopAfter(graceMs)
    this.#statusChanged?.resolve()
    return this.#stopped
  }

  async #stopAfter(graceMs: number): Promise<void> {
    if (!this.#stopNow.aborted) await pause(graceMs, { signal: this.#stopNow, clock: this.#options.clock })
    await this.upstream.stop()
  }

  readonly #callEnded = (): void => {
    this.#inFlight -= 1
    if (this.#inFlight === 0 && this.#stopped !== null) this.#stopNow.abort()
  }

  #problem(): string | null {
    if (this.#stopped !== null) return `server ${this.server.name} was stopped`
    return this.upstream.status.reason || null
  }

  #nextStatus(): Promise<void> {
    return (this.#statusChanged ??= deferred()).promise
  }

  #report(status: UpstreamStatus): void {
    const wasAwake = this.#isAwake
    this.#isAwake = status.status === 'ready' && status.isSleeping !== true
    if (this.#isAwake && !wasAwake) this.#idle?.timer.touch()
    this.#statusChanged?.resolve()
    this.#statusChanged = null
    if (this.#role === 'standby' || (this.#role === 'provisional' && status.status === 'failed')) return
    if (status.status !== 'starting') this.#endHandover()
    if (this.#handover === null && this.#stopped === null) this.#options.onStatus(status)
  }

  #endHandover(): void {
    this.#handover?.resolve()
    this.#handover = null
  }
}

type InstanceOptions = ServerOptions | PrincipalUpstreamsOptions

/**
 * Only a `serving` instance speaks for the replica. A `standby` runs beside it, before or after its turn. A `provisional` one
 * serves, but keeps its queued calls and reports nothing if it fails, because the previous definition is then started again.
 */
export type InstanceRole = 'serving' | 'standby' | 'provisional'

/** A replacement that needs longer than this is published as `starting`, and calls go to other replicas. */
const handoverMs = 10_000
