/**
 * The operations with which a person steers a run, such as cancel, resume, retry, approve and resolve. Most commit a
 * request, and wait for the run's owner to act on it. Terminate, delete and most retries change the replicated state
 * directly.
 */
import { requireConfirm } from '../../../model/consent.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { stringifyJson } from '../../../std/json/json-budget.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import type { InputAction } from '../definition/step.ts'
import { prepareRetry } from '../owner/retries.ts'
import type { WorkflowRuntime } from './runtime.ts'
import { limits } from '../base/limits.ts'
import { passedItemWarnings } from './memory/passed-items.ts'
import type { runRetry } from '../api/operations.ts'
import type { RunView } from '../api/schemas.ts'
import { endsQuarantine, isQuarantined } from '../state/probation.ts'
import { canRetry, isFinished, isGroup, type Run, type RunRequest } from '../state/records.ts'
import { isAddressedBy, parseTaskKey, stepNameOf } from '../base/task-key.ts'
import { parseExact, stringifyExact } from '../../../std/json/exact-json.ts'
import { checkValue, textWithinBudget, type RunService } from './runs.ts'
import { checkedData } from './signals.ts'
import { repeatWarning, sessionWarning } from '../views/repeats.ts'
import type { WaitingApproval } from '../views/waiting-approvals.ts'
import { whyNotApprover } from './approvers.ts'
import { rejectionText } from '../core/rejection.ts'
import { isRunOf } from '../state/run-owner.ts'
import { withoutNulls, withPrefill, withPrefilledSecrets, type Prefill } from '../views/prefill.ts'
import { shortList } from '../../../std/text/short-list.ts'
import { ApprovalValues } from './approval-values.ts'
import { isApproverFor } from '../../../model/identity/approvers.ts'
import { bulkResolutionWarning } from '../views/bulk-resolution.ts'

type Target = { readonly id: string; readonly step?: string | undefined }
type Retry = {
  readonly id: string
  readonly version?: 'latest' | undefined
  readonly keep?: readonly string[] | undefined
  readonly dryRun?: boolean | undefined
  readonly confirm?: boolean | undefined
}
type Decision = Target & { readonly comment?: string | undefined; readonly data?: unknown }
type Resolution = Target & {
  readonly outcome: 'succeeded' | 'failed' | 'retry'
  readonly output?: unknown
  readonly all?: boolean | undefined
}

type Warned = RunView & { readonly warnings?: string[] }

const approvalWaitMs = 30_000

export class RunControls {
  readonly #runtime: WorkflowRuntime
  readonly #runs: RunService

  constructor(runtime: WorkflowRuntime, runs: RunService) {
    this.#runtime = runtime
    this.#runs = runs
  }

  async resume(id: string, context: OperationContext): Promise<RunView> {
    const [unknown] = this.#unresolved(id)
    const { progress, quarantine } = this.#runs.find(id).run
    if (progress.status === 'paused' && !progress.isPaused && quarantine === undefined && unknown !== undefined)
      throw conflict(`the outcome of step "${unknown}" is unknown; resolve it, or cancel the run`)
    return this.request(id, { kind: 'resume' }, context)
  }

  async cancel(id: string, context: OperationContext): Promise<RunView & { notice?: string }> {
    const { phase, stop } = this.#runs.find(id).run.progress
    const view = await this.request(id, { kind: 'cancel' }, context)
    if (view.finishedAt !== undefined || (phase === 'steps' && stop === undefined)) return view
    const notice = `the run is already cleaning up, which a cancellation does not interrupt; "run terminate" ends it at once`
    return { ...view, notice }
  }

  async terminate(id: string, { timeoutMs }: OperationContext): Promise<RunView> {
    const { options } = this.#runtime
    this.#refuseChild(id, 'terminate')
    const wasFinished = isFinished(this.#runs.find(id).run)
    const result = await options.state.propose('terminateAndFree', id, { timeoutMs })
    const { spec, run } = this.#runs.find(id)
    const { epoch, sequence, progress } = run
    if (!progress.isTerminated) throw conflict(`cannot terminate run ${id}: it has ended as ${progress.status}`)
    const update = { run: id, epoch, sequence, progress, wantsSlot: false, controlsHandled: 0, tasks: [], children: [] }
    if (result === 'accepted' && !wasFinished) options.committed(spec, update)
    return this.#runs.show(id, { values: false })
  }

  async retry(retry: Retry, context: OperationContext): Promise<View<typeof runRetry.output>> {
    const { id, version, keep = [], dryRun, confirm } = retry
    const { blobs, options } = this.#runtime
    this.#refuseChild(id, 'retry')
    const found = this.#runs.find(id)
    if (!canRetry(found.run)) throw conflict(`cannot retry run ${id}: its status is ${found.run.progress.status}`)
    if (options.bounds.isRemoved(found.spec.context.principal)) throw this.#starterRemoved(id)
    if (version !== undefined) this.#runs.authorizeRedefinition(found.spec, context.request)
    const latest = version === undefined ? null : { inputs: parseExact(await blobs.text(id, found.spec.inputs)) }
    const prepared = prepareRetry(this.#runtime, found, { keep, latest })
    const { rerun, inputs } = prepared
    const repeats = prepared.repeats()
    const warnings = [
      ...repeats.map(repeatWarning),
      ...prepared.endedSessions().map(sessionWarning),
      ...passedItemWarnings(this.#runtime.tables, found.spec, found.run),
    ]
    const preview = { rerun, repeats, warnings }
    if (dryRun === true) return { ...(await this.#runs.show(id, { values: false })), ...preview }
    if (repeats.length > 0) requireConfirm(confirm, warnings)

    const plan = prepared.plan(
      inputs === undefined ? undefined : await blobs.put(id, textWithinBudget('inputs', inputs)),
    )
    if ((await options.state.propose('retry', { run: id, plan }, { timeoutMs: context.timeoutMs })) !== 'accepted')
      throw conflict(`run ${id} or its workflow changed meanwhile; check the run, then try again`)
    return { ...(await this.#runs.show(id, { values: false })), ...preview }
  }

  async decide(kind: 'approve' | 'reject', decision: Decision, context: OperationContext): Promise<Warned> {
    const { id, comment = null } = decision
    await this.#awaitApproval(decision, context)
    const { spec, workflow } = this.#runs.snapshot(id)
    const waiting = new Map(this.#runtime.approvals.of(id).map((each) => [each.step, each]))
    const task = pick(decision, [...waiting.keys()], 'waits for approval')
    const by = context.request.principal?.id ?? null
    if (kind === 'approve') {
      const refusal = whyNotApprover(waiting.get(task) as WaitingApproval, spec, context.request.principal)
      if (refusal !== null)
        throw new OperatingError('denied', `${by} may not approve step "${task}", because ${refusal}`)
      const action = workflow.steps.get(stepNameOf(task))?.action as InputAction
      const prefill = await this.#prefillOf(waiting.get(task) as WaitingApproval, context)
      const isUnedited = decision.data === undefined
      const given = withPrefilledSecrets(isUnedited ? withoutNulls(prefill.shown) : decision.data, prefill)
      const { data, paths } = isUnedited
        ? { data: given, paths: [] }
        : withPrefill(prefill.real, given, checkedData(action, task, given))
      const output = { approved: true, by, comment, data: checkedData(action, task, data) }
      const result = await this.#runtime.blobs.put(id, stringifyJson(output))
      const warnings =
        paths.length === 0 ? [] : [`the prefill was submitted for ${shortList(paths)}, which you left out`]
      return { ...(await this.request(id, { kind, task, result }, context)), ...(warnings.length > 0 && { warnings }) }
    }
    const message = rejectionText({ by, comment })
    return this.request(id, { kind, task, message }, context)
  }

  /** As the inbox shows it to this approver. */
  async #prefillOf(approval: WaitingApproval, { request }: OperationContext): Promise<Prefill> {
    const none = { real: undefined, shown: undefined }
    if (approval.schema === undefined) return none
    const isOwn = request.principal !== null && isRunOf(this.#runs.find(approval.run).spec, request.principal) === true
    const isInReach = isOwn || this.#runtime.options.mayOperate(request)
    const isNamed = isApproverFor(approval.roles ?? [], request.principal, false)
    const reader = { request, isNamed, isInReach, mayDecide: true, mayShowRun: false }
    const values = new ApprovalValues(this.#runtime, this.#runs)
    const { prefill: shown } = await values.of(approval, reader)
    return shown === undefined ? none : { real: await values.realPrefill(approval), shown }
  }

  async resolve(resolution: Resolution, context: OperationContext): Promise<Warned> {
    const { id, outcome, output = null } = resolution
    checkValue('output', output)
    if (resolution.all && resolution.step === undefined)
      throw new OperatingError('bad-request', 'name the step whose items you want to resolve')
    const unresolved = this.#unresolved(id)
    const condition = 'has an unknown outcome'
    const tasks = resolution.all
      ? matching(resolution, unresolved, condition)
      : [pick(resolution, unresolved, condition, ', or add --all')]
    const result = await this.#runtime.blobs.put(
      id,
      JSON.stringify({ content: [{ type: 'text', text: stringifyExact(output) }] }),
    )
    const requests = tasks.map((task) => ({ kind: 'resolve', task, outcome, result }) as const)
    // Resolving a compensation reopens the run, and the next one can be resolved only when it has ended again.
    const isRollback = isFinished(this.#runs.find(id).run)
    while (requests.length > 0) {
      const batch = requests.splice(0, isRollback ? 1 : limits.pendingControls / 2)
      await Promise.all(batch.map((request) => this.#propose(id, request, context, { mayBeDecided: tasks.length > 1 })))
      await this.#awaitRun(id, isRollback && requests.length > 0 ? isFinished : hasNoControls, context)
    }
    const warning = resolution.all && !isRollback ? bulkResolutionWarning(tasks, outcome) : null
    return { ...(await this.#runs.show(id, { values: false })), ...(warning !== null && { warnings: [warning] }) }
  }

  async delete(id: string, { timeoutMs }: OperationContext): Promise<{ deleted: boolean }> {
    this.#refuseChild(id, 'delete')
    if ((await this.#runtime.options.state.propose('delete', [id], { timeoutMs })) > 0) return { deleted: true }
    throw conflict(`run ${id} is ${this.#runs.summary(id).status}; cancel or terminate it first`)
  }

  async request(id: string, request: RunRequest, context: OperationContext): Promise<RunView> {
    await this.#propose(id, request, context)
    // The request is durable. If the owner is being replaced, the response shows the run as it is.
    await this.#awaitRun(id, hasNoControls, context)
    return this.#runs.show(id, { values: false })
  }

  async #propose(
    id: string,
    request: RunRequest,
    { timeoutMs }: OperationContext,
    { mayBeDecided = false } = {},
  ): Promise<void> {
    const { options } = this.#runtime
    if (isQuarantined(this.#runs.find(id).run) && !endsQuarantine(request))
      throw conflict(`cannot ${request.kind}: run ${id} is quarantined; resume or cancel it first, or terminate it`)
    const result = await options.state.propose('request', { run: id, request }, { timeoutMs })
    const { status } = this.#runs.summary(id)
    if (result === 'too-many-requests')
      throw new OperatingError('overloaded', `run ${id} has too many pending requests`, { retry: 'after' })
    if (result === 'wrong-step-status' && mayBeDecided) return
    if (result === 'wrong-step-status') throw conflict(`cannot ${request.kind} the step: it has already been decided`)
    if (result !== 'accepted' && !(request.kind === 'cancel' && status === 'cancelled'))
      throw conflict(`cannot ${request.kind} run ${id}: its status is ${status}`)
  }

  /** Returns without an error when the request's timeout has passed. */
  async #awaitRun(id: string, isReached: (run: Run) => boolean, { timeoutMs }: OperationContext): Promise<void> {
    const { options, watchers } = this.#runtime
    const timedOut = new AbortController()
    const timer = options.clock.after(timeoutMs, () => timedOut.abort())
    await watchers.until(id, isReached, timedOut.signal)
    timer.cancel()
  }

  /**
   * A script decides right after it has started a run, so a decision waits for the run to reach its step. It does not
   * wait once a matching step has begun: a repeated decision must not pass to the next approval, which nobody has seen.
   */
  async #awaitApproval({ id, step }: Target, { signal }: OperationContext): Promise<void> {
    const { options, watchers } = this.#runtime
    const { steps } = this.#runs.snapshot(id).workflow
    const isMeant = (name: string): boolean =>
      steps.get(name)?.action.kind === 'approval' && (step === undefined || isAddressedBy(stepNameOf(step), name))
    // Each item of a block reaches its approval in its own time.
    const isOfNamedItem = (key: string): boolean => !step?.includes('].') || isAddressedBy(step, key)
    const isAhead = (): boolean => {
      const { run, tasks } = this.#runs.snapshot(id)
      if (run.progress.phase !== 'steps' || run.progress.status === 'paused') return false
      return ![...tasks].some(
        ([key, { status }]) =>
          isMeant(stepNameOf(key)) && isOfNamedItem(key) && status !== 'pending' && status !== 'skipped',
      )
    }
    if (![...steps.keys()].some(isMeant) || !isAhead()) return
    const givenUp = new AbortController()
    const timer = options.clock.after(approvalWaitMs, () => givenUp.abort())
    await watchers.until(id, () => !isAhead(), givenUp.signal)
    timer.cancel()
    if (signal.aborted) throw new OperatingError('cancelled', `the decision on run ${id} was cancelled`)
    if (isAhead())
      throw conflict(
        `run ${id} has no step ${step === undefined ? '' : `"${step}" `}that waits for approval, and reached none within ${approvalWaitMs} ms; try again when "run show" says that it waits`,
      )
  }

  /**
   * The tasks with an unknown outcome. In a finished run: the failed compensations, which an operator may do by hand.
   */
  #unresolved(id: string): string[] {
    const { run, tasks } = this.#runs.snapshot(id)
    const matches = [...tasks].filter(([key, task]) =>
      isFinished(run)
        ? task.status === 'failed' && !isGroup(task) && parseTaskKey(key).isCompensation
        : task.status === 'unknown',
    )
    return matches.map(([key]) => key)
  }

  /** A retry would act as the person who started the run, so each of its calls would be refused. */
  #starterRemoved(id: string): OperatingError {
    const [compensation] = this.#unresolved(id)
    const advice =
      compensation === undefined
        ? 'start a new run instead'
        : `undo the step by hand, and run "quorate run resolve ${id} ${parseTaskKey(compensation).step} --outcome succeeded"`
    return conflict(`cannot retry run ${id}: the person who started it has been removed; ${advice}`)
  }

  #refuseChild(id: string, verb: string): void {
    const { parent } = this.#runs.find(id).spec
    if (parent !== undefined && this.#runtime.tables.runs.has(parent.run))
      throw conflict(`run ${id} is a child; ${verb} its parent ${parent.run} instead`)
  }
}

const conflict = (message: string): OperatingError => new OperatingError('conflict', message)

const hasNoControls = ({ controls }: Run): boolean => controls.length === 0

function matching({ id, step }: Target, candidates: readonly string[], condition: string): string[] {
  const matches = candidates.filter((key) => step === undefined || isAddressedBy(step, key))
  if (matches.length === 0)
    throw conflict(`run ${id} has no step ${step === undefined ? '' : `"${step}" `}that ${condition}`)
  return matches
}

function pick(target: Target, candidates: readonly string[], condition: string, advice = ''): string {
  const matches = matching(target, candidates, condition)
  if (matches.length === 1) return matches[0] as string
  throw new OperatingError(
    'bad-request',
    `more than one step ${condition}; name one of ${matches.slice(0, 20).join(', ')}${advice}`,
  )
}
