import { Backoff } from '../std/backoff.ts'
import type { Clock, Timer } from '../std/clock.ts'
import { pause } from '../std/pause.ts'
import { LightSignal } from '../std/signal.ts'
import type { Random } from '../std/random.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Tagged } from './machine/command-codec.ts'
import type { CommandResult } from './machine/result.ts'
import type { Log } from '../std/log/log.ts'

/**
 * Brings the agreed state to what one part of this node wants it to be. Level-triggered: it asks for the differences and
 * proposes them, again and again until there are none, whatever was lost on the way. A difference that is
 * refused does not hold up the others; it is proposed again at the next trigger.
 */
export class Reconciler<Command extends Tagged = Tagged> {
  readonly #options: ReconcilerOptions<Command>
  readonly #backoff: Backoff
  readonly #stopped = new LightSignal()
  #retry: Timer | null = null
  #running = false
  #dirty = false
  #isWithoutRoom = false

  constructor(options: ReconcilerOptions<Command>) {
    this.#options = options
    this.#backoff = new Backoff({ minMs: 50, maxMs: 2000 }, options.random)
  }

  /** Since the last proposal that was accepted, one was refused because disks are full. */
  get isWithoutRoom(): boolean {
    return this.#isWithoutRoom
  }

  /** Looks for differences now: after a change here or in the state, or when a leader appears. */
  trigger(): void {
    if (this.#stopped.aborted) return
    this.#dirty = true
    this.#retry?.cancel()
    this.#retry = null
    if (!this.#running) void this.#reconcile()
  }

  /** Nothing is proposed afterwards. */
  stop(): void {
    this.#stopped.abort()
    this.#retry?.cancel()
  }

  /** Ends when nothing has changed since it looked: what it publishes is a change of the state too, and triggers again. */
  async #reconcile(): Promise<void> {
    const { differences, batchMax = 1, restMs, clock } = this.#options
    this.#running = true
    while (this.#dirty && !this.#stopped.aborted) {
      this.#dirty = false
      const commands = differences()
      for (let at = 0; at < commands.length && !this.#stopped.aborted; at += batchMax) {
        const batch = commands.slice(at, at + batchMax)
        if ((await Promise.all(batch.map((command) => this.#publish(command)))).includes(false)) break
      }
      const ms = commands.length === 0 ? 0 : Math.floor(restMs?.() ?? 0)
      if (ms > 0) await pause(ms, { clock, signal: this.#stopped })
    }
    this.#running = false
  }

  /** False: nothing can be published now; a retry is armed. */
  async #publish(command: Command): Promise<boolean> {
    const { propose, log, clock } = this.#options
    try {
      const result = await propose(command, proposeTimeoutMs)
      this.#backoff.reset()
      this.#isWithoutRoom = false
      if (result.kind === 'refused') log.warn('publish-refused', { command: command.kind, reason: result.reason })
      return true
    } catch (error) {
      if (error instanceof OperatingError && error.code === 'too-large') {
        log.warn('publish-refused', { command: command.kind, error })
        return true
      }
      this.#isWithoutRoom ||= error instanceof OperatingError && error.code === 'disk-full'
      log.debug('publish-deferred', { command: command.kind, error })
      if (!this.#stopped.aborted) this.#retry ??= clock.after(this.#backoff.next(), () => this.trigger())
      return false
    }
  }
}

export type ReconcilerOptions<Command> = {
  /** What is to be proposed so that the state becomes what is wanted, in this order; empty when it is so. */
  readonly differences: () => readonly Command[]
  /** How many commands may be in flight at once. With more than 1, the default, their order is not kept. */
  readonly batchMax?: number
  /** How long to collect further changes after proposing some. */
  readonly restMs?: () => number
  propose(this: void, command: Command, timeoutMs: number): Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const proposeTimeoutMs = 5000
