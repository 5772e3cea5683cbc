/**
 * Drives the engine of one run for one epoch. It repeats three things until the run ends or gets another owner:
 *
 * 1. Let the engine perform an iteration on the committed run and the new events (core/engine.ts).
 * 2. Commit the update, in a command that it shares with other runs (committer.ts).
 * 3. Perform the effects: set timers, send attempts (attempts.ts), and watch child runs. Their ends are the next
 *    events.
 *
 * Nothing here has to survive a crash. A new owner builds a new engine from the records, which then asks again for the
 * timers and for the outcomes of the open attempts.
 *
 * One node owns many runs, so no run may take all of it. turn-pacer.ts shares the event loop, run-capacity.ts shares the
 * memory, and probation.ts contains a run that kills its owners.
 */
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import { ValueError } from '../../../expressions/budget.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import type { Timer } from '../../../std/clock.ts'
import { atWallTime } from '../../../std/wall-timer.ts'
import type { RunBlobs } from '../runtime/run-blobs.ts'
import { hasUnknownOutcome } from '../core/compensation.ts'
import { RunEngine, type Turn } from '../core/engine.ts'
import type { Mask } from '../secret-hiding/secret-mask.ts'
import { checkNesting, depthOf } from '../core/nesting.ts'
import type { AttemptReport, ChildOutcome, Effect, EnginePorts, RunEvent } from '../core/ports.ts'
import { maskingOfOutputs } from '../core/redacted-data/masked-data.ts'
import { hasSecretInputs } from '../definition/secret-inputs.ts'
import { signalTarget } from '../definition/signal-target.ts'
import { isUnderParentKey, runMemory } from './run-memory.ts'
import { isPrivate } from '../secret-hiding/private-values.ts'
import { isQuarantined } from '../state/probation.ts'
import {
  canRetry,
  isFinished,
  tasksOf,
  wasRejected,
  type NewRun,
  type Payload,
  type Run,
  type RunRequest,
  type RunSpec,
  type RunUpdate,
  type WorkflowTables,
} from '../state/records.ts'
import { signalRound } from '../state/signals.ts'
import type { Attempts } from './attempts.ts'
import type { Committer } from './committer.ts'
import type { Definitions } from '../runtime/definitions.ts'
import type { Liveness } from '../runtime/liveness.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { RunAffinity } from '../runtime/run-affinity.ts'
import type { Probation } from './probation.ts'
import { RunClock } from './run-clock.ts'
import { endedSessionOf, prepareRetry, toleratesLostState } from './retries.ts'
import { isMixed, maskedRunOf, withMaskedRelatives } from '../runtime/relatives.ts'
import { ErrorMask } from '../secret-hiding/error-mask.ts'
import type { RunMasks } from '../secret-hiding/run-masks.ts'
import { quotaExceeded } from './run-quota.ts'
import { RunValues } from './run-values.ts'
import type { RunCapacity } from './run-capacity.ts'
import type { RunWatchers } from './run-watchers.ts'
import { signalTokens, signalUrl } from '../runtime/signal-url.ts'
import type { TurnPacer } from './turn-pacer.ts'
import type { ValueCache } from '../runtime/value-cache.ts'
import { traitsOf } from '../base/step-kinds.ts'

export type RunServices = {
  readonly options: RuntimeOptions
  readonly tables: WorkflowTables
  readonly blobs: RunBlobs
  readonly values: ValueCache<unknown>
  readonly definitions: Definitions
  readonly committer: Committer
  readonly capacity: RunCapacity
  readonly probation: Probation
  readonly pacer: TurnPacer
  readonly attempts: Attempts
  readonly liveness: Liveness
  readonly watchers: RunWatchers
  readonly masks: RunMasks
  /** Whether this node owns, or is starting, any run but this one. */
  hasOtherRuns(run: string): boolean
}

/**
 * Probation ends when a step finishes, or after this many iterations. After a quarantine it always lasts for all of
 * them.
 */
const probationTurns = 20
/** A change of status or a short step. */
const smallGrowthBytes = 2048

export class OwnedRun {
  readonly epoch: number
  readonly #spec: RunSpec
  readonly #services: RunServices
  readonly #values: RunValues
  readonly #clock: RunClock
  /** What the run held when this owner got it. */
  readonly #adoptedBytes: number
  #turnTime = 0
  readonly #stopped = new AbortController()
  readonly #timers = new Map<string, Timer>()
  #engine: RunEngine | undefined
  #wake: (() => void) | undefined
  #probationTurns: number
  #wasQuarantined = false
  #hasReadClock = false
  /** Whether errors must not show values. It is found once per iteration, at the first error. */
  #hidesValues: boolean | undefined
  #isUnderParentKey: boolean | undefined
  #firstTurn: Turn | undefined
  #mask: Mask | null = null
  /** The mask also hides remembered secrets, which a run gets only when it is admitted. */
  #maskedRevision: number | undefined | null = null

  constructor(spec: RunSpec, { epoch, isTakenOver }: { epoch: number; isTakenOver: boolean }, services: RunServices) {
    this.epoch = epoch
    this.#probationTurns = isTakenOver ? probationTurns : 0
    this.#spec = spec
    this.#services = services
    this.#adoptedBytes = services.capacity.bytesOf(spec.id)
    this.#clock = new RunClock(services.options)
    this.#values = new RunValues(spec.id, services, { hasQuota: spec.quota !== undefined })
  }

  /**
   * Performs the first iteration before the run is committed, as if the run were allowed to start. One commit then both
   * creates the run and starts its first attempts, and `drive` continues from there.
   *
   * Before that commit, this node's catalog and log time may be out of date. So this returns null if the iteration does
   * anything but finish tasks and start attempts. This object must then be dropped.
   */
  takeFirstTurn(): RunUpdate | null {
    const { options, pacer } = this.#services
    const now = options.clock.now()
    const progress = { status: 'running', phase: 'steps' } as const
    const run = { progress, owner: options.self, epoch: 1, sequence: 0, hasSlot: true, controls: [], updatedAt: now }
    const turn = pacer.measure(() => (this.#engine = this.#load(run)).turn(now, run))
    const { update } = turn
    if (update?.progress.status !== 'running' || update.children.length > 0) return null
    if (this.#hasReadClock || this.#values.hasUnwritten) return null
    const isPlain = update.tasks.every(([, task]) => task.status === 'succeeded' || task.attempt !== undefined)
    this.#firstTurn = turn
    return isPlain ? update : null
  }

  /** No update is in flight once this settles, so another driver may then take over within the same epoch. */
  async drive(): Promise<void> {
    const { options, committer, probation, masks } = this.#services
    if (this.#firstTurn !== undefined) this.#afterCommit(this.#firstTurn)
    this.#firstTurn = undefined
    await this.#fetchValues(this.#spec.id)
    if (this.#spec.isSealed) await options.sealer.prepare()
    const errorMask = new ErrorMask(this.#spec, options)
    for (let run = this.#current(); run !== undefined; run = this.#current()) {
      if (this.#needsMask(run)) {
        this.#maskedRevision = run.recalled?.revision
        this.#mask = await masks.of(this.#spec)
        continue
      }
      const isIdle = isQuarantined(run) || this.#engine?.hasWork(run) === false
      if (isIdle) {
        if (run.progress.status !== 'running') this.#values.release()
        await new Promise<void>((resolve) => (this.#wake = resolve))
        continue
      }
      const nodeBusy = this.#waitForNode()
      if (nodeBusy !== undefined) {
        await nodeBusy
        continue
      }

      if (run.quarantine !== undefined) this.#restartProbation()
      const isOnProbation = this.#probationTurns > 0
      const turn = isOnProbation
        ? await probation.guard({ run: this.#spec.id, epoch: this.epoch }, () => this.#turn())
        : this.#turn()
      if (turn === undefined) continue
      const { weight, effects } = turn
      const update = turn.update && this.#masked(turn.update, errorMask)
      if (isOnProbation) this.#countProbationTurn(update)

      const { unreadable } = this.#values
      if (unreadable !== null)
        throw new OperatingError('storage-failed', `blob ${unreadable} is missing or damaged here`)
      if (update !== null) {
        await this.#values.persist(update)
        const isApplied = await committer.commit(update, weight)
        if (!isApplied) return
      }
      this.#afterCommit({ update, effects })
    }
  }

  /** Undefined if the node has the time, the space in its commit queue and the memory for an iteration now. */
  #waitForNode(): Promise<unknown> | undefined {
    const { pacer, committer, capacity } = this.#services
    const busy = pacer.resting ?? committer.backlog
    if (busy !== undefined) return busy
    return this.#hasGrown ? capacity.makeRoom(quotaOwnerOf(this.#spec.context)) : undefined
  }

  #masked(update: RunUpdate, errorMask: ErrorMask): RunUpdate {
    const withoutSecrets = this.#mask?.update(update) ?? update
    return errorMask.apply(withoutSecrets)
  }

  #restartProbation(): void {
    this.#probationTurns = probationTurns
    this.#wasQuarantined = true
  }

  #countProbationTurn(update: RunUpdate | null): void {
    const hasFinishedStep = update?.tasks.some(([, { finishedAt }]) => finishedAt !== undefined)
    const endsEarly = hasFinishedStep && !this.#wasQuarantined
    this.#probationTurns = endsEarly ? 0 : this.#probationTurns - 1
  }

  async #fetchValues(id: string): Promise<void> {
    for (const run of withMaskedRelatives(this.#services.tables, id)) await this.#values.fetchAll(run)
  }

  #afterCommit({ update, effects }: Pick<Turn, 'update' | 'effects'>): void {
    if (update !== null) {
      this.#clock.entryApplied()
      this.#services.options.committed(this.#spec, update)
    }
    if (!this.#stopped.signal.aborted) for (const effect of effects) this.#perform(effect)
  }

  /** The committed record has changed. */
  wake(): void {
    this.#wake?.()
    this.#wake = undefined
  }

  stop(): void {
    this.#stopped.abort()
    for (const timer of this.#timers.values()) timer.cancel()
    this.#values.release()
    this.wake()
  }

  /**
   * Whether the run has grown under this owner. Only such a run is stopped, or deletes others, when memory is short.
   */
  get #hasGrown(): boolean {
    return this.#services.capacity.bytesOf(this.#spec.id) > this.#adoptedBytes + smallGrowthBytes
  }

  /** Why the run must stop, or null. */
  #overQuota(run: Run): string | null {
    const { tables, capacity } = this.#services
    const { id, quota, context } = this.#spec
    const refusal = this.#hasGrown ? capacity.refusalOfGrowth(quotaOwnerOf(context)) : null
    return refusal?.message ?? (quota === undefined ? null : quotaExceeded(tables, id, run))
  }

  /**
   * Stores a value. `finally` steps cannot be stopped, so for a one-off run they are checked for memory here instead.
   */
  #store(value: unknown): Payload {
    const { id, quota, context } = this.#spec
    const { tables, capacity } = this.#services
    const isChecked = quota !== undefined && tables.runs.get(id)?.progress.phase === 'finally'
    const refusal = isChecked ? capacity.refusalOfGrowth(quotaOwnerOf(context)) : null
    if (refusal !== null) throw new ValueError(refusal.message)
    return this.#values.store(value)
  }

  #current(): Run | undefined {
    const run = this.#services.tables.runs.get(this.#spec.id)
    return this.#stopped.signal.aborted || run?.epoch !== this.epoch || isFinished(run) ? undefined : run
  }

  #needsMask({ recalled }: Run): boolean {
    return this.#spec.isSealed === true && this.#maskedRevision !== recalled?.revision
  }

  #turn(): Turn | undefined {
    const run = this.#current()
    if (run === undefined || this.#needsMask(run)) return undefined
    const { pacer, options } = this.#services
    this.#turnTime = this.#clock.now()
    this.#hidesValues = undefined
    return pacer.measure(() => (this.#engine ??= this.#load(run)).turn(options.clock.now(), run))
  }

  #load(run: Run): RunEngine {
    const { options, tables, definitions, liveness } = this.#services
    const spec = this.#spec
    const affinity = new RunAffinity(spec, tables)
    const workflow = definitions.compiled(spec)
    // A run prefers this node's replicas only if this is its home node (runtime/liveness.ts), or the node has no other
    // run. An idle node owns every run that it receives, so otherwise one client's runs would all load one node.
    const isAtHome = liveness.ownerFor(spec.id)?.node === options.self.node
    // A parent and its children find the same replica by a hash, without asking each other.
    const hasFamily =
      spec.parent !== undefined || [...workflow.steps.values()].some(({ action }) => traitsOf(action).hasChildRun)
    const ports: EnginePorts = {
      host: {
        now: () => this.#now(),
        signalUrl: (step) => this.#signalUrl(step),
        reveal: (excerpt) => this.#reveal(excerpt),
      },
      memory: runMemory(this.#services, spec, () => this.#mask),
      masking: {
        ...options.tools.maskedValues,
        relative: (id) => maskedRunOf(this.#services, id),
        read: (id, payload) => (id === spec.id ? this.#values.read(payload) : this.#values.readOf(id, payload)),
      },
      store: (value) => this.#store(value),
      read: (payload) => this.#values.read(payload),
      output: (result) => this.#values.output(result),
      takeWork: () => this.#values.takeWork(),
      cached: (key, build) => this.#values.cached(key, build),
      route: (action, preferred, mayStay) => {
        const isLone = !hasFamily && !this.#services.hasOtherRuns(spec.id)
        return options.tools.route(action, preferred, mayStay && (isAtHome || isLone), affinity, isLone)
      },
      awaitsApproval: (task) => options.awaitsApproval?.(spec.id, task) === true,
      withdraw: (task, attempt) => this.#services.attempts.withdraw(spec.id, task, attempt),
      isUnderParentKey: () => (this.#isUnderParentKey ??= isUnderParentKey(tables, spec)),
      marksPrivate: (server) =>
        !options.answersAlike(server) || (!!spec.context.principal && options.hasConnectionPerUser(server)),
      queuesItems: true,
      isIdempotent: (tool) => options.tools.isIdempotent(tool),
      textBodiesOf: (tool) => options.tools.textBodiesOf(tool, spec.context),
      isReadOnly: (tool) => options.tools.isReadOnly(tool, spec.context),
      serverOf: (tool) => options.tools.serverOf(tool),
      toleratesLostState: (task) => toleratesLostState(this.#services, task),
      endedSessionOf: (child) => endedSessionOf(this.#services, spec, child),
      quotaExceeded: (record) => this.#overQuota(record),
      prepareChild: (workflow, inputs) => this.#prepareChild(workflow, inputs),
      reopenChild: (child, kind) => this.#reopenChild(child, kind),
      needsRollback(child) {
        const progress = tables.runs.get(child)?.progress
        const hasEffects = progress?.stop === undefined || progress.status === 'compensation-failed'
        return hasEffects && tables.specs.get(child)?.isReversible === true
      },
    }
    const tasks = tasksOf(tables, spec.id)
    return new RunEngine({ spec, run, tasks, workflow, ports, now: options.clock.now() })
  }

  #now(): number {
    this.#hasReadClock = true
    return this.#turnTime
  }

  /**
   * What an error may show of a value: nothing if the run may have secrets or private values. Errors are stored as
   * plain text, and reach lists and alerts.
   */
  #reveal(excerpt: string): string | null {
    const { options, definitions } = this.#services
    const spec = this.#spec
    const mayHaveSecrets = spec.isSealed === true || hasSecretInputs(definitions.compiled(spec).definition)
    this.#hidesValues ??= mayHaveSecrets || isPrivate(options, spec)
    return this.#hidesValues ? null : excerpt.replaceAll(signalTokens, redacted)
  }

  #signalUrl(step: string): string {
    const { options, definitions, tables } = this.#services
    const { id } = this.#spec
    signalTarget(definitions.compiled(this.#spec), step)
    if (!options.sealer.hasKey)
      throw new ValueError('the signing key is gone; apply the workflow again with "quorate workflow apply"')
    return signalUrl(options, { id, step, round: signalRound(tables, id, step) })
  }

  #prepareChild(workflow: string, given: unknown): NewRun {
    const { definitions, liveness, capacity, options } = this.#services
    const { id } = this.#spec
    const context = options.contextOf?.(this.#spec) ?? this.#spec.context
    const parent = { run: id, depth: depthOf(this.#spec) + 1 }
    const refusal = capacity.refusalOfStart(quotaOwnerOf(context), 0, 'growingRuns')
    if (refusal !== null) throw new ValueError(refusal.message)
    try {
      checkNesting(workflow, { parent, context })
      const { spec, inputs } = definitions.prepareRun(workflow, given, context)
      options.admitStart?.(workflow, given, context)
      this.#checkCapacityFor(spec)
      const isSealed = this.#spec.isSealed ?? (options.sealer.hasKey ? spec.isSealed : undefined)
      return {
        spec: { ...spec, context, parent, isSealed, inputs: this.#values.store(inputs, spec.id, isSealed) },
        owner: liveness.ownerFor(spec.id),
      }
    } catch (error) {
      throw error instanceof OperatingError ? new ValueError(error.message) : error
    }
  }

  /** A child would wait for good if its own ancestors held every place in its concurrency group. */
  #checkCapacityFor({ workflow, concurrency }: Pick<RunSpec, 'workflow' | 'concurrency'>): void {
    if (concurrency === undefined) return
    const { specs } = this.#services.tables
    let held = 0
    for (let spec: RunSpec | undefined = this.#spec; spec !== undefined; spec = specs.get(spec.parent?.run ?? ''))
      if (spec.concurrency?.group === concurrency.group) held++
    if (held >= concurrency.max)
      throw new ValueError(
        `workflow "${workflow}" would wait for its own parent; give the child another concurrency key`,
      )
  }

  #reopenChild(id: string, kind: 'retry' | 'rollback'): RunRequest {
    const { tables } = this.#services
    const spec = tables.specs.get(id)
    const run = tables.runs.get(id)
    if (spec === undefined || run === undefined) return { kind }
    const followsLatest = tables.runs.get(this.#spec.id)?.followsLatest === true
    const isMended = followsLatest && run.progress.status === 'compensation-failed'
    if (kind === 'rollback' ? !isMended : !canRetry(run)) return { kind }
    try {
      const latest = followsLatest ? { inputs: this.#values.readOf(id, spec.inputs) } : null
      const retry = prepareRetry(this.#services, { spec, run }, { keep: [], latest })
      return {
        kind: 'retry',
        plan: retry.plan(retry.inputs === undefined ? undefined : this.#values.store(retry.inputs, id)),
      }
    } catch (error) {
      throw error instanceof OperatingError ? new ValueError(error.message) : error
    }
  }

  #push(event: RunEvent): void {
    this.#engine?.push(event)
    this.wake()
  }

  #perform(effect: Effect): void {
    const { attempts, options } = this.#services
    const { task } = effect
    if (effect.kind === 'attempt') {
      const report = (outcome: AttemptReport): void =>
        this.#push({ kind: 'attempt', task, id: effect.attempt.id, outcome })
      void attempts.follow({ spec: this.#spec, effect, stopped: this.#stopped.signal, report })
    } else if (effect.kind === 'child') {
      // After an error the run is loaded afresh.
      this.#childOutcome(effect.run).then(
        (outcome) => this.#push({ kind: 'child', task, outcome }),
        () => this.stop(),
      )
    } else {
      this.#timers.get(task)?.cancel()
      this.#timers.set(
        task,
        atWallTime(options.clock, effect.at, () => this.#push({ kind: 'timer', task })),
      )
    }
  }

  async #childOutcome(id: string): Promise<ChildOutcome> {
    const { watchers, tables, blobs, definitions } = this.#services
    await watchers.until(id, isFinished, this.#stopped.signal)
    const child = tables.runs.get(id)
    if (child === undefined) return null
    const { status, outputs = 'null', error } = child.progress
    const tasks = tasksOf(tables, id)
    const isInDoubt = hasUnknownOutcome(child.progress, tasks)
    const hasUnrepeatableTask = [...tasks.values()].some((task) => task.isUnrepeatable)
    const isRejected = wasRejected(child.progress) && status !== 'compensation-failed'
    const spec = tables.specs.get(id)
    const masking = spec && maskingOfOutputs({ spec, run: child }, tasks, () => definitions.compiled(spec))
    if (isMixed(masking)) await this.#fetchValues(id)
    return {
      status,
      error,
      hasUnrepeatableTask,
      isInDoubt,
      isRejected,
      ...masking,
      outputs: await blobs.text(id, outputs),
    }
  }
}
