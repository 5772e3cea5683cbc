/**
 * Commits the updates of all runs that this node owns in shared commands, and repeats a command until its result is
 * known.
 *
 * A command costs the cluster a round of consensus, however few updates it has. So one command is in flight at a time,
 * and a large one is followed by a pause in which its runs finish their next steps. The pause ends when they are back.
 * Its limit follows the duration of a commit, so slow steps lose little on any disk and network.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { RunUpdate } from '../state/records.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { repeatedSoon } from '../../../state/module-handle.ts'

type Pending = { readonly update: RunUpdate; readonly weight: number; readonly settle: (isApplied: boolean) => void }

/** A character can take six bytes in a command, and a command holds 2 MiB. */
const batchWeightMax = 256 * 1024
/** Updates wait in memory, and count against no limit until they are applied. */
const queuedWeightMax = 8 * batchWeightMax
const retryMs = 100
/** With this many updates in a command or behind it, the node is under load. */
const loadedUpdates = 4
/** A pause lasts at most this many times as long as the commit before it. */
const pauseCommitsMax = 2
const pauseMsMax = 20
/** A pause does not wait for the slowest runs. */
const enoughShare = 0.9

export class Committer {
  readonly #options: RuntimeOptions
  readonly #stopped: AbortSignal
  readonly #queue: Pending[] = []
  #queuedWeight = 0
  #backlogCleared: PromiseWithResolvers<void> | undefined
  #isBusy = false
  #isLoaded = false
  #pause: { readonly timer: Timer; readonly endsAtQueueLength: number } | undefined
  #nextCommand: { readonly timer: Timer; readonly sent: PromiseWithResolvers<void> } | undefined

  constructor(options: RuntimeOptions, stopped: AbortSignal) {
    this.#options = options
    this.#stopped = stopped
  }

  get isIdle(): boolean {
    return !this.#isBusy && this.#pause === undefined
  }

  /** Set while the queue is full, and no iteration may start. Check it again after it has resolved. */
  get backlog(): Promise<void> | undefined {
    return this.#queuedWeight < queuedWeightMax ? undefined : (this.#backlogCleared ??= Promise.withResolvers()).promise
  }

  /** Resolves once this node has applied the command. False: the update was refused. */
  commit(update: RunUpdate, weight: number): Promise<boolean> {
    return new Promise((settle) => {
      this.#queue.push({ update, weight, settle })
      this.#queuedWeight += weight
      if (this.#queue.length >= (this.#pause?.endsAtQueueLength ?? 0)) this.#resume()
    })
  }

  /**
   * Under load, resolves just before the next command, or after `pauseMsMax`. A proposal that is made then shares its
   * round.
   */
  nextCommand(): Promise<void> | undefined {
    if (!this.#isLoaded || this.isIdle) return undefined
    this.#nextCommand ??= {
      timer: this.#options.clock.after(pauseMsMax, () => this.#announce()),
      sent: Promise.withResolvers(),
    }
    return this.#nextCommand.sent.promise
  }

  #announce(): void {
    this.#nextCommand?.timer.cancel()
    this.#nextCommand?.sent.resolve()
    this.#nextCommand = undefined
  }

  #resume(): void {
    this.#pause?.timer.cancel()
    this.#pause = undefined
    if (this.#isBusy) return
    this.#announce()
    if (this.#queue.length === 0) return
    this.#isBusy = true
    this.#options.defer(() => void this.#flush())
  }

  async #flush(): Promise<void> {
    const { clock } = this.#options
    const batch = this.#takeBatch()
    const tookAll = this.#queue.length === 0
    const beganMs = clock.monotonic()
    const results = await this.#propose(batch.map(({ update }) => update))
    this.#isBusy = false
    batch.forEach(({ settle }, index) => settle(results[index] === true))

    this.#isLoaded = tookAll && batch.length + this.#queue.length >= loadedUpdates
    const continuingRuns = batch.filter(({ update }) => update.progress.phase !== 'done').length
    const commitMs = clock.monotonic() - beganMs
    const pauseMs = Math.round(Math.min(pauseMsMax, pauseCommitsMax * commitMs))
    const isWorthPausing = this.#isLoaded && continuingRuns > 0 && pauseMs !== 0
    if (!isWorthPausing) return this.#resume()
    const timer = clock.after(pauseMs, () => this.#resume())
    this.#pause = { timer, endsAtQueueLength: this.#queue.length + enoughShare * continuingRuns }
  }

  /** Removes from the queue as many updates as fit into one command, and at least one. */
  #takeBatch(): Pending[] {
    let count = 0
    let batchWeight = 0
    for (const { weight } of this.#queue) {
      if (count > 0 && batchWeight + weight > batchWeightMax) break
      count += 1
      batchWeight += weight
    }
    this.#queuedWeight -= batchWeight
    if (this.#queuedWeight < queuedWeightMax / 2) {
      this.#backlogCleared?.resolve()
      this.#backlogCleared = undefined
    }
    return this.#queue.splice(0, count)
  }

  async #propose(updates: readonly RunUpdate[]): Promise<readonly boolean[]> {
    const { state, traffic, defer, clock, log } = this.#options
    for (let isFirst = true; !this.#stopped.aborted; isFirst = false) {
      // A drain waits until the attempts of this command have been sent, but not for a lost quorum.
      if (isFirst) traffic.begin()
      try {
        return await state.propose('update', updates, repeatedSoon)
      } catch (error) {
        if (isCausedByUpdate(error)) {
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

/** Such a command would fail again, whatever the state of the cluster. */
function isCausedByUpdate(error: unknown): boolean {
  return !(error instanceof OperatingError) || error.code === 'internal' || error.code === 'too-large'
}
