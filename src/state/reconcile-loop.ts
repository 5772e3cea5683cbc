import { OperatingError } from '../model/operating-error.ts'
import { Backoff } from '../std/backoff.ts'
import type { Clock, Timer } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import type { Random } from '../std/random.ts'

/**
 * Runs a pass after each trigger, one at a time, and retries it with backoff until it succeeds.
 * A pass fails by rejecting, or by resolving to `false` if it has logged the cause itself.
 */
export class ReconcileLoop {
  readonly #pass: () => Promise<unknown>
  readonly #ports: LoopPorts
  readonly #backoff: Backoff
  #timer: Timer | null = null
  #dueAt = Infinity
  #isRunning = false
  #isUrgent = false
  #isStopped = false

  constructor(pass: () => Promise<unknown>, ports: LoopPorts) {
    this.#pass = pass
    this.#ports = ports
    this.#backoff = new Backoff({ minMs: 50, maxMs: 1000 }, ports.random)
  }

  /** Asks for a pass within `delayMs`. An earlier pass satisfies the request. */
  trigger(delayMs = 0): void {
    const dueAt = this.#ports.clock.monotonic() + delayMs
    if (dueAt >= this.#dueAt) return
    this.#dueAt = dueAt
    this.#schedule()
  }

  /** Starts a pass without a timer: now, or as soon as the current one ends. */
  runNow(): void {
    this.#isUrgent = true
    if (!this.#isRunning && !this.#isStopped) void this.#run()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#isRunning || this.#isStopped || this.#dueAt === Infinity) return
    const { clock } = this.#ports
    this.#timer?.cancel()
    this.#timer = clock.after(Math.max(0, this.#dueAt - clock.monotonic()), () => void this.#run())
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    this.#timer?.cancel()
    do {
      this.#isUrgent = false
      this.#dueAt = Infinity
      if (await this.#succeeds()) this.#backoff.reset()
      else this.trigger(this.#backoff.next())
    } while (this.#isUrgent && !this.#isStopped)
    this.#isRunning = false
    this.#schedule()
  }

  async #succeeds(): Promise<boolean> {
    try {
      return (await this.#pass()) !== false
    } catch (error) {
      this.#ports.log[error instanceof OperatingError ? 'debug' : 'error']('reconcile-deferred', { error })
      return false
    }
  }
}

export type LoopPorts = { readonly clock: Clock; readonly random: Random; readonly log: Log }

/** The leading items that fit into one log entry; at least one. */
export function firstBatch<Item>(items: readonly Item[]): Item[] {
  let characters = 0
  const end = items.findIndex((item) => (characters += JSON.stringify(item).length) > batchCharactersMax)
  return items.slice(0, end === -1 ? undefined : Math.max(1, end))
}

const batchCharactersMax = 256 * 1024
