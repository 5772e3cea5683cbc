/**
 * Tracks the calls, streams and sessions that use one instance, which is one start of a server on this node. The
 * replica's state machine asks it whether the instance is idle or has drained.
 */
import { isBound } from '../mcp/calls/affinity.ts'
import type { Call, CallListener, Outcome } from '../mcp/calls/call.ts'
import { resultTypeOf } from '../mcp/protocol/modern.ts'
import { emptyResult, resultOutline } from '../mcp/protocol/results.ts'
import type { Connections, Users } from '../mcp/upstream/server/connections.ts'
import { isPassive } from '../mcp/upstream/server/passive-calls.ts'
import { ProcessTable } from '../mcp/upstream/server/process-table.ts'
import type { StderrTail } from '../process/child/stderr-tail.ts'
import { RefusalRecord } from '../process/sandbox/refusal-record.ts'
import type { SessionId } from '../model/ids.ts'
import { assert } from '../std/assert.ts'
import type { Clock } from '../std/clock.ts'
import type { Instance } from './instance.ts'
import { eventStreamsMax, isEventStream } from '../mcp/calls/event-streams.ts'
import { Budget } from '../std/budget.ts'
import { quotaOwnerOf } from '../model/identity/caller.ts'
import { refusalOfSlot } from '../model/over-share.ts'

export type TrafficOptions = {
  readonly clock: Clock
  readonly isPinnedHere: (session: SessionId) => boolean
  readonly maySleep: () => boolean
  /** The last call of a stopping instance has ended. */
  readonly onDrained: () => void
}

export class Traffic {
  /** Null until the start steps have run. */
  connections: Connections | null = null
  readonly table = new ProcessTable()
  /** Its own last lines, kept only for an instance that started as a canary. */
  stderr: StderrTail | null = null
  /** What the sandboxes of its processes have refused. */
  readonly refusals = new RefusalRecord()
  /** The live sessions that have used the instance. */
  readonly sessions = new Set<SessionId>()
  /** Aborts once the instance has stopped and its processes are gone. */
  readonly stopped = new AbortController()
  /** Whether the server has refused its credential, and has given no result since. */
  isLockedOut = false
  readonly #instance: Instance
  readonly #options: TrafficOptions
  /** Each signal ends one event stream. */
  readonly #streams = new Set<AbortController>()
  readonly #streamSlots = new Budget(eventStreamsMax)
  #inFlight = 0
  #startsInAdvance = 0
  /** Whether users who have a process here may still be calling another node. Null once they no longer can. */
  #expectsUsers: (() => boolean) | null = null
  #usedAt = -Infinity
  /** Work that outlives its call, such as a task, may go on until then. */
  #unfinishedUntil = -Infinity

  constructor(instance: Instance, options: TrafficOptions) {
    this.#instance = instance
    this.#options = options
  }

  get isBusy(): boolean {
    return this.#inFlight > 0
  }

  /** Whether a session is pinned here, or a call in flight may be about to pin one. Null if `sessions` is empty. */
  get hasSessions(): boolean | null {
    return this.sessions.size === 0 ? null : this.isBusy || [...this.sessions].some(this.#options.isPinnedHere)
  }

  get users(): Users | undefined {
    return this.connections?.users
  }

  /** When it will have been unused for that long. Waiting for users counts as use, up to the check that ends it. */
  idleAt(idleMs: number): number {
    if (this.#startsInAdvance > 0 || this.#streams.size > 0 || this.#expectsUsers !== null)
      this.#usedAt = this.#options.clock.monotonic()
    if (this.#expectsUsers?.() === false) this.#expectsUsers = null
    return Math.max(this.#usedAt + idleMs, this.#unfinishedUntil)
  }

  /**
   * A start in advance counts as use, or the instance could fall asleep before the user's first call. So does the time
   * after it while `expectsUsers` holds: a session keeps calling its old node until the end of a drain.
   */
  keepAwake<Result>(starting: Promise<Result>, expectsUsers: () => boolean): Promise<Result> {
    this.#startsInAdvance += 1
    return starting.finally(() => {
      this.#startsInAdvance -= 1
      this.#expectsUsers = expectsUsers
    })
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    assert(this.connections !== null, 'only a connected instance takes calls')
    if (isEventStream(call)) return this.#stream(this.connections, call, listener, cancelled)
    if (call.origin !== null) this.sessions.add(call.origin.session)
    this.#inFlight += 1
    const outcome = this.connections.call(call, listener, cancelled)
    const onEnded = this.#options.maySleep() ? (ended: Outcome) => this.#used(call, ended) : this.#ended
    outcome.then(onEnded, this.#ended)
    return outcome
  }

  /** Ends the event streams. Their clients subscribe again, and so reach the instance that has replaced this one. */
  endStreams(): void {
    for (const stream of this.#streams) stream.abort()
  }

  /** The session is pinned to this node. */
  adopt(session: SessionId): void {
    this.sessions.add(session)
    this.connections?.adopt(session)
  }

  /** The session is pinned to another node. */
  release(session: SessionId): void {
    this.sessions.delete(session)
    this.table.release(session)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const session of this.sessions.size === 0 ? [] : ended) this.sessions.delete(session)
    this.table.sessionsEnded(ended)
  }

  /** A stream keeps the instance awake, but does not delay its stop. */
  async #stream(
    connections: Connections,
    call: Call,
    listener: CallListener,
    cancelled: AbortSignal,
  ): Promise<Outcome> {
    if (cancelled.aborted) return { kind: 'cancelled' }
    const holder = quotaOwnerOf(call.context)
    const what = `event streams open to server ${call.server}`
    const error = refusalOfSlot(this.#streamSlots, holder, { limit: 'eventStreams', what })
    if (error !== undefined) return { kind: 'rejected', error }
    const ended = new AbortController()
    const cancel = (): void => ended.abort(cancelled.reason)
    cancelled.addEventListener('abort', cancel)
    this.#streams.add(ended)
    this.#streamSlots.charge(holder)
    try {
      const outcome = await connections.call(call, listener, ended.signal)
      return outcome.kind === 'cancelled' && !cancelled.aborted ? emptyResult : outcome
    } finally {
      cancelled.removeEventListener('abort', cancel)
      this.#streams.delete(ended)
      this.#streamSlots.release(holder)
      this.#usedAt = this.#options.clock.monotonic()
    }
  }

  #used(call: Call, outcome: Outcome): void {
    if (!isPassive(call)) this.#usedAt = this.#options.clock.monotonic()
    if (isUnfinished(call, outcome)) this.#unfinishedUntil = this.#usedAt + this.#instance.spec.server.timeoutMaxMs
    this.#ended(outcome)
  }

  readonly #ended = (outcome: Outcome | undefined): void => {
    if (outcome?.kind === 'result') this.isLockedOut = false
    this.#inFlight -= 1
    if (this.#inFlight === 0 && this.#instance.phase === 'stopping') this.#options.onDrained()
  }
}

/** The call has started a task, or the server has asked for input. */
function isUnfinished(call: Call, outcome: Outcome): boolean {
  if (outcome.kind !== 'result' || call.method !== 'tools/call') return false
  return isBound(call) || resultTypeOf(resultOutline(outcome)) !== 'complete'
}
