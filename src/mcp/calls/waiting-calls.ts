import type { SessionId } from '../../model/ids.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { Call, Caller } from './call.ts'
import type { CancellableCalls } from './control-messages.ts'

/**
 * Calls that wait on the receiving node, for example for a rate limit or a retry. No executing node knows them yet, so
 * a cancellation that the client sent to another node has to find them here.
 */
export class WaitingCalls implements CancellableCalls {
  readonly #calls = new Map<AbortController, Call>()

  /** Runs `wait` with a signal that aborts when the client cancels the call through any node. */
  async during<T>(
    call: Call,
    { cancelled }: Pick<Caller, 'cancelled'>,
    wait: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const controller = new AbortController()
    const abort = (): void => controller.abort(cancelled.reason)
    if (cancelled.aborted) abort()
    cancelled.addEventListener('abort', abort)
    this.#calls.set(controller, call)
    try {
      return await wait(controller.signal)
    } finally {
      this.#calls.delete(controller)
      cancelled.removeEventListener('abort', abort)
    }
  }

  /** Like `during`, for a wait in which nothing can execute the call. */
  async beforeAttempt<T>(call: Call, caller: Caller, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    caller.delayedCall = call.id
    try {
      return await this.during(call, caller, wait)
    } finally {
      caller.delayedCall = undefined
    }
  }

  cancelRequest(session: SessionId, requestId: JsonText, params: JsonText): void {
    for (const [controller, { origin }] of this.#calls)
      if (origin?.session === session && origin.requestId === requestId) controller.abort(params)
  }
}
