/** Finds the approval steps that wait, for the inbox, the alerts and the decisions. It does not load the engine. */
import { nameOf } from '../../../model/caller.ts'
import type { Definition, StepDefinition } from '../definition/schema.ts'
import { stepsOf } from '../definition/uses.ts'
import { tasksOf, type Run, type RunSpec, type WorkflowTables } from '../state/records.ts'
import { stepNameOf } from '../state/task-key.ts'

type Terms = Omit<NonNullable<StepDefinition['approval']>, 'message'>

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
    const [spec, run] = [this.#tables.specs.get(id), this.#tables.runs.get(id)]
    if (spec === undefined || run === undefined) return []
    const waiting = this.#byRun.get(run) ?? this.#find(spec)
    this.#byRun.set(run, waiting)
    return waiting
  }

  #find({ id: run, digest, workflow, context, createdAt }: RunSpec): WaitingApproval[] {
    const termsByStep = this.#termsOf(digest)
    if (termsByStep.size === 0) return []
    const ofRun = { run, workflow, principal: nameOf(context) }
    return [...tasksOf(this.#tables, run)].flatMap(([step, { status, startedAt = createdAt, wakeAt = null }]) => {
      const terms = status === 'waiting' ? termsByStep.get(stepNameOf(step)) : undefined
      return terms ? { id: `${run}:${step}`, ...ofRun, step, ...terms, createdAt: startedAt, expiresAt: wakeAt } : []
    })
  }

  /** The approval steps of a definition, by name. */
  #termsOf(digest: string): ReadonlyMap<string, Terms> {
    const known = this.#termsByDigest.get(digest)
    if (known !== undefined) return known
    const termsByStep = new Map<string, Terms>()
    for (const { path, call } of stepsOf(JSON.parse(this.#tables.definitions.get(digest) ?? '{}') as Definition)) {
      if (call.approval === undefined) continue
      const { message: _message, ...terms } = call.approval
      termsByStep.set(path.filter((_, index) => index % 2 === 1).join('.'), terms)
    }
    if (this.#termsByDigest.size >= cachedDefinitionsMax) this.#termsByDigest.clear()
    this.#termsByDigest.set(digest, termsByStep)
    return termsByStep
  }
}
