import type { ServerName } from '../../model/ids.ts'
import type { Clock } from '../../std/clock.ts'
import type { Stage } from '../../std/stage.ts'
import type { Execute } from './stages.ts'

/**
 * Counts the calls that each server on this node handled, whichever node they came through. A call that never reached the
 * server, or that its caller cancelled, says nothing about the server and is not counted.
 */
export class CallMeasurements {
  readonly #clock: Pick<Clock, 'monotonic'>
  #servers = new Map<ServerName, ServedCalls>()

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  readonly measure: Stage<Execute> = (next) => async (call, listener, cancelled) => {
    const startedAtMs = this.#clock.monotonic()
    const outcome = await next(call, listener, cancelled)
    const { kind } = outcome
    if (kind === 'result' || kind === 'error' || kind === 'unknown')
      this.#count(call.server, { isFailed: kind !== 'result', tookMs: this.#clock.monotonic() - startedAtMs })
    return outcome
  }

  /** Returns and resets the counts. Servers without calls are absent. */
  take(): ReadonlyMap<ServerName, ServedCalls> {
    const taken = this.#servers
    this.#servers = new Map()
    return taken
  }

  #count(server: ServerName, { isFailed, tookMs }: { readonly isFailed: boolean; readonly tookMs: number }): void {
    const { calls, failed, totalMs } = this.#servers.get(server) ?? { calls: 0, failed: 0, totalMs: 0 }
    this.#servers.set(server, { calls: calls + 1, failed: failed + (isFailed ? 1 : 0), totalMs: totalMs + tookMs })
  }
}

/** `failed` counts JSON-RPC errors and unknown outcomes, such as timeouts. */
export type ServedCalls = { readonly calls: number; readonly failed: number; readonly totalMs: number }
