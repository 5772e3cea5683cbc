/** Starts runs, waits for them and shows them. */
import { canonicalize } from 'json-canonicalize'
import { callerKeys, quotaOwnerOf } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal, RequestContext } from '../../../model/identity/principal.ts'
import { refusingOverBudget } from '../../../model/over-budget.ts'
import { checkValue as checkBudget, stringifyJson } from '../../../std/json/json-budget.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { hashOf } from '../../../blobs/keys.ts'
import { runTraceId } from '../../observability/tracing/run-spans.ts'
import { checkNesting } from '../core/nesting.ts'
import type { WorkflowRuntime } from './runtime.ts'
import { collectProgress } from '../executor/tool-progress.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { limits, quota } from '../base/limits.ts'
import { isRestrictedRun, isRunOf, runNotFound } from '../state/run-owner.ts'
import type { ReportView, RunSummary, RunView, TaskView } from '../api/schemas.ts'
import { isFinished, tasksOf, type Run, type RunSpec, type RunStatus, type Task } from '../state/records.ts'
import { stepNameOf } from '../base/task-key.ts'
import { needsAttention } from '../views/attention.ts'
import { reportOf, type ResourcesOf } from '../views/report.ts'
import { maskedRun, maskedTask, type ViewMask } from '../secret-hiding/masked-views.ts'
import {
  loadValues,
  openOrOmit,
  payloadsOf,
  prefilledRequests,
  runView,
  summaryOf,
  taskView,
  type RunSnapshot,
} from '../views/run.ts'
import { isPrivateFrom, withholding } from '../secret-hiding/private-values.ts'
import { printExact } from '../../../std/json/exact-json.ts'
import { scopedKey } from '../../../operations/scoped-key.ts'
import type { PreparedRun } from '../runtime/definitions.ts'
import type { RecordView } from '../api/record-schema.ts'
import { maskedReadOf, maskedReadWarning } from '../state/masked-read.ts'
import { recordView } from '../views/record/view.ts'
import { toleratedFailuresOf } from '../state/tolerated.ts'
import { parseTime } from '../../../operations/times.ts'

/** Whether a principal may read or operate the runs of others. */
export type RunAccess = (principal: Principal, permission: 'read' | 'operate' | 'admin') => boolean

type RunFilter = {
  readonly attention?: 'approval' | 'failure' | undefined
  readonly workflow?: string | undefined
  readonly status?: RunStatus | undefined
  readonly key?: string | undefined
  readonly since?: string | number | undefined
  readonly until?: string | number | undefined
  readonly after?: string | undefined
  readonly limit: number
}

/** The definition of a one-off run. */
export type OneOff = {
  readonly compiled: CompiledWorkflow
  readonly text: string
  readonly quota: RunSpec['quota']
  /** Throws `bad-request` if the run cannot start now. A repeated request still finds its run. */
  readonly check: () => void
}

/**
 * Inputs up to this size are hashed with sorted keys. Sorting larger ones would block the node, so a repeated request
 * must list their keys in the same order.
 */
const canonicalValuesMax = 200_000

export class RunService {
  readonly #runtime: WorkflowRuntime
  readonly #access: RunAccess
  /** Lists are polled, and a run can have 50,000 tasks. */
  readonly #toleratedCounts = new WeakMap<Run, number>()

  constructor(runtime: WorkflowRuntime, access: RunAccess) {
    this.#runtime = runtime
    this.#access = access
  }

  /** Returns the id of the run. The usual case costs one commit and no read barrier. */
  async start(name: string, inputs: unknown, context: OperationContext, oneOff?: OneOff): Promise<string> {
    const { pacer, tables, options } = this.#runtime
    const values = await pacer.run(() => checkValue('inputs', inputs))
    const { request, idempotencyKey, timeoutMs } = context
    checkNesting(name, { context: request })
    const idempotency =
      idempotencyKey === null
        ? undefined
        : {
            key: runKey(request, name, idempotencyKey),
            holder: quotaOwnerOf(request),
            inputsHash: await pacer.run(() =>
              hashOf(
                (oneOff?.text ?? '') +
                  printExact(() => (values > canonicalValuesMax ? JSON.stringify(inputs) : canonicalize(inputs))),
              ),
            ),
          }
    try {
      return await this.#start(name, inputs, idempotency, context, oneOff)
    } catch (error) {
      if (!(error instanceof OperatingError) || !['not-found', 'bad-request', 'conflict'].includes(error.code))
        throw error
    }
    // This node may not have applied the latest definition yet.
    await options.state.barrier(timeoutMs)
    // A repeated request finds its run even if the definition has changed since.
    const earlier = idempotency && tables.specs.get(tables.runKeys.get(idempotency.key) ?? '')
    if (earlier !== undefined && earlier.idempotency?.inputsHash === idempotency?.inputsHash) return earlier.id
    const expired = idempotency && tables.expiredRuns.get(idempotency.key)
    if (expired !== undefined && expired.inputsHash === idempotency?.inputsHash) return expired.id
    return this.#start(name, inputs, idempotency, context, oneOff)
  }

  /** What is left of the run of a repeated start, if retention has deleted it. */
  expired(workflow: string, { request, idempotencyKey }: OperationContext): RunSummary | undefined {
    if (idempotencyKey === null) return undefined
    const record = this.#runtime.tables.expiredRuns.get(runKey(request, workflow, idempotencyKey))
    if (record === undefined) return undefined
    const { id, version, status, createdAt, finishedAt, traceparent } = record
    const traceId = runTraceId({ id, context: { principal: null, ...(traceparent && { traceparent }) } })
    return {
      id,
      workflow,
      version,
      status,
      owner: null,
      traceId,
      createdAt,
      updatedAt: finishedAt,
      finishedAt,
      deleted: true,
    }
  }

  async #start(
    name: string,
    given: unknown,
    idempotency: RunSpec['idempotency'],
    context: OperationContext,
    oneOff: OneOff | undefined,
  ): Promise<string> {
    const { definitions, pacer } = this.#runtime
    const prepared = await pacer.run(() => {
      if (oneOff === undefined) return definitions.prepareRun(name, given, context.request)
      oneOff.check()
      return definitions.prepareOneOff(name, given, oneOff.compiled, oneOff.text)
    })
    return this.startPrepared(prepared, idempotency, context, oneOff)
  }

  /** Resolves once a majority has the run. Throws `conflict` if the definition has changed since it was prepared. */
  async startPrepared(
    prepared: PreparedRun,
    idempotency: RunSpec['idempotency'],
    { request, timeoutMs }: Pick<OperationContext, 'request' | 'timeoutMs'>,
    oneOff?: OneOff,
  ): Promise<string> {
    const { blobs, pacer } = this.#runtime
    const name = prepared.spec.workflow
    const text = await pacer.run(() => textWithinBudget('inputs', prepared.inputs))
    const inputs = await blobs.put(prepared.spec.id, text, prepared.spec.isSealed)
    const spec = {
      ...prepared.spec,
      inputs,
      context: request,
      ...(idempotency && { idempotency }),
      ...(oneOff?.quota && { quota: oneOff.quota }),
    }
    const result = await this.#runtime.start(spec, timeoutMs, oneOff?.text)
    if ('id' in result) return result.id
    if (result.refused === 'key-reused')
      throw new OperatingError(
        'bad-request',
        `the idempotency key was already used with different inputs${oneOff ? ' or steps' : ''}`,
      )
    if (result.refused === 'over-quota')
      throw new OperatingError(
        'overloaded',
        `you have ${quota.unfinishedRuns} unfinished one-off runs, which is the limit; wait for one to end, or cancel one`,
        { retry: 'after' },
      )
    if (result.refused === 'definition-changed')
      throw new OperatingError('conflict', `workflow "${name}" changed while the run was starting; try again`)
    if (result.refused === 'too-many-keys')
      throw new OperatingError(
        'overloaded',
        `the cluster holds ${limits.expiredRunKeys} keys of deleted runs; retry later or lower orchestration.idempotencyTtlMs`,
        { retry: 'after' },
      )
    throw new OperatingError('overloaded', `the limit of ${limits.unfinishedRuns} unfinished runs is reached`, {
      retry: 'after',
    })
  }

  /** Waits until the run ends, or it or a descendant needs a person. Reports the finished steps meanwhile. */
  async settled(
    id: string,
    { signal, progress, via }: OperationContext,
    { throughApprovals = false, untilHeld = false } = {},
  ): Promise<void> {
    const { watchers, tables } = this.#runtime
    function needsPerson(member: string): boolean {
      const run = tables.runs.get(member)
      if (run === undefined || run.controls.length > 0) return false
      return run.progress.status === 'paused' || (run.progress.needsApproval === true && !throughApprovals)
    }
    let isSettled = this.#descendants(id).some(needsPerson)
    const stopReporting = via === 'http' ? undefined : this.#reportProgress(id, progress)
    const onHeld = (): void => {
      isSettled = true
      watchers.changed(id)
    }
    const stopWatching = untilHeld ? this.#watchHeldCalls(id, onHeld) : undefined
    await watchers.until(id, (run, changed) => (isSettled ||= isFinished(run) || needsPerson(changed)), signal)
    stopWatching?.()
    stopReporting?.()
    if (isSettled || !tables.unfinished.has(id)) return
    throw new OperatingError(signal.aborted ? 'cancelled' : 'outcome-unknown', `stopped waiting; run ${id} continues`, {
      details: { run: id },
    })
  }

  /** Whom the run or one of its descendants waits for, if anybody. */
  awaitedPerson(id: string): 'approver' | 'operator' | undefined {
    const { runs, tasks } = this.#runtime.tables
    const members = [id, ...this.#descendants(id)]
    if (members.some((run) => runs.get(run)?.progress.status === 'paused')) return 'operator'
    const needsApproval = (run: string): boolean =>
      runs.get(run)?.progress.needsApproval === true || tasks.values({ prefix: `${run}/` }).some(isHeldByPolicy)
    return members.some(needsApproval) ? 'approver' : undefined
  }

  /** Reports that a policy holds a call of the run or a descendant. The run's own status does not show it. */
  #watchHeldCalls(id: string, onHeld: () => void): () => void {
    const { tables, options } = this.#runtime
    const members = (): string[] => [id, ...this.#descendants(id)]
    const isHeld = (key: string): boolean => isHeldByPolicy(tables.tasks.get(key))
    if (members().some((run) => tables.tasks.keys({ prefix: `${run}/` }).some(isHeld))) onHeld()
    return options.state.watch(({ keys }) => {
      for (const key of keys.tasks) if (isHeld(key) && members().some((run) => key.startsWith(`${run}/`))) onHeld()
    })
  }

  #reportProgress(id: string, progress: OperationContext['progress']): () => void {
    const { tables, options } = this.#runtime
    const { edges } = this.snapshot(id).workflow
    const steps = new Set([...edges.steps.keys(), ...edges.finally.keys()])
    const finished = new Set<string>()
    const look = (name: string): void => {
      const task = steps.has(name) && !finished.has(name) ? tables.tasks.get(`${id}/${name}`) : undefined
      if (task?.finishedAt !== undefined)
        progress({ progress: finished.add(name).size, total: steps.size, message: `${name} ${task.status}` })
    }
    progress({ progress: 0, total: steps.size, message: `run ${id} started` })
    for (const name of steps.keys()) look(name)
    return options.state.watch(({ keys }) => {
      if (keys.runs.has(id)) for (const key of keys.tasks) if (key.startsWith(id)) look(key.slice(id.length + 1))
    })
  }

  /** For MCP tasks, which are not operations and so do not pass `checkOwnership`. */
  authorize(id: string, { principal }: RequestContext, permission: 'read' | 'operate'): void {
    const { spec } = this.find(id)
    const needed = isRestrictedRun(spec) ? 'admin' : permission
    if (principal !== null && !isRunOf(spec, principal) && !this.#access(principal, needed)) throw runNotFound(id)
  }

  withholdsValues(id: string, reader: RequestContext | undefined): boolean {
    const principal = reader?.principal
    if (!principal || this.#access(principal, 'operate')) return false
    return isPrivateFrom(this.#runtime.options, this.find(id).spec, principal)
  }

  /** For a response that is nothing but values. */
  authorizeValues(id: string, reader: RequestContext): void {
    if (this.withholdsValues(id, reader))
      throw new OperatingError('denied', `the results and files of run ${id} need the "operate" permission`)
  }

  /** Steps act as the principal that started the run, so nobody else may choose new steps for it, except an admin. */
  authorizeRedefinition(spec: RunSpec, { principal }: RequestContext): void {
    if (principal === null || isRunOf(spec, principal) || this.#access(principal, 'admin')) return
    throw new OperatingError(
      'denied',
      `run ${spec.id} acts as the principal that started it; only that principal or an admin may retry it on the latest definition`,
    )
  }

  find(id: string): { spec: RunSpec; run: Run } {
    const { specs, runs } = this.#runtime.tables
    const spec = specs.get(id)
    const run = runs.get(id)
    if (spec === undefined || run === undefined) throw runNotFound(id)
    return { spec, run }
  }

  snapshot(id: string): RunSnapshot {
    const { tables, definitions } = this.#runtime
    const { spec, run } = this.find(id)
    return { spec, run, tasks: tasksOf(tables, id), workflow: definitions.compiled(spec) }
  }

  summary(id: string, reader?: RequestContext): RunSummary {
    const found = this.find(id)
    const summary = { ...summaryOf(found), toleratedFailures: this.#toleratedFailures(found) }
    const isWithheld = summary.error !== undefined && this.withholdsValues(id, reader)
    return isWithheld ? { ...summary, error: withholding.failure(summary.error) } : summary
  }

  #toleratedFailures({ spec, run }: Pick<RunSnapshot, 'spec' | 'run'>): number | undefined {
    if (run.progress.status !== 'succeeded') return undefined
    const count = this.#toleratedCounts.get(run) ?? toleratedFailuresOf(this.#runtime.tables, spec.id).length
    this.#toleratedCounts.set(run, count)
    return count || undefined
  }

  /** A workflow's record (state/record/) covers everybody's runs, so it needs the `read` permission. */
  record(name: string, { principal }: RequestContext): RecordView | undefined {
    const { tables, options } = this.#runtime
    const may = (permission: 'read' | 'admin'): boolean => principal === null || this.#access(principal, permission)
    const record = tables.records.get(name)
    if (record === undefined || !may('read')) return undefined
    const { stillMasks } = options.tools.maskedValues
    return recordView({ tables, name, record, now: options.clock.now() }, { isAdmin: may('admin'), stillMasks })
  }

  list(
    { workflow, status, attention, key, since, until, after, limit }: RunFilter,
    { isVisible, request }: Pick<OperationContext, 'isVisible' | 'request'>,
  ): { runs: RunSummary[]; next: string | undefined } {
    const { specs, runs } = this.#runtime.tables
    const isFiltered = [isVisible, workflow, status, attention, key, since, until].some(
      (filter) => filter !== undefined,
    )
    const now = this.#runtime.options.clock.now()
    const from = since === undefined ? -Infinity : parseTime('since', since, now)
    const to = until === undefined ? Infinity : parseTime('until', until, now)
    const isInRange = (time = NaN): boolean => from <= time && time <= to
    const ids = specs
      .keys({ reverse: true, after, limit: isFiltered ? undefined : limit + 1 })
      .filter((id) => isVisible?.(id) !== false)
      .filter((id) => workflow === undefined || specs.get(id)?.workflow === workflow)
      .filter((id) => isInRange(specs.get(id)?.createdAt))
      .filter((id) => status === undefined || runs.get(id)?.progress.status === status)
      .filter((id) => attention === undefined || needsAttention(attention, runs.get(id), now))
      .filter((id) => key === undefined || wasStartedWith(specs.get(id), key))
    return {
      runs: ids.slice(0, limit).map((id) => this.summary(id, request)),
      next: ids.length > limit ? ids[limit - 1] : undefined,
    }
  }

  async show(id: string, { values, reader }: { values: boolean; reader?: RequestContext }): Promise<RunView> {
    const { snapshot, mask } = await this.#prepareView(this.snapshot(id), reader)
    const { blobs } = this.#runtime
    const read = values ? await loadValues(blobs, id, payloadsOf(snapshot)) : undefined
    // A view without values also confirms a change, so an unavailable message must not fail it.
    const readRequest = read ?? (await loadValues(blobs, id, prefilledRequests(snapshot)).catch(() => undefined))
    const toleratedFailures = this.#toleratedFailures(snapshot)
    const maskedRead = maskedReadOf(this.#runtime.tables, id)
    const warning = maskedRead && maskedReadWarning(maskedRead)
    const view = Object.assign(runView({ ...snapshot, readRequest }, read), { toleratedFailures, warning })
    return mask === null ? view : maskedRun(view, snapshot.workflow.definition, mask)
  }

  /**
   * Adds the tools' progress, and chooses the mask. A signal URL gives the right to signal, so it is hidden from a
   * reader who lacks that right.
   */
  async #prepareView(
    snapshot: RunSnapshot,
    reader: RequestContext | undefined,
  ): Promise<{ snapshot: RunSnapshot; mask: ViewMask | null }> {
    const { options, masks, blobs } = this.#runtime
    const { spec, tasks } = snapshot
    const principal = reader?.principal ?? null
    const hidesSignalUrls = principal !== null && !isRunOf(spec, principal) && !this.#access(principal, 'operate')
    const [progress, mask] = await Promise.all([
      collectProgress(options, spec.id, tasks),
      masks.of(spec, { hidesSignalUrls }),
    ])
    return {
      snapshot: { ...snapshot, progress, open: (stored: string) => openOrOmit(blobs, stored) },
      mask: this.withholdsValues(spec.id, reader) ? withholding : mask,
    }
  }

  async step(id: string, key: string, reader?: RequestContext): Promise<TaskView & { result: unknown }> {
    const { snapshot, mask } = await this.#prepareView(this.snapshot(id), reader)
    const step = snapshot.workflow.steps.get(stepNameOf(key))
    const task = snapshot.tasks.get(key)
    if (step === undefined || (task === undefined && key !== step.name))
      throw new OperatingError('not-found', `run ${id} has no step ${JSON.stringify(key)}`)
    const read = await loadValues(this.#runtime.blobs, id, [task?.result, task?.input])
    const view = taskView(snapshot, step, key, read)
    const result = read(task?.result)
    return mask === null ? { ...view, result } : { ...maskedTask(view, mask), result: mask.value(result) }
  }

  report(id: string, resourcesOf: ResourcesOf): ReportView {
    const { tables, options } = this.#runtime
    const descendants = this.#descendants(id).flatMap((child) =>
      tables.specs.has(child) ? [this.snapshot(child)] : [],
    )
    return reportOf(
      this.snapshot(id),
      descendants,
      resourcesOf,
      options.clock.now(),
      (file) => tables.files.get(file) ?? 0,
    )
  }

  #descendants(id: string): string[] {
    const children = this.#runtime.tables.children.values({ prefix: `${id}/` })
    return children.flatMap((child) => [child, ...this.#descendants(child)])
  }
}

export function isHeldByPolicy(task: Task | undefined): boolean {
  return task?.status === 'delayed' && task.error?.code === 'approval-pending'
}

const runKey = (context: RequestContext, workflow: string, key: string): string =>
  hashOf(JSON.stringify([callerKeys.run(context), workflow, key]))

/** While access control is on, a key is scoped to its principal before it arrives here. */
function wasStartedWith(spec: RunSpec | undefined, key: string): boolean {
  if (spec?.idempotency === undefined) return false
  const { context, workflow, idempotency } = spec
  return [key, scopedKey(context, key)].some((each) => runKey(context, workflow, each) === idempotency.key)
}

export function checkValue(name: string, value: unknown): number {
  return refusingOverBudget(name, () => checkBudget(value))
}

/** Defaults can make a value larger than the request that it came in. */
export const textWithinBudget = (name: string, value: unknown): string =>
  refusingOverBudget(name, () => stringifyJson(value))
