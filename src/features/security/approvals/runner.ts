/** Makes an approved call run at most once: only the process whose claim commits sends it. */
import { randomUUID } from 'node:crypto'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import { unknown, type Answers } from './answers.ts'
import type { Approval } from './core/approval.ts'
import type { approvalsState } from './state.ts'

export type RunnerOptions = {
  readonly node: NodeId
  readonly state: ModuleHandle<typeof approvalsState>
  readonly answers: Pick<Answers, 'save'>
  /** Makes a drain wait for the work. */
  readonly during: <Value>(work: () => Promise<Value>) => Promise<Value>
  readonly stopped: Signal
  readonly clock: Clock
  readonly log: Log
}

const proposalRetryMs = 500
/** Without a quorum the caller still gets its answer, and recording continues in the background. */
const recordWaitMs = 5000

/** Whether the call certainly did not run, and may succeed later. */
export function isDeferred(outcome: Outcome): boolean {
  if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return false
  return outcome.error.said === undefined && (outcome.kind === 'not-sent' || outcome.error.retry !== 'never')
}

/** Claims approved calls, sends them and records their outcomes. */
export class Runner {
  readonly #options: RunnerOptions
  /** This process's claims by approval, from before they are proposed until they are settled. */
  readonly #claims = new Map<string, string>()

  constructor(options: RunnerOptions) {
    this.#options = options
  }

  holds(id: string, token: string): boolean {
    return this.#claims.get(id) === token
  }

  /** Resolves to null if the claim failed. */
  async run({ id, attempt }: Approval, send: () => Promise<Outcome>): Promise<Outcome | null> {
    const { node, state, answers, during, stopped, clock, log } = this.#options
    if (this.#claims.has(id)) return null
    const token = randomUUID()
    this.#claims.set(id, token)
    let recorded: Promise<unknown> = Promise.resolve()
    try {
      return await during(async () => {
        if (!(await this.#untilCommitted(() => state.propose('claim', { id, token, node, attempt })))) return null
        const outcome = await send().catch((error: unknown) => {
          log.error('approved-call-failed', { approval: id, error })
          return unknown('the approved call failed with an internal error and may have run')
        })
        const answer = isDeferred(outcome) ? null : await answers.save(id, outcome)
        recorded = this.#untilCommitted(() => state.propose('settle', { id, token, answer }))
        await within(recorded, { clock, ms: recordWaitMs, cancelled: stopped })
        return outcome
      })
    } finally {
      void recorded.then(() => this.#claims.delete(id))
    }
  }

  /** Both commands are safe to repeat. Returns false if the node stops first. */
  async #untilCommitted(propose: () => Promise<boolean>): Promise<boolean> {
    const { stopped, clock, log } = this.#options
    while (!stopped.aborted) {
      try {
        return await propose()
      } catch (error) {
        log[error instanceof OperatingError ? 'debug' : 'error']('approval-update-deferred', { error })
        await pause(proposalRetryMs, { clock, signal: stopped })
      }
    }
    return false
  }
}
