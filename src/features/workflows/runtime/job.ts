/** Background work that runs one pass at a time and has no timer while there is nothing to do. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'

type Ports = { readonly clock: Clock; readonly log: Log }
/** Returns the delay until the next pass, or null if none is needed. */
type Pass = () => Promise<number | null> | number | null

const retryMs = 250
/** Timers overflow after 24 days, and the wall clock may be adjusted meanwhile. */
const timerMaxMs = 3_600_000

export class Job {
  readonly #name: string
  readonly #ports: Ports
  readonly #pass: Pass
  #timer: Timer | undefined
  #dueAt = Infinity
  #state: 'idle' | 'running' | 'stopped' = 'idle'

  constructor(name: string, ports: Ports, pass: Pass) {
    this.#name = name
    this.#ports = ports
    this.#pass = pass
  }

  runWithin(ms: number): void {
    const dueAt = this.#ports.clock.monotonic() + Math.min(ms, timerMaxMs)
    if (dueAt >= this.#dueAt) return
    this.#dueAt = dueAt
    this.#arm()
  }

  stop(): void {
    this.#state = 'stopped'
    this.#timer?.cancel()
  }

  #arm(): void {
    if (this.#state !== 'idle' || this.#dueAt === Infinity) return
    const { clock } = this.#ports
    this.#timer?.cancel()
    this.#timer = clock.after(Math.max(0, this.#dueAt - clock.monotonic()), () => void this.#run())
  }

  async #run(): Promise<void> {
    this.#state = 'running'
    this.#dueAt = Infinity
    try {
      const delayMs = await this.#pass()
      if (delayMs !== null) this.runWithin(delayMs)
    } catch (error) {
      const isExpected = error instanceof OperatingError
      this.#ports.log[isExpected ? 'debug' : 'error']('workflow-job-failed', { job: this.#name, error })
      this.runWithin(isExpected ? retryMs : 20 * retryMs)
    }
    if (this.#state === 'running') this.#state = 'idle'
    this.#arm()
  }
}
