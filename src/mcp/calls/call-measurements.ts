import type { ServerName } from '../../model/ids.ts'
import type { Clock } from '../../std/clock.ts'
import type { Stage } from '../../std/stage.ts'
import type { Execute } from './stages.ts'
import { isEventStream } from './event-streams.ts'

/**
 * Counts the calls that each server on this node handled, whichever node they came through. A call that never reached
 * the server, or that its caller cancelled, says nothing about the server and is not counted.
 */
export class CallMeasurements {
  readonly #clock: Pick<Clock, 'monotonic' | 'now'>
  /** By server, the periods in which it ran a tool, oldest first and in monotonic time. */
  readonly #busy = new Map<ServerName, { from: number; to: number }[]>()
  #servers = new Map<ServerName, ServedCalls>()

  constructor(clock: Pick<Clock, 'monotonic' | 'now'>) {
    this.#clock = clock
  }

  readonly measure: Stage<Execute> = (next) => async (call, listener, cancelled) => {
    const startedAtMs = this.#clock.monotonic()
    const outcome = await next(call, listener, cancelled)
    const { kind } = outcome
    if (kind !== 'result' && kind !== 'error' && kind !== 'unknown') return outcome
    if (isEventStream(call)) return outcome
    const nowMs = this.#clock.monotonic()
    this.#count(call.server, { isFailed: kind !== 'result', tookMs: nowMs - startedAtMs })
    if (call.method === 'tools/call') this.#noteBusy(call.server, startedAtMs, nowMs)
    return outcome
  }

  /** Whether the server was running a tool at that wall time, as far as its latest periods of work show. */
  wasInCall(server: ServerName, time: number): boolean {
    const at = time - this.#clock.now() + this.#clock.monotonic()
    return this.#busy.get(server)?.some(({ from, to }) => from - toleranceMs <= at && at <= to + toleranceMs) ?? false
  }

  /** Returns and resets the counts. Servers without calls are absent. */
  take(): ReadonlyMap<ServerName, ServedCalls> {
    const taken = this.#servers
    this.#servers = new Map()
    return taken
  }

  #noteBusy(server: ServerName, from: number, to: number): void {
    const periods = this.#busy.get(server) ?? []
    const last = periods.at(-1)
    if (last !== undefined && from <= last.to + toleranceMs) {
      last.from = Math.min(last.from, from)
      last.to = to
      return
    }
    if (periods.push({ from, to }) > periodsMax) periods.shift()
    this.#busy.delete(server)
    this.#busy.set(server, periods)
    if (this.#busy.size > busyServersMax) this.#busy.delete(this.#busy.keys().next().value as ServerName)
  }

  #count(server: ServerName, { isFailed, tookMs }: { readonly isFailed: boolean; readonly tookMs: number }): void {
    const { calls, failed, totalMs } = this.#servers.get(server) ?? { calls: 0, failed: 0, totalMs: 0 }
    this.#servers.set(server, { calls: calls + 1, failed: failed + (isFailed ? 1 : 0), totalMs: totalMs + tookMs })
  }
}

/** The kernel stamps files with a clock that lags by up to one tick. */
const toleranceMs = 20
const periodsMax = 256
const busyServersMax = 256

/** `failed` counts JSON-RPC errors and unknown outcomes, such as timeouts. */
export type ServedCalls = { readonly calls: number; readonly failed: number; readonly totalMs: number }
