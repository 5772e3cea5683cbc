import type { ServerResponse } from 'node:http'
import type { Clock } from '../../std/clock.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Operation } from '../../operations/operation.ts'

/**
 * The timeout of one request, shared by its steps. On expiry a step's signal is aborted first, so that the step can
 * still report a more precise error. The signal is also aborted when the client disconnects.
 */
export class Deadline {
  readonly #clock: Clock
  readonly #client: ServerResponse
  readonly #end: number

  constructor(options: { readonly clock: Clock; readonly timeoutMs: number; readonly client: ServerResponse }) {
    this.#clock = options.clock
    this.#client = options.client
    this.#end = options.clock.monotonic() + options.timeoutMs
  }

  /** `late` builds the timeout error on demand. */
  step<T>(late: () => OperatingError, work: (limits: StepLimits) => Promise<T>): Promise<T> {
    const limits = new StepLimits({ clock: this.#clock, end: this.#end, client: this.#client })
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(Math.max(0, this.#end - this.#clock.monotonic()), () => {
        const error = late()
        limits.abort(error)
        setImmediate(() => reject(error))
      })
      const over = (): void => {
        timer.cancel()
        limits.end()
      }
      work(limits).then(
        (value) => {
          over()
          resolve(value)
        },
        (error: unknown) => {
          over()
          reject(error instanceof Error ? error : new Error(String(error)))
        },
      )
    })
  }
}

/** The limits of one step. The signal is created on first use, because most steps never read it. */
export class StepLimits {
  readonly #options: StepOptions
  #abort: AbortController | null = null
  #reason: OperatingError | null = null
  readonly #onGone = (): void => this.#abort?.abort()

  constructor(options: StepOptions) {
    this.#options = options
  }

  /** The remaining time, less a margin for sending the response. */
  get timeoutMs(): number {
    const { clock, end } = this.#options
    const leftMs = Math.max(0, end - clock.monotonic())
    return Math.max(1, Math.floor(leftMs - Math.min(responseMarginMs, leftMs / 10)))
  }

  get signal(): AbortSignal {
    if (this.#abort !== null) return this.#abort.signal
    this.#abort = new AbortController()
    const { client } = this.#options
    if (this.#reason !== null) this.#abort.abort(this.#reason)
    else if (client.destroyed) this.#onGone()
    else client.once('close', this.#onGone)
    return this.#abort.signal
  }

  /** The timeout error, once the step has expired. */
  get over(): OperatingError | null {
    return this.#reason
  }

  abort(why: OperatingError): void {
    this.#reason = why
    this.#abort?.abort(why)
  }

  end(): void {
    if (this.#abort !== null) this.#options.client.off('close', this.#onGone)
  }
}

type StepOptions = {
  readonly clock: Clock
  /** The deadline on the monotonic clock. */
  readonly end: number
  readonly client: ServerResponse
}

const responseMarginMs = 100

export function deadlineExceeded({ name, mutates }: Operation, subjects: readonly string[] = []): OperatingError {
  const what = [name, ...subjects].join(' ')
  return mutates
    ? new OperatingError('outcome-unknown', `${what} timed out; it may have been applied, so check before you retry`)
    : new OperatingError('timeout', `${what} timed out; retry, or raise X-Request-Timeout-Ms`, { retry: 'after' })
}
