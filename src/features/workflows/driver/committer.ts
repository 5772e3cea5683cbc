/** Commits the updates of all runs that this node owns in shared commands, and repeats a command until its result is known. */
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import type { RunUpdate } from '../state/records.ts'
import type { RuntimeOptions } from './options.ts'

type Pending = { readonly update: RunUpdate; readonly weight: number; readonly settle: (isApplied: boolean) => void }

/** A character can take six bytes in a command, and a command holds 2 MiB. */
const batchWeightMax = 256 * 1024
const proposalTimeoutMs = 2000
const retryMs = 100

export class Committer {
  readonly #options: RuntimeOptions
  readonly #stopped: Signal
  readonly #queue: Pending[] = []
  /** One command is in flight at a time. The updates that arrive meanwhile share the next one. */
  #isBusy = false

  constructor(options: RuntimeOptions, stopped: Signal) {
    this.#options = options
    this.#stopped = stopped
  }

  get isIdle(): boolean {
    return !this.#isBusy
  }

  /** Resolves once this node has applied the command. False: the update was refused. */
  commit(update: RunUpdate, weight: number): Promise<boolean> {
    return new Promise((settle) => {
      this.#queue.push({ update, weight, settle })
      this.#schedule()
    })
  }

  #schedule(): void {
    if (this.#isBusy || this.#queue.length === 0) return
    this.#isBusy = true
    this.#options.defer(() => void this.#flush())
  }

  async #flush(): Promise<void> {
    let total = 0
    const overflow = this.#queue.findIndex(({ weight }, index) => (total += weight) > batchWeightMax && index > 0)
    const batch = this.#queue.splice(0, overflow === -1 ? Infinity : overflow)
    const results = await this.#propose(batch.map(({ update }) => update))
    this.#isBusy = false
    batch.forEach(({ settle }, index) => settle(results[index] === true))
    this.#schedule()
  }

  async #propose(updates: readonly RunUpdate[]): Promise<readonly boolean[]> {
    const { state, traffic, defer, clock, log } = this.#options
    for (let isFirst = true; !this.#stopped.aborted; isFirst = false) {
      // A drain waits until the attempts of this command have been sent, but not for a lost quorum.
      if (isFirst) traffic.begin()
      try {
        return await state.propose('update', updates, { timeoutMs: proposalTimeoutMs })
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code === 'internal' || error.code === 'too-large') {
          // One bad update must not hold up the other runs.
          if (updates.length > 1) return (await Promise.all(updates.map((update) => this.#propose([update])))).flat()
          log.error('run-update-failed', { run: updates[0]?.run, error })
          break
        }
      } finally {
        if (isFirst) defer(() => traffic.end())
      }
      await pause(retryMs, { clock, signal: this.#stopped })
    }
    return updates.map(() => false)
  }
}
