import type { Clock } from '../std/clock.ts'
import { pause } from '../std/pause.ts'
import type { Random } from '../std/random.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Tagged } from './machine/command-codec.ts'
import type { CommandResult } from './machine/result.ts'
import type { Log } from '../std/log/log.ts'
import { ReconcileLoop } from './reconcile-loop.ts'

/**
 * A `ReconcileLoop` whose pass proposes the commands that bring the replicated state to the desired state. A refused
 * command does not block the others, and is proposed again at the next trigger.
 */
export class CommandReconciler<Command extends Tagged = Tagged> {
  readonly #options: CommandReconcilerOptions<Command>
  readonly #loop: ReconcileLoop
  readonly #stopped = new AbortController()
  #isDiskFull = false

  constructor(options: CommandReconcilerOptions<Command>) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#proposeDifferences(), options)
  }

  /** Whether a proposal has failed with `disk-full` since the last one that was accepted. */
  get isDiskFull(): boolean {
    return this.#isDiskFull
  }

  /** Call it when the desired or the replicated state changes, and when a leader appears. */
  trigger(): void {
    this.#loop.runNow()
  }

  stop(): void {
    this.#stopped.abort()
    this.#loop.stop()
  }

  async #proposeDifferences(): Promise<boolean> {
    const { differences, batchMax = 1, restMs, clock } = this.#options
    const commands = differences()
    let isComplete = true
    for (let at = 0; isComplete && at < commands.length && !this.#stopped.signal.aborted; at += batchMax) {
      const batch = commands.slice(at, at + batchMax)
      isComplete = !(await Promise.all(batch.map((command) => this.#publish(command)))).includes(false)
    }
    const ms = Math.floor(restMs?.() ?? 0)
    if (ms > 0) await pause(ms, { clock, signal: this.#stopped.signal })
    return isComplete
  }

  /** Returns false if the proposal has to be retried. */
  async #publish(command: Command): Promise<boolean> {
    const { propose, log } = this.#options
    try {
      const result = await propose(command, proposeTimeoutMs)
      this.#isDiskFull = false
      if (result.kind === 'refused') log.warn('publish-refused', { command: command.kind, reason: result.reason })
      return true
    } catch (error) {
      if (error instanceof OperatingError && error.code === 'too-large') {
        log.warn('publish-refused', { command: command.kind, error })
        return true
      }
      this.#isDiskFull ||= error instanceof OperatingError && error.code === 'disk-full'
      log.debug('publish-deferred', { command: command.kind, error })
      return false
    }
  }
}

export type CommandReconcilerOptions<Command> = {
  /** The commands that would produce the desired state, in order. */
  readonly differences: () => readonly Command[]
  /** How many commands may be in flight at once. Default: 1. With more, their order is not kept. */
  readonly batchMax?: number
  /** How long to collect further changes after a pass. */
  readonly restMs?: () => number
  propose(this: void, command: Command, timeoutMs: number): Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const proposeTimeoutMs = 5000
