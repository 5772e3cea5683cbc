import { OperatingError } from '../../../model/operating-error.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal, type Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { EndpointSet } from './endpoint-set.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'
import { timeOf } from './supervised-upstream.ts'
import type { UpstreamStatus } from './upstream.ts'

/**
 * One definition of a server on this node, from its start until it is replaced or removed. An instance that replaces a
 * ready one queues calls while it starts, so that clients see no failures during an update.
 */
export class ServerInstance {
  readonly upstream: ServerUpstreams | EndpointSet
  readonly #options: ServerOptions
  /** Cuts short the wait for calls in flight. */
  readonly #stopNow = new LightSignal()
  #handover: Deferred<void> | null = null
  #inFlight = 0
  #stopped: Promise<void> | null = null

  constructor(options: ServerOptions, previous: ServerInstance | undefined) {
    this.#options = options
    const Upstream = options.server.endpoints.length > 1 ? EndpointSet : ServerUpstreams
    this.upstream = new Upstream({ ...options, onStatus: (status) => this.#report(status) })
    if (previous?.upstream.status.status !== 'ready') return
    this.#handover = deferred()
    const timer = options.clock.after(handoverMs, () => {
      this.#endHandover()
      this.#report(this.upstream.status)
    })
    void this.#handover.promise.then(() => timer.cancel())
  }

  get server(): ServerOptions['server'] {
    return this.#options.server
  }

  get isBusy(): boolean {
    return this.#inFlight > 0
  }

  start(): void {
    if (this.#stopped === null) this.upstream.start()
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    if (this.#handover !== null) {
      const { clock, server } = this.#options
      return within(this.#handover.promise, { clock, ms: timeOf(call, server), cancelled }).then(() => {
        if (cancelled.aborted) return { kind: 'cancelled' }
        if (this.#handover === null && this.#stopped === null) return this.call(call, listener, cancelled)
        const message = `server ${server.name} is restarting`
        return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
      })
    }
    this.#inFlight += 1
    const outcome = this.upstream.call(call, listener, cancelled)
    outcome.then(this.#callEnded, this.#callEnded)
    return outcome
  }

  /** Gives calls in flight `graceMs` to finish, then stops the server. A later call with 0 ends the wait. */
  stop(graceMs: number): Promise<void> {
    this.#endHandover()
    if (graceMs === 0 || this.#inFlight === 0) this.#stopNow.abort()
    this.#stopped ??= this.#stopAfter(graceMs)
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

  #report(status: UpstreamStatus): void {
    if (status.status !== 'starting') this.#endHandover()
    if (this.#handover === null && this.#stopped === null) this.#options.onStatus(status)
  }

  #endHandover(): void {
    this.#handover?.resolve()
    this.#handover = null
  }
}

/** A replacement that needs longer than this is published as `starting`, and calls go to other replicas. */
const handoverMs = 10_000
