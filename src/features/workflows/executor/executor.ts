/**
 * Executes the attempts that are addressed to this process. The run's owner may be this node or another one.
 *
 * An owner can die between the commit of an attempt and the commit of its outcome. Its successor sees only that the
 * attempt exists. It must not send the call again, so it asks this process for the outcome. There are three cases:
 *
 * - The call has arrived. Each outcome is kept until the replicated state has moved past its attempt, so the new owner
 *   gets it, and nothing runs twice.
 * - The call has not arrived, but may still be on its way. The answer is `not-sent`, and it is kept like any outcome. A
 *   call that arrives later gets the same answer, and does not run. So the owner can safely make another attempt.
 * - This node has restarted since the attempt was committed. Nobody knows whether the call ran, and the answer is
 *   `lost`.
 *
 * tools.ts makes the call itself, and item-pacer.ts decides when the call of a `forEach` item may leave.
 */
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { StepFiles } from '../../../mcp/calls/step-files.ts'
import type { NodeId } from '../../../model/ids.ts'
import { describeError, type OperatingError } from '../../../model/operating-error.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import { pollTag, type RunBlobs } from '../runtime/run-blobs.ts'
import type { AttemptOutcome, AttemptReport, Timing } from '../core/ports.ts'
import { Workspaces } from './files/workspaces.ts'
import { CallReports } from './call-reports.ts'
import { ItemPacer, unpaced, type Slot } from './item-pacer.ts'
import type { AttemptRequest, ProgressAnswer, ProgressRequest } from '../runtime/messages.ts'
import { takeModelTurn } from './model-turns.ts'
import type { PacedTarget, Reservation, RuntimeOptions, ToolCall } from '../runtime/options.ts'
import {
  callEndOf,
  failure,
  failureFactsOf,
  lost,
  notSent,
  timingOf,
  toAttemptOutcome,
  withApiNotes,
  withBuiltinNote,
} from '../runtime/outcomes.ts'
import { RecentWaits } from './recent-waits.ts'
import { StateLease } from './state-lease.ts'
import { holdsCallsBack, withdrawn } from '../runtime/withdrawal.ts'

type Execution = {
  readonly id: string
  readonly index: number
  readonly cancelled: AbortController
  readonly outcome: Promise<AttemptOutcome>
  readonly reports: CallReports
  /** Null while the call is running. */
  endedAt: number | null
  /** A drain waits for the call, and then for up to `collectMs` more. */
  holdsDrain: boolean
}

type Sending = Pick<AttemptRequest, 'run' | 'task' | 'id' | 'index'> &
  Pick<Execution, 'cancelled' | 'reports'> & {
    readonly call: ToolCall
    readonly argumentsText: string
    readonly stepFiles: StepFiles | undefined
  }

/** Within this time, a run's owner has usually learned that a server has asked to wait, and defers its calls itself. */
const ownerHearsMs = 1000

/** How long a drain waits for an outcome to be committed. */
const collectMs = 5000

export class Executor {
  readonly workspaces: Workspaces
  readonly #options: RuntimeOptions
  readonly #blobs: RunBlobs
  readonly #lease: StateLease
  readonly #pacer: ItemPacer
  readonly #waits: RecentWaits
  /** By `RUN/TASK`. A node whose state lags may hold several attempts of a task. */
  readonly #executions = new ChurningMap<string, Execution[]>()
  readonly #reservations = new Map<string, Reservation>()

  constructor(options: RuntimeOptions, blobs: RunBlobs) {
    this.#options = options
    this.#blobs = blobs
    this.workspaces = new Workspaces(options)
    this.#lease = new StateLease(options)
    this.#pacer = new ItemPacer(options.clock)
    this.#waits = new RecentWaits(options.clock)
  }

  get size(): number {
    return this.#executions.size + this.#reservations.size
  }

  /** Never rejects: the owner takes some errors of a request as proof that nothing ran. */
  handle(request: AttemptRequest, { from }: { from: NodeId }): AttemptOutcome | Promise<AttemptReport> {
    const { self, traffic, clock } = this.#options
    const { id, index, call } = request
    const hasRestarted = request.generation !== self.generation
    if (hasRestarted) return call === null ? lost(`node ${self.node} restarted during the call`) : this.#notStarted()
    const key = `${request.run}/${request.task}`
    const executions = this.#executions.get(key) ?? []
    const known = executions.find((execution) => execution.id === id)
    if (known !== undefined) return answerOf(known, request)
    if (this.#isSuperseded(key, request)) return lost('the attempt was superseded')

    const cancelled = new AbortController()
    const reports = new CallReports(this.#options.state.tables, key)
    const outcome =
      call === null ? Promise.resolve(this.#notStarted()) : this.#execute(request, call, from, cancelled, reports)
    const execution: Execution = { id, index, cancelled, outcome, reports, endedAt: null, holdsDrain: true }
    this.#executions.set(key, [...executions, execution])
    traffic.begin()
    void outcome.then(() => (execution.endedAt = clock.monotonic()))
    const answer = answerOf(execution, request)
    return call?.pace === undefined ? answer : reports.paceOr(answer)
  }

  progress({ run, attempts }: ProgressRequest): ProgressAnswer {
    return attempts.flatMap(([task, id]) => {
      const latest = this.#executions.get(`${run}/${task}`)?.find((execution) => execution.id === id)?.reports.latest
      return latest === undefined ? [] : [[task, latest] as const]
    })
  }

  /** Forgets and cancels the attempts that these tasks have left behind. */
  tasksChanged(keys: Iterable<string>): void {
    for (const key of keys) {
      if (this.#executions.size > 0) this.#noteWait(key)
      const current: Execution[] = []
      for (const execution of this.#executions.get(key) ?? []) {
        if (this.#isSuperseded(key, execution)) this.#end(execution)
        else current.push(execution)
      }
      if (current.length > 0) this.#executions.set(key, current)
      else {
        this.#executions.delete(key)
        this.#releaseIfDone(key)
        this.workspaces.taskChanged(key)
      }
    }
  }

  /** A snapshot may skip the whole life of a task, so its key is never reported. */
  stateReplaced(): void {
    this.tasksChanged(Array.from(this.#executions.entries(), ([key]) => key))
    this.workspaces.stateReplaced()
  }

  tick(): void {
    this.#waits.sweep()
    const now = this.#options.clock.monotonic()
    for (const executions of this.#executions.values())
      for (const execution of executions) {
        const isOverdue = execution.endedAt !== null && execution.endedAt + collectMs <= now
        if (isOverdue) this.#releaseDrain(execution)
      }
  }

  stop(): void {
    for (const executions of this.#executions.values()) for (const execution of executions) this.#end(execution)
    this.workspaces.stop()
  }

  #isSuperseded(key: string, { id, index }: { id: string; index: number }): boolean {
    const { state } = this.#options
    return state.appliedIndex >= index && state.tables.tasks.get(key)?.attempt?.id !== id
  }

  #notStarted(): AttemptOutcome {
    return notSent({ code: 'server-unavailable', message: `the call never started on node ${this.#options.self.node}` })
  }

  async #execute(
    request: AttemptRequest,
    call: ToolCall,
    owner: NodeId,
    cancelled: AbortController,
    reports: CallReports,
  ): Promise<AttemptOutcome> {
    const { run, task, id, index } = request
    const { tools, self, isDraining, refusesSteps = isDraining } = this.#options
    if (refusesSteps(self.node)) return notSent({ code: 'draining', message: `node ${self.node} is draining` })
    const text = await this.#blobs.text(run, call.arguments, owner).catch((error: OperatingError) => notSent(error))
    if (typeof text !== 'string') return text
    try {
      const key = `${run}/${task}`
      if (call.isPolled && !this.#reservations.has(key)) {
        const reservation = await tools.reserve(call, cancelled.signal)
        if (reservation.kind !== 'reserved') return await toAttemptOutcome(reservation, 0, { run }, this.#blobs)
        if (cancelled.signal.aborted || this.#reservations.has(key)) reservation.release()
        else this.#reservations.set(key, reservation)
      }
      const send = (argumentsText: string, stepFiles?: StepFiles): Promise<AttemptOutcome> =>
        this.#sendInTurn({ run, task, id, index, call, argumentsText, stepFiles, cancelled, reports })
      const { files, isPolled, context: caller } = call
      if (files === undefined) return await send(text)
      return await this.workspaces.execute(
        { run, task, index, caller, files, isPolled, cancelled: cancelled.signal, argumentsText: text },
        send,
      )
    } catch (error) {
      return { kind: 'unknown', error: failure('outcome-unknown', describeError(error)), ms: 0 }
    }
  }

  #sendInTurn(sending: Sending): Promise<AttemptOutcome> {
    const { call, reports } = sending
    const target = call.isPaced ? this.#options.tools.pacedTarget(call) : null
    if (target !== null) return this.#sendPaced(sending, target)
    if (call.pace !== undefined && call.pace.attempts < unpaced.attempts) reports.paceRaised(unpaced)
    return this.#send(sending, null)
  }

  async #sendPaced(sending: Sending, target: PacedTarget): Promise<AttemptOutcome> {
    const { run, task, index, call, reports } = sending
    const known = call.pace
    const slot = await this.#pacer.acquire(target, known)
    try {
      if (known !== undefined && slot.capacity() > known.attempts) reports.paceRaised(slot.pace())
      const isWithdrawn = !slot.isGranted || this.#takesNoItems(run, task, index)
      const outcome = isWithdrawn ? withdrawn() : await this.#send(sending, slot)
      return known === undefined ? outcome : { pace: slot.pace(), ...outcome }
    } finally {
      slot.release('unanswered')
    }
  }

  async #send(sending: Sending, slot: Slot | null): Promise<AttemptOutcome> {
    const { run, task, id, call, argumentsText, cancelled, reports } = sending
    const { tools, clock } = this.#options
    // Nothing may wait between this check and the call.
    const hasLease = this.#lease.isFresh || (await this.#renewLease())
    if (!hasLease) return this.#notStarted()
    if (cancelled.signal.aborted || this.#isSuperseded(`${run}/${task}`, sending)) return this.#notStarted()
    const waitLeftMs = this.#waits.isEmpty ? 0 : this.#waits.leftMs(run, this.#serverOf(call), sending.index)
    if (waitLeftMs > 0) return { ...withdrawn(), withheldMs: Math.min(waitLeftMs, ownerHearsMs) }

    const startedAt = clock.monotonic()
    slot?.sent()
    const outcome = await (call.model === undefined
      ? tools.call(call, argumentsText, cancelled.signal, reports, sending.stepFiles)
      : takeModelTurn({ ...this.#options, blobs: this.#blobs }, { run, task, call }, cancelled.signal))
    const ms = Math.round(clock.monotonic() - startedAt)

    this.#lease.renewAhead()
    const timing = timingOf(outcome)
    const waitMs = timing?.requestedWaitMs
    if (waitMs !== undefined) this.#waits.add(run, this.#serverOf(call), waitMs || ownerHearsMs)
    slot?.release(callEndOf(outcome))
    const tag = call.isPolled ? pollTag(task, id) : undefined
    const end = await toAttemptOutcome(outcome, ms, { run, tag, isSealed: call.isSealed }, this.#blobs)
    return this.#withDetails(end, call, outcome, timing)
  }

  /** Adds what the owner needs to know about the call's outcome. */
  #withDetails(given: AttemptOutcome, call: ToolCall, outcome: Outcome, timing: Timing | null): AttemptOutcome {
    let end = given
    const hasFailed = end.kind === 'error' || end.kind === 'unknown'
    if (hasFailed) end = { ...end, ...failureFactsOf(outcome) }
    if (this.#serverOf(call) === builtinServerName) end = withBuiltinNote(end, outcome)
    if (timing === null) return withApiNotes(end, outcome)

    const isAskedToWait = end.kind === 'not-sent' && timing.requestedWaitMs !== undefined
    return { ...end, ...timing, ...(isAskedToWait && { cause: 'busy' as const }) }
  }

  #serverOf({ tool, model }: ToolCall): string | undefined {
    return model === undefined ? this.#options.tools.serverOf(tool) : undefined
  }

  /** A server may have asked for a wait on another node. */
  #noteWait(key: string): void {
    const { state, clock } = this.#options
    const task = state.tables.tasks.get(key)
    if (task?.serverWaitUntil !== undefined && task.attempt === undefined)
      this.#waits.add(
        key.slice(0, key.indexOf('/')),
        task.server,
        task.serverWaitUntil - clock.now(),
        state.appliedIndex,
      )
  }

  /** Whether the run has been paused or stopped, or this node has begun to drain, while an item waited in the queue. */
  #takesNoItems(run: string, task: string, index: number): boolean {
    const { state, self, isDraining, refusesSteps = isDraining } = this.#options
    return (state.appliedIndex >= index && holdsCallsBack(state.tables, run, task)) || refusesSteps(self.node)
  }

  #renewLease(): Promise<boolean> {
    return this.#lease.renew().then(
      () => true,
      () => false,
    )
  }

  #releaseIfDone(key: string): void {
    const reservation = this.#reservations.get(key)
    if (reservation === undefined) return
    const { state, self } = this.#options
    const task = state.tables.tasks.get(key)
    if (task?.node === self.node && task.finishedAt === undefined) return
    this.#reservations.delete(key)
    reservation.release()
  }

  #end(execution: Execution): void {
    const isRunning = execution.holdsDrain && execution.endedAt === null
    if (isRunning) execution.cancelled.abort()
    this.#releaseDrain(execution)
  }

  #releaseDrain(execution: Execution): void {
    if (!execution.holdsDrain) return
    execution.holdsDrain = false
    this.#options.traffic.end()
  }
}

function answerOf({ outcome, reports }: Execution, { wantsTask }: AttemptRequest): Promise<AttemptReport> {
  return wantsTask ? reports.taskOr(outcome) : outcome
}
