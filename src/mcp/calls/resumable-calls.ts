import type { Log } from '../../std/log/log.ts'
import { ChurningMap } from '../../std/churning-map.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import type { JsonText } from '../../std/json-text.ts'
import type { CallId, NodeId, SessionId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Call, Caller, CallRef, Calls, Flow, Outcome, Resumable, Upstreams } from './call.ts'
import { ResumableCall } from './resumable-call.ts'
import type { ResumableCallOwner } from './resumable-call.ts'

/**
 * The calls that this node performs on its own upstreams, here or for other nodes: what arises of a call with an origin is
 * numbered and kept, so that the call outlives its caller, and whoever comes back for it misses nothing and hears nothing
 * twice. A call that ends soon, without events and with its caller, leaves nothing behind. Never routes.
 */
export class ResumableCalls implements Calls, Resumable {
  readonly #options: ResumableCallsOptions
  readonly #limits: ResumableCallsLimits
  /** Those with an origin; as many as the upstreams take. */
  readonly #inFlight = new ChurningMap<CallId, ResumableCall>()
  /** Calls in work that nobody waits for, by session, the one left first before the others. */
  readonly #unattended = new Map<SessionId, Set<ResumableCall>>()
  /** Ended ones, least recently used first. */
  readonly #ended = new Map<CallId, Ended>()
  readonly #counters = { resumed: 0, givenUp: 0, eventsLost: 0 }
  #bytes = 0
  #expiry: Timer | null = null

  constructor(options: ResumableCallsOptions) {
    this.#options = options
    this.#limits = { ...resumableCallsDefaults, ...options.limits }
  }

  /** `inFlight`, `unattended`, `ended`, `bytes` are gauges. */
  get counters(): ResumableCallsCounters {
    const unattended = this.#allUnattended().length
    return {
      ...this.#counters,
      inFlight: this.#inFlight.size,
      unattended,
      ended: this.#ended.size,
      bytes: this.#bytes,
    }
  }

  call(call: Call, caller: Caller, upstreams = this.#options.upstreams): Promise<Outcome> {
    const { clock } = this.#options
    const { id, origin } = call
    if (origin === null) {
      let seq = 0
      const onEvent = (message: JsonText, flow: Flow): void => caller.onEvent({ seq: (seq += 1), message }, flow)
      return upstreams.call(call, { onEvent, hasCaller: true }, caller.cancelled)
    }
    if (this.#inFlight.has(id)) {
      const error = new OperatingError('internal', `${call.method} on ${call.server}: call ${id} is already running`)
      return Promise.resolve({ kind: 'rejected', error })
    }
    const earlierAttempt = this.#ended.get(id)
    if (earlierAttempt !== undefined) this.#forget(earlierAttempt.call)
    const kept = new ResumableCall({ id, origin, startedAtMs: clock.monotonic() }, this.#owner)
    this.#inFlight.set(id, kept)
    const outcome = kept.attach(caller, 0)
    if (!kept.isEnded)
      void upstreams.call(call, kept, kept.cancelled).then(
        (each) => kept.end(each),
        (error: unknown) => kept.fail(error),
      )
    return outcome
  }

  resume(ref: CallRef, caller: Caller): Promise<Outcome> {
    const kept = this.#inFlight.get(ref.id) ?? this.#ended.get(ref.id)?.call
    if (kept === undefined || kept.origin.session !== ref.session) {
      const message = `call ${ref.id} can no longer be resumed on node ${this.#options.node}; it may have completed`
      return Promise.resolve({ kind: 'unknown', error: new OperatingError('outcome-unknown', message) })
    }
    this.#counters.resumed += 1
    this.#counters.eventsLost += Math.max(0, kept.droppedSeq - ref.after)
    this.#attend(kept)
    if (this.#ended.delete(kept.id)) this.#ended.set(kept.id, { call: kept, usedAtMs: this.#options.clock.monotonic() })
    return kept.attach(caller, ref.after)
  }

  /** The client does not want that request any more, on whichever node it says so. */
  cancelRequest(session: SessionId, requestId: JsonText, params: JsonText): void {
    for (const call of this.#inFlight.values())
      if (call.origin.session === session && call.origin.requestId === requestId) call.cancel(params)
  }

  /** Nobody can ask for theirs any more. */
  sessionsEnded(ids: readonly SessionId[]): void {
    const ended = new Set(ids)
    for (const call of this.#inFlight.values()) if (ended.has(call.origin.session)) call.endWithSession()
    for (const { call } of this.#ended.values()) if (ended.has(call.origin.session)) this.#forget(call)
  }

  /** Ends the calls in work that nobody waits for. */
  abandon(): void {
    for (const call of this.#allUnattended()) call.cancel()
  }

  stop(): void {
    this.abandon()
    for (const { call } of this.#ended.values()) this.#forget(call)
    this.#expiry?.cancel()
    this.#expiry = null
  }

  readonly #owner: ResumableCallOwner = {
    grew: (call, bytes) => {
      this.#bytes += bytes
      const { callBytesMax, bytesMax } = this.#limits
      while (call.eventBytes > callBytesMax) this.#bytes -= call.dropOldest()
      if (this.#bytes > bytesMax) this.#makeRoom()
      while (this.#bytes > bytesMax) {
        const dropped = call.dropOldest()
        if (dropped === 0) return
        this.#bytes -= dropped
      }
    },
    left: (call) => {
      const { session } = call.origin
      const ofSession = this.#unattended.get(session) ?? new Set()
      this.#unattended.set(session, ofSession.add(call))
      this.#options.unattended?.begin()
      const [first] = ofSession
      if (first === undefined || ofSession.size <= this.#limits.sessionUnattendedMax) return
      this.#counters.givenUp += 1
      this.#options.log.info('call-given-up', { call: first.id, session: session.slice(0, 8) })
      first.cancel()
    },
    ended: (call, outcome) => {
      this.#inFlight.delete(call.id)
      this.#attend(call)
      this.#bytes -= call.eventBytes
      if (!this.#isToBeKept(call, outcome)) return
      call.keep()
      this.#bytes += call.bytes
      this.#ended.set(call.id, { call, usedAtMs: this.#options.clock.monotonic() })
      this.#makeRoom()
      this.#expireLater()
    },
  }

  /** What did no work is told to the caller that waits, which goes elsewhere with it. */
  #isToBeKept(call: ResumableCall, { kind }: Outcome): boolean {
    if (kind === 'cancelled') return false
    if (call.hasCaller && (kind === 'not-sent' || kind === 'rejected')) return false
    return call.mayBeAskedFor || this.#options.clock.monotonic() - call.startedAtMs >= this.#limits.keepAfterMs
  }

  #attend(call: ResumableCall): void {
    const ofSession = this.#unattended.get(call.origin.session)
    if (ofSession === undefined || !ofSession.delete(call)) return
    if (ofSession.size === 0) this.#unattended.delete(call.origin.session)
    this.#options.unattended?.end()
  }

  #allUnattended(): readonly ResumableCall[] {
    return [...this.#unattended.values()].flatMap((ofSession) => [...ofSession])
  }

  #makeRoom(): void {
    for (const { call } of this.#ended.values()) {
      if (this.#bytes <= this.#limits.bytesMax && this.#ended.size <= this.#limits.endedMax) return
      this.#forget(call)
    }
  }

  #forget(call: ResumableCall): void {
    if (this.#ended.delete(call.id)) this.#bytes -= call.bytes
  }

  /** One timer for all, for the one that is due first. */
  #expireLater(): void {
    const [first] = this.#ended.values()
    if (this.#expiry !== null || first === undefined) return
    const { clock } = this.#options
    const leftMs = first.usedAtMs + this.#limits.keptMs - clock.monotonic()
    this.#expiry = clock.after(Math.max(expiryStepMs, leftMs), () => {
      this.#expiry = null
      for (const { call, usedAtMs } of this.#ended.values()) {
        if (usedAtMs + this.#limits.keptMs > clock.monotonic()) break
        this.#forget(call)
      }
      this.#expireLater()
    })
  }
}

type Ended = { readonly call: ResumableCall; readonly usedAtMs: number }

export type ResumableCallsOptions = {
  /** This one. */
  readonly node: NodeId
  readonly upstreams: Upstreams
  readonly clock: Pick<Clock, 'monotonic' | 'after'>
  readonly log: Log
  /** Told when a call in work is without a caller, and when it is so no more. */
  readonly unattended?: { begin(): void; end(): void }
  readonly limits?: Partial<ResumableCallsLimits>
}

export type ResumableCallsLimits = {
  /**
   * Calls in work of one session that nobody waits for. Each goes on to its end; beyond, the one that was left first is
   * cancelled, so that who begins calls and goes away does not take a server from the others.
   */
  readonly sessionUnattendedMax: number
  /**
   * The outcome of a call that took longer is kept although no event arose: its client may have been given event ids. Well below
   * the time after which a gateway does that, since the call came there first.
   */
  readonly keepAfterMs: number
  /** An ended call is kept so long after it was last asked for. */
  readonly keptMs: number
  /** Ended calls that are kept; beyond, the least recently used is forgotten. */
  readonly endedMax: number
  /** Of all calls together: beyond, ended ones are forgotten, and then a call's own oldest events. */
  readonly bytesMax: number
  /** Of the events of one call in work: beyond, its oldest are forgotten, and whoever resumes before them is told that. */
  readonly callBytesMax: number
}

const MiB = 1024 * 1024

export const resumableCallsDefaults: ResumableCallsLimits = {
  sessionUnattendedMax: 256,
  keepAfterMs: 250,
  keptMs: 300_000,
  endedMax: 10_000,
  bytesMax: 64 * MiB,
  callBytesMax: 4 * MiB,
}

export type ResumableCallsCounters = {
  readonly inFlight: number
  readonly unattended: number
  readonly ended: number
  readonly bytes: number
  readonly resumed: number
  /** Cancelled, because their session had left too many. */
  readonly givenUp: number
  /** That a caller who came back had missed, and which were kept no more. */
  readonly eventsLost: number
}

/** What expires within it expires together. */
const expiryStepMs = 1000
