/** The workflow runtime of one node. It follows the replicated state and drives the runs that this process owns. */
import { OperatingError } from '../../../model/operating-error.ts'
import { acrossElection } from '../../../state/across-election.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import { heapShare } from '../../../std/heap/heap-share.ts'
import { pause } from '../../../std/pause.ts'
import { RunBlobs } from '../runtime/run-blobs.ts'
import { isFinished, isSameIncarnation, type RunSpec, type RunUpdate, type WorkflowTables } from '../state/records.ts'
import type { StartResult } from '../state/runs.ts'
import { Assignments } from '../leader/assignments.ts'
import { Attempts } from '../owner/attempts.ts'
import { Committer } from '../owner/committer.ts'
import { Definitions } from '../runtime/definitions.ts'
import { Executor } from '../executor/executor.ts'
import { Job } from '../runtime/job.ts'
import { Liveness } from '../runtime/liveness.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { OwnedRun, type RunServices } from '../owner/owned-run.ts'
import { Probation } from '../owner/probation.ts'
import { deleteExpiredRuns, needsRecords } from '../leader/retention.ts'
import { RevokedRuns } from '../leader/revoked-runs.ts'
import { RunMasks } from '../secret-hiding/run-masks.ts'
import { RunCapacity } from '../owner/run-capacity.ts'
import { RunWatchers } from '../owner/run-watchers.ts'
import { Schedules } from '../leader/schedules.ts'
import { TurnPacer } from '../owner/turn-pacer.ts'
import { ValueCache } from '../runtime/value-cache.ts'
import { WaitingApprovals } from '../views/waiting-approvals.ts'
import { DeletionOrder } from '../owner/deletion-order.ts'

const tickMs = 250
const reloadMs = 1000
const revocationsMs = 1000

export class WorkflowRuntime implements RunServices {
  readonly options: RuntimeOptions
  readonly tables: WorkflowTables
  readonly blobs: RunBlobs
  readonly values = new ValueCache<unknown>(heapShare(1 / 6, 256 * 1024 * 1024))
  readonly definitions: Definitions
  readonly committer: Committer
  readonly capacity: RunCapacity
  readonly pacer: TurnPacer
  readonly probation: Probation
  readonly attempts: Attempts
  readonly liveness: Liveness
  readonly watchers: RunWatchers
  readonly executor: Executor
  readonly approvals: WaitingApprovals
  readonly masks = new RunMasks(this)
  readonly schedules = new Schedules(this)
  readonly #assignments: Assignments
  readonly #jobs: Record<'tick' | 'assignments' | 'schedules' | 'retention' | 'revocations', Job>
  readonly #owned = new ChurningMap<string, OwnedRun>()
  /** Runs whose first iteration is being committed together with their start. */
  readonly #prepared = new ChurningMap<string, OwnedRun>()
  #starting = 0
  readonly #stopped = new AbortController()
  readonly #unwatch: () => void

  constructor(options: RuntimeOptions) {
    const { state } = options
    this.options = options
    this.tables = state.tables
    this.blobs = new RunBlobs(options)
    this.definitions = new Definitions(options)
    this.committer = new Committer(options, this.#stopped.signal)
    this.capacity = new RunCapacity(options)
    this.pacer = new TurnPacer(options)
    this.probation = new Probation(options, this.pacer, this.#stopped.signal)
    this.liveness = new Liveness(options)
    this.attempts = new Attempts(options, this.blobs, this.liveness)
    this.watchers = new RunWatchers(state.tables)
    this.approvals = new WaitingApprovals(state.tables)
    this.executor = new Executor(options, this.blobs)
    this.#assignments = new Assignments(options, this.liveness)
    const revoked = new RevokedRuns(options)
    const deletionOrder = new DeletionOrder(state.tables)
    this.#jobs = {
      tick: new Job('tick', options, () => this.#tick()),
      assignments: new Job('assignments', options, () => this.#assignments.reassign()),
      schedules: new Job('schedules', options, () => this.schedules.fireDue()),
      retention: new Job('retention', options, () => deleteExpiredRuns(options, deletionOrder)),
      revocations: new Job('revocations', options, () => revoked.cancel()),
    }
    let lacksRecords = needsRecords(state)
    this.#unwatch = state.watch(({ keys, restored }) => {
      if (restored) this.executor.stateReplaced()
      this.executor.tasksChanged(keys.tasks)
      for (const id of keys.runs) this.capacity.runChanged(id)
      for (const id of keys.runs) this.#runChanged(id, !restored && keys.unfinished.has(id))
      if (keys.unfinished.size > 0) this.#jobs.tick.runWithin(tickMs)
      // A schedule that was orphaned before the upgrade has no timer, and its new record must say so.
      const wasSeeded = lacksRecords && !needsRecords(state)
      lacksRecords = needsRecords(state)
      if (keys.schedules.size > 0 || wasSeeded) this.#jobs.schedules.runWithin(0)
      if (keys.finished.size > 0) deletionOrder.update(keys.finished)
      if (keys.finished.size > 0 || lacksRecords) this.#jobs.retention.runWithin(lacksRecords ? 0 : tickMs)
    })
    for (const id of this.tables.unfinished.keys()) this.#runChanged(id)
    this.leadershipChanged()
  }

  /**
   * Commits the start of a run. A node with nothing else to do owns the run itself, because it learns of its own
   * commits first. `text` is the definition of a one-off run.
   */
  async start(spec: RunSpec, timeoutMs: number | undefined, text?: string): Promise<StartResult> {
    const { state, self, retention } = this.options
    const isIdle = this.#starting === 0 && this.attempts.isIdle && this.committer.isIdle
    const owner = this.liveness.ownerFor(spec.id, isIdle ? self.node : undefined)
    this.#starting += 1
    try {
      await this.capacity.admit(spec, text)
      await this.committer.nextCommand()
      const keyTtlMs = retention.idempotencyTtlMs
      if (text !== undefined)
        return await acrossElection(
          () => state.propose('startOnce', { spec, owner, text, keyTtlMs }, { timeoutMs }),
          this.options,
        )
      const update = isSameIncarnation(owner, self) ? await this.pacer.run(() => this.#prepare(spec)) : null
      if (update === null)
        return await acrossElection(() => state.propose('start', { spec, owner }, { timeoutMs }), this.options)
      return await acrossElection(
        () => state.propose('startWithTurn', { spec, owner, update }, { timeoutMs }),
        this.options,
      )
    } finally {
      this.#starting -= 1
      this.capacity.runChanged(spec.id)
      // The watcher may be told after the proposal has resolved.
      if (this.#prepared.get(spec.id) !== undefined && !this.#stopped.signal.aborted) this.#runChanged(spec.id)
      this.#prepared.delete(spec.id)
    }
  }

  /**
   * Performs the first iteration of a simple run before its start is committed, to save a commit. Null if it cannot.
   */
  #prepare(spec: RunSpec): RunUpdate | null {
    const isPlain = typeof spec.inputs === 'string' && !spec.isSealed && spec.concurrency === undefined
    // Before the commit, this node may still hold a key that has been freed or forgotten.
    if (!isPlain || spec.memory !== undefined) return null
    const owned = new OwnedRun(spec, { epoch: 1, isTakenOver: false }, this)
    const update = owned.takeFirstTurn()
    if (update === null) owned.stop()
    else this.#prepared.set(spec.id, owned)
    return update
  }

  hasOtherRuns(run: string): boolean {
    return this.#starting > 1 || [this.#owned, this.#prepared].some((runs) => runs.size > Number(runs.has(run)))
  }

  leadershipChanged(): void {
    for (const job of Object.values(this.#jobs)) job.runWithin(0)
  }

  stop(): void {
    this.#unwatch()
    for (const owned of this.#owned.values()) owned.stop()
    this.#owned.clear()
    this.#stopped.abort()
    for (const part of [...Object.values(this.#jobs), this.executor, this.watchers]) part.stop()
  }

  #tick(): number | null {
    if (this.tables.unfinished.size === 0) {
      this.liveness.reset()
      return null
    }
    for (const part of [this.liveness, this.attempts, this.executor, this.probation]) part.tick()
    if (this.options.isLeader()) {
      this.#jobs.assignments.runWithin(0)
      this.#jobs.revocations.runWithin(revocationsMs)
    }
    return tickMs
  }

  /** `hasOpened`: the run has only just become unfinished. */
  #runChanged(id: string, hasOpened = false): void {
    const run = this.tables.runs.get(id)
    this.watchers.changed(id)
    if (run !== undefined) this.#assignments.observe(run)
    if (run !== undefined) this.probation.observe(id, run)
    const ended = run !== undefined && isFinished(run) ? this.tables.specs.get(id) : undefined
    // The retry of a failed run must still learn that a URL has lost its session.
    if (ended && (ended.hasOwnSession || run?.progress.status !== 'failed')) this.options.endSession(ended)
    const isMine = run !== undefined && !isFinished(run) && isSameIncarnation(run.owner, this.options.self)
    const owned = this.#owned.get(id)
    if (isMine && owned?.epoch === run.epoch) return owned.wake()
    owned?.stop()
    this.#owned.delete(id)
    const prepared = this.#prepared.get(id)
    if (run !== undefined) this.#prepared.delete(id)
    if (!isMine) return
    const isPrepared = prepared !== undefined && run.epoch === 1 && run.sequence === 1
    // A retry or a rollback also begins an epoch, but no owner was lost.
    const isReopened = hasOpened && run.retriedAt === run.updatedAt
    const tenure = { epoch: run.epoch, isTakenOver: run.epoch > 1 && !isReopened }
    void this.#drive(id, isPrepared ? prepared : new OwnedRun(this.tables.specs.get(id) as RunSpec, tenure, this))
  }

  /** After an error, everything in memory is dropped and the run is loaded again from the replicated state. */
  async #drive(id: string, owned: OwnedRun): Promise<void> {
    const { log, clock } = this.options
    this.#owned.set(id, owned)
    try {
      await owned.drive()
    } catch (error) {
      log[error instanceof OperatingError ? 'warn' : 'error']('run-interrupted', { run: id, error })
    }
    owned.stop()
    if (this.#owned.get(id) === owned) await pause(reloadMs, { clock, signal: this.#stopped.signal })
    if (this.#owned.get(id) !== owned) return
    this.#owned.delete(id)
    this.#runChanged(id)
  }
}
