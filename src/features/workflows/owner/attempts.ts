/**
 * An _attempt_ is one call of a step, on one node. This is the part of the run's owner: it sends each attempt once, and
 * then asks that node for the outcome until it has one. executor/executor.ts is the other side.
 */
import { silentPeerError } from '../../../mcp/calls/peer-responsiveness.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import { pause } from '../../../std/pause.ts'
import { blobOf, type RunBlobs } from '../runtime/run-blobs.ts'
import { depthOf } from '../core/nesting.ts'
import type { AttemptOutcome, AttemptReport, Effect, StepCall } from '../core/ports.ts'
import type { RunSpec } from '../state/records.ts'
import { lostAfterMs, type Liveness } from '../runtime/liveness.ts'
import { executeAttempt } from '../runtime/messages.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { lost, notSent } from '../runtime/outcomes.ts'
import { holdsCallsBack, withdrawn } from '../runtime/withdrawal.ts'

export type FollowedAttempt = {
  readonly spec: RunSpec
  readonly effect: Extract<Effect, { kind: 'attempt' }>
  readonly stopped: Pick<AbortSignal, 'aborted'>
  /** Called twice if the node is given up on and then answers after all. Other reports precede the outcome. */
  readonly report: (outcome: AttemptReport) => void
}

const requestTimeoutMs = 60_000
/** The time between two requests for an outcome grows by this step, up to the maximum. */
const requestIntervalMs = { step: 100, max: 1000 }
/** The errors with which RPC promises that the handler did not run. */
const undeliveredCodes = new Set(['server-unavailable', 'overloaded', 'too-large'])

export class Attempts {
  readonly #options: RuntimeOptions
  readonly #blobs: RunBlobs
  readonly #liveness: Liveness
  readonly #unreported = new ChurningMap<number, FollowedAttempt>()
  #lastHandle = 0
  /** The attempts that wait unsent for a node that is quiet or not responding, by `RUN/TASK/ATTEMPT`. */
  readonly #delayed = new Set<string>()

  constructor(options: RuntimeOptions, blobs: RunBlobs, liveness: Liveness) {
    this.#options = options
    this.#blobs = blobs
    this.#liveness = liveness
  }

  get isIdle(): boolean {
    return this.#unreported.size === 0 && this.#delayed.size === 0
  }

  async follow(followed: FollowedAttempt): Promise<void> {
    const { attempt, call } = followed.effect
    const ping = call && this.#options.responsiveness.ask(attempt.node)
    if (call !== null && ping !== null) {
      const key = `${followed.spec.id}/${followed.effect.task}/${attempt.id}`
      this.#delayed.add(key)
      const unsent = await this.#delay(followed, call, ping)
      const isWithdrawn = !this.#delayed.delete(key)
      if (isWithdrawn) return
      if (unsent !== null) return followed.report(unsent)
    }
    const endTracking = call && this.#options.tools.track(attempt.node, call)
    const handle = ++this.#lastHandle
    this.#unreported.set(handle, followed)
    const outcome = await this.#outcomeOf(followed)
    this.#unreported.delete(handle)
    endTracking?.(outcome)
    if (outcome !== null) followed.report(outcome)
  }

  /** Null unless the attempt is still unsent. It is then never sent, and has no further report. */
  withdraw(run: string, task: string, attempt: string): AttemptOutcome | null {
    return this.#delayed.delete(`${run}/${task}/${attempt}`) ? withdrawn() : null
  }

  tick(): void {
    const isLost = new Map<NodeId, boolean>()
    for (const [handle, { effect, report }] of this.#unreported.entries()) {
      const { node } = effect.attempt
      if (!isLost.has(node)) isLost.set(node, this.#liveness.unreachableMs(node) >= lostAfterMs)
      if (isLost.get(node) !== true) continue
      this.#unreported.delete(handle)
      report(lost(`node ${node} became unreachable during the call`))
    }
  }

  /**
   * Waits for a quiet node to answer. Null: the attempt may be sent, if this node still owns the run. The executing
   * node then checks its lease and the run's rights, as it does for every attempt.
   */
  async #delay(
    { spec, effect: { task, attempt } }: FollowedAttempt,
    call: StepCall,
    ping: Promise<boolean>,
  ): Promise<AttemptOutcome | null> {
    const { responsiveness, tools, state } = this.#options
    await ping
    if (responsiveness.isUnresponsive(attempt.node)) {
      if (tools.hasResponsiveReplica({ ...call, context: this.#contextOf(spec, task) }, spec.id)) return withdrawn()
      const end = await responsiveness.wait(attempt.node, {
        limitMs: call.timeoutMs ?? Infinity,
        reconnectMs: lostAfterMs,
      })
      if (end !== 'answered') return notSent(silentPeerError(attempt.node))
    }
    return holdsCallsBack(state.tables, spec.id, task) ? withdrawn() : null
  }

  #contextOf(spec: RunSpec, task: string): RequestContext {
    const refusedRounds = this.#options.state.tables.tasks.get(`${spec.id}/${task}`)?.refusedRounds
    const workflow = {
      run: spec.id,
      step: task,
      depth: depthOf(spec),
      ...(spec.hasOwnSession && { hasOwnSession: spec.hasOwnSession }),
      ...(refusedRounds !== undefined && { refusedRounds }),
    }
    return { ...(this.#options.contextOf?.(spec, task) ?? spec.context), workflow }
  }

  /** Null: the outcome is no longer wanted. */
  async #outcomeOf({ spec, effect, stopped, report }: FollowedAttempt): Promise<AttemptOutcome | null> {
    const { state, rpc, clock } = this.#options
    const { id: run } = spec
    const { task } = effect
    const context = this.#contextOf(spec, task)
    const { id, node, generation } = effect.attempt
    const key = `${run}/${task}`
    const isWanted = (): boolean => !stopped.aborted && state.tables.tasks.get(key)?.attempt?.id === id
    let wantsTask = !state.tables.tasks.get(key)?.toolTask || undefined
    for (let tries = 0; isWanted(); tries++) {
      // Only the first request carries the call. The others ask what became of it.
      const sendsCall = tries === 0 && effect.call !== null
      const call = sendsCall ? { context, isSealed: spec.isSealed, ...effect.call } : null
      const request = { run, task, id, generation, index: state.appliedIndex, call, wantsTask }
      const sentAt = clock.monotonic()
      const answer = await rpc.request(node, executeAttempt, request, { timeoutMs: requestTimeoutMs }).then(
        async (given) => (isOutcome(given) ? this.#withResult(run, node, given) : given),
        (error: OperatingError) => (sendsCall && undeliveredCodes.has(error.code) ? notSent(error) : null),
      )
      if (answer !== null) {
        if (isOutcome(answer)) return answer
        if (answer.kind === 'task') wantsTask = undefined
        report(answer)
      }
      const nextAt = sentAt + Math.min(requestIntervalMs.max, requestIntervalMs.step * tries)
      await pause(Math.max(0, nextAt - clock.monotonic()), { clock })
    }
    return null
  }

  /** Fetches a large result. Null: try again. */
  #withResult(run: string, node: NodeId, outcome: AttemptOutcome): AttemptOutcome | Promise<AttemptOutcome | null> {
    if (!('result' in outcome) || typeof outcome.result !== 'object') return outcome
    return this.#blobs.store.fetch(blobOf(run, outcome.result), node).then(
      () => outcome,
      (error: OperatingError) => (error.code === 'not-found' ? lost(error.message) : null),
    )
  }
}

function isOutcome(report: AttemptReport): report is AttemptOutcome {
  return report.kind !== 'task' && report.kind !== 'pace'
}
