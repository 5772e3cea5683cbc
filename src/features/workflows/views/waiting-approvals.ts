/**
 * Finds the approval steps that wait or have waited, for the inbox, the alerts and the decisions. It does not load the
 * engine.
 */
import { nameOf } from '../../../model/identity/caller.ts'
import type { Definition, StepDefinition } from '../definition/schema.ts'
import { stepsOf } from '../definition/uses.ts'
import { tasksOf, type Run, type RunSpec, type Task, type WorkflowTables } from '../state/records.ts'
import { parseTaskKey, stepNameOf } from '../base/task-key.ts'

type Terms = Omit<NonNullable<StepDefinition['approval']>, 'message' | 'data'>

export type WaitingApproval = Terms & {
  /** `RUN:STEP` */
  readonly id: string
  readonly run: string
  /** The key of its task. */
  readonly step: string
  readonly workflow: string
  readonly principal: string | null
  readonly createdAt: number
  readonly expiresAt: number | null
  readonly finishedAt: number | null
  readonly status: 'pending' | 'approved' | 'rejected' | 'expired' | 'cancelled'
}

const cachedDefinitionsMax = 256

export class WaitingApprovals {
  readonly #tables: WorkflowTables
  /** Every update replaces a run's record, so the tasks of an unchanged run are read only once. */
  readonly #byRun = new WeakMap<Run, readonly WaitingApproval[]>()
  readonly #termsByDigest = new Map<string, ReadonlyMap<string, Terms>>()

  constructor(tables: WorkflowTables) {
    this.#tables = tables
  }

  all(): WaitingApproval[] {
    return this.#tables.unfinished.keys().flatMap((id) => this.of(id))
  }

  of(id: string): readonly WaitingApproval[] {
    return this.askedIn(id).filter(({ status }) => status === 'pending')
  }

  /** Includes those that have ended. */
  askedIn(id: string): readonly WaitingApproval[] {
    const spec = this.#tables.specs.get(id)
    const run = this.#tables.runs.get(id)
    if (spec === undefined || run === undefined) return []
    const asked = this.#byRun.get(run) ?? this.#find(spec)
    this.#byRun.set(run, asked)
    return asked
  }

  #find({ id: run, digest, workflow, context, createdAt }: RunSpec): WaitingApproval[] {
    const termsByStep = this.#termsOf(digest)
    if (termsByStep.size === 0) return []
    const ofRun = { run, workflow, principal: nameOf(context) }
    return [...tasksOf(this.#tables, run)].flatMap(([step, task]) => {
      const terms = termsByStep.get(stepNameOf(step))
      const status = terms === undefined || parseTaskKey(step).isCompensation ? null : statusOf(task)
      if (status === null) return []
      const { startedAt = createdAt, wakeAt: expiresAt = null, finishedAt = null } = task
      return { id: `${run}:${step}`, ...ofRun, step, ...terms, status, createdAt: startedAt, expiresAt, finishedAt }
    })
  }

  /** The approval steps of a definition, by name. */
  #termsOf(digest: string): ReadonlyMap<string, Terms> {
    const known = this.#termsByDigest.get(digest)
    if (known !== undefined) return known
    const termsByStep = new Map<string, Terms>()
    for (const { path, call } of stepsOf(JSON.parse(this.#tables.definitions.get(digest) ?? '{}') as Definition)) {
      if (call.approval === undefined) continue
      const { message: _message, data: _data, ...terms } = call.approval
      termsByStep.set(path.filter((_, index) => index % 2 === 1).join('.'), terms)
    }
    if (this.#termsByDigest.size >= cachedDefinitionsMax) this.#termsByDigest.clear()
    this.#termsByDigest.set(digest, termsByStep)
    return termsByStep
  }
}

/** Null if the task has asked nobody: it was skipped, has not started, or only stands for its items. */
function statusOf({ status, error, items, startedAt }: Task): WaitingApproval['status'] | null {
  if (status === 'waiting') return 'pending'
  if (items !== undefined || startedAt === undefined) return null
  if (status === 'succeeded') return 'approved'
  if (status === 'cancelled') return 'cancelled'
  if (error?.code === 'rejected') return 'rejected'
  return error?.code === 'timeout' ? 'expired' : null
}
