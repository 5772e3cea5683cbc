/**
 * Runs a call at most once in the cluster, and records its answer. Idempotency keys and approvals both use this.
 *
 * A process commits a claim with a fresh token, sends the call only if that claim won, and then settles the claim with
 * the answer. Settling without an answer says that the call certainly was not sent, and lets another claim win.
 *
 * The process holds the token from before the claim is proposed until it is settled. So a committed claim whose process
 * no longer holds the token will never be settled, and its outcome is unknown.
 *
 * Each of the two features keeps its own table, and decides when a call may be claimed and who waits for it.
 */
import type { Outcome } from '../../../mcp/calls/call.ts'
import { OperatingError, operatingErrorOf } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'
import type { Random } from '../../../std/random.ts'
import { acrossElection } from '../../../state/across-election.ts'

/** `claim` and `settle` propose commands, and must be safe to repeat with the same token. */
export type Claimable<Answer> = {
  /** Resolves to whether the token holds the claim. */
  claim(token: string): Promise<boolean>
  /** Resolves to null if it does not send the call after all. */
  send(): Promise<Outcome | null>
  /** Resolves to null if the call certainly did not run. */
  store(outcome: Outcome): Promise<Answer | null>
  settle(token: string, answer: Answer | null): Promise<unknown>
}

/** Nothing was sent. Without an error, another claim has won or `send` has declined. */
export type Unclaimed = { readonly kind: 'unclaimed'; readonly error?: OperatingError }

export type ClaimsOptions = {
  /** Makes a drain wait for the work. */
  readonly during: <Value>(work: () => Promise<Value>) => Promise<Value>
  readonly stopped: AbortSignal
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const proposalRetryMs = 500
/** How long a command is repeated. */
const proposalsMaxMs = 3_600_000
/** Without a quorum, `run` returns the outcome after this long, and recording continues in the background. */
const recordWaitMs = 5000

export class RunOnceClaims {
  readonly #options: ClaimsOptions
  /** By token. Each resolves when its claim is no longer held. */
  readonly #held = new Map<string, Promise<void>>()

  constructor(options: ClaimsOptions) {
    this.#options = options
  }

  /** Undefined unless this process holds the token. */
  settlementOf(token: string): Promise<void> | undefined {
    return this.#held.get(token)
  }

  run<Answer>(call: Claimable<Answer>): Promise<Outcome | Unclaimed> {
    return this.#options.during(() => this.#run(call))
  }

  async #run<Answer>(call: Claimable<Answer>): Promise<Outcome | Unclaimed> {
    const { stopped, clock, random } = this.#options
    const token = random.uuid()
    const released = Promise.withResolvers<void>()
    this.#held.set(token, released.promise)
    let settled: Promise<unknown> = Promise.resolve()
    try {
      const claimed = await acrossElection(() => call.claim(token), { clock }).catch(operatingErrorOf)
      if (claimed === false) return { kind: 'unclaimed' }
      if (claimed !== true) {
        if (claimed.code === 'outcome-unknown') settled = this.#undo(call, token)
        return { kind: 'unclaimed', error: claimed }
      }
      const outcome = await call.send()
      const answer = outcome && (await call.store(outcome))
      settled = this.#untilCommitted(() => call.settle(token, answer))
      await within(settled, { clock, ms: recordWaitMs, cancelled: stopped })
      return outcome ?? { kind: 'unclaimed' }
    } finally {
      void settled.then(() => {
        this.#held.delete(token)
        released.resolve()
      })
    }
  }

  /**
   * Gives up a claim whose proposal may still commit. It first repeats the claim until that commits, because otherwise
   * the claim could commit after its settlement.
   */
  async #undo<Answer>(call: Claimable<Answer>, token: string): Promise<void> {
    if (await this.#untilCommitted(() => call.claim(token))) await this.#untilCommitted(() => call.settle(token, null))
  }

  /** Resolves to undefined if the node stops or gives up first. */
  async #untilCommitted<Result>(propose: () => Promise<Result>): Promise<Result | undefined> {
    const { stopped, clock, log } = this.#options
    const deadline = clock.monotonic() + proposalsMaxMs
    while (!stopped.aborted) {
      try {
        return await propose()
      } catch (error) {
        if (!(error instanceof OperatingError) || clock.monotonic() > deadline) {
          log.warn('answer-not-recorded', { error })
          break
        }
        await pause(proposalRetryMs, { clock, signal: stopped })
      }
    }
    return undefined
  }
}
