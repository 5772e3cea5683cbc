/**
 * The operations on definitions and triggers. Reads use this node's state; the caller passes the read barrier first.
 */
import type { ParsedDocument } from '../../../config/document/parse.ts'
import { parseDocumentOffThread } from '../../../config/document/thread.ts'
import { requireConfirm } from '../../../model/consent.ts'
import { nameOf } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { hashOf } from '../../../blobs/keys.ts'
import { usesSignalUrl, type CompiledWorkflow } from '../definition/compile.ts'
import { highestNeed } from '../definition/level-needs.ts'
import type { Definition } from '../definition/schema.ts'
import { parseWorkflow } from '../definition/parse.ts'
import { printDefinition } from '../definition/print.ts'
import { scheduleOf, splitPause, upcomingFirings } from '../definition/schedule.ts'
import { hasSecretInputs } from '../definition/secret-inputs.ts'
import { stepsOf, usesOf } from '../definition/uses.ts'
import type { WorkflowRuntime } from './runtime.ts'
import { limits } from '../base/limits.ts'
import { workflowApply, workflowShow } from '../api/operations.ts'
import type { PlanView, Validation, WorkflowView } from '../api/schemas.ts'
import { tasksOf, type Task, type Workflow } from '../state/records.ts'
import { defaultConcurrencyMax } from '../state/runs.ts'
import { planOf } from '../views/plan.ts'
import { workflowWarnings, type Surroundings } from '../warnings/warnings.ts'
import type { Inspector } from './inspector.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { largerHeap } from '../../../model/cluster/stored-limits.ts'
import { heapBytes } from '../../../std/heap/heap-bytes.ts'
import { collidingWorkflow } from '../state/result-tools.ts'
import { losesSecret, triggerKinds, triggersOf, type TriggerKind } from '../state/triggers.ts'
import { lostSecretWarning, webhookView } from '../webhooks/secrets.ts'
import { planHistory } from './authoring/history.ts'
import { memoryUseOf, orphanWarnings, storedMemoryOf } from '../core/memory/orphans.ts'
import type { Define } from '../state/module.ts'
import { keepTimesOf } from '../core/memory/keep-time.ts'
import { changedKeyWarnings } from '../warnings/webhook-key.ts'
import { mebibytes } from '../../../std/text/bytes.ts'

/** How many of the latest runs a plan searches for observed durations. */
const historyMax = 5000

type Change = { readonly name: string; readonly confirm?: boolean | undefined }
type Apply = Change & { readonly definition: string; readonly ifDigest?: string | undefined }
type Checked = { readonly compiled: CompiledWorkflow; readonly findWarnings: () => Promise<string[]> }
type Shown = WorkflowView & { readonly definition: Record<string, unknown>; readonly yaml?: string }

export class WorkflowService {
  readonly #runtime: WorkflowRuntime
  readonly #inspector: Inspector
  /** The dashboard polls one definition, and a large one is slow to print. */
  #printed: { readonly digest: string; readonly yaml: string } | undefined

  constructor(runtime: WorkflowRuntime, inspector: Inspector) {
    this.#inspector = inspector
    this.#runtime = runtime
  }

  async apply(
    { name, definition: source, ifDigest, confirm }: Apply,
    { request, timeoutMs }: OperationContext,
  ): Promise<WorkflowView & { warnings: string[] }> {
    const { state } = this.#runtime.options
    const { compiled, findWarnings } = await this.#compile(name, source, request)
    await this.requireLevels(compiled, timeoutMs)
    const { definition, isPaused } = splitPause(compiled.definition)
    await this.prepareKey(compiled)
    const { description = '', concurrencyMax = defaultConcurrencyMax, schedule, webhook } = definition
    const text = JSON.stringify(definition)
    const workflow = {
      name,
      digest: hashOf(text),
      description,
      steps: stepsOf(definition).length,
      concurrencyMax,
      ...exposureOf(definition),
      ...this.#runtime.definitions.rulesOfNewVersion,
    }
    this.#refuseCollision(definition)
    this.#checkCapacityFor(name, text)
    // Consent to the loss of memory would be of no use to a caller who has read another version.
    const isStale = ifDigest !== undefined && ifDigest !== (state.tables.workflows.get(name)?.digest ?? 'none')
    if (isStale) throw changedMeanwhile(name, ifDigest)
    requireConfirm(confirm, this.#lostMemory(name, definition))
    const losses = this.#lossWarnings(definition, request)
    await this.#skipMissedFirings(name, timeoutMs)
    const { history, historyWarnings } = planHistory(this.#runtime.options, { ...workflow, isPaused }, request)
    const input: Define = {
      workflow,
      text,
      history,
      hasRecord: true,
      keepTimes: keepTimesOf(compiled),
      keepsDueFiring: true,
      scheduledBy: schedule === undefined ? null : request,
      webhook: webhook && { verify: webhook.verify, context: request },
    }
    const define = (): Promise<Workflow | null | 'stale'> => {
      if (isPaused !== undefined)
        return state.propose('defineWithPause', { ...input, ifDigest: ifDigest ?? null, isPaused }, { timeoutMs })
      if (ifDigest !== undefined) return state.propose('defineIf', { ...input, ifDigest }, { timeoutMs })
      return state.propose('define', input, { timeoutMs })
    }
    const stored = await define()
    if (stored === 'stale') throw changedMeanwhile(name, ifDigest)
    if (stored === null) this.#refuseCollision(definition)
    if (stored === null)
      throw new OperatingError('conflict', `the limit of ${limits.workflows} workflows is reached; delete one`)
    const warnings = [...(await findWarnings()), ...losses, ...historyWarnings]
    return { ...this.#appliedView(stored, compiled), warnings }
  }

  /** Throws unless every node can compile the definition. */
  async requireLevels({ needs }: CompiledWorkflow, timeoutMs: number): Promise<void> {
    const need = highestNeed(needs)
    if (need !== null)
      await this.#runtime.options.state.requireLevel(need.level, `a workflow with ${need.use}`, timeoutMs)
  }

  #refuseCollision(definition: Definition): void {
    const other = collidingWorkflow(this.#runtime.tables, { name: definition.name, ...exposureOf(definition) })
    if (other === undefined) return
    const message = `workflows "${definition.name}" and "${other}" would have a tool of the same name, because expose.waitMs adds NAME_result; rename one of them`
    throw new OperatingError('conflict', message, { details: { problems: [{ line: 1, path: 'expose', message }] } })
  }

  /** What the stored workflow loses if the definition replaces it. */
  #lossWarnings(definition: Definition, applier: RequestContext): string[] {
    const { name, webhook } = definition
    const isLost = webhook !== undefined && losesSecret(this.#runtime.tables.webhooks.get(name), applier)
    const ofMemory = this.#lostMemory(name, definition)
    const hasReceived = (this.#runtime.tables.webhooks.get(name)?.secret ?? 'unset') !== 'unset'
    const ofKey = hasReceived ? changedKeyWarnings(this.#definitionOf(name), definition) : []
    return [...(isLost ? [lostSecretWarning(name)] : []), ...ofMemory, ...ofKey]
  }

  /** Without `next`, the workflow is deleted. */
  #lostMemory(name: string, next?: Definition): string[] {
    return orphanWarnings(name, storedMemoryOf(this.#runtime.tables, name), next && memoryUseOf(next))
  }

  /** As after any pause, a schedule that gets a principal again does not make up for the firings in between. */
  async #skipMissedFirings(name: string, timeoutMs: number): Promise<void> {
    const { tables, schedules, options } = this.#runtime
    const record = tables.schedules.get(name)
    if (record !== undefined && schedules.isOrphaned(record))
      await options.state.propose('fire', { name, at: Math.floor(options.clock.now()), run: null }, { timeoutMs })
  }

  /** A definition may always replace one that is as large. */
  #checkCapacityFor(name: string, text: string): void {
    const { tables, options } = this.#runtime
    const { bytes } = tables.definitions.usage
    const limit = options.storedLimits('workflows')
    const growth = heapBytes(text) - bytes.heldBy(tables.workflows.get(name)?.digest ?? '')
    if (growth <= 0 || bytes.used + growth <= limit) return
    // The definitions of one-off runs are charged with their runs.
    const stored = tables.workflows.values().reduce((sum, { digest }) => sum + bytes.heldBy(digest), 0)
    if (stored + growth <= limit) return
    const message = `the limit of ${mebibytes(limit)} for stored workflows is reached; delete one, or ${largerHeap}`
    throw new OperatingError('conflict', message)
  }

  /** Creates the cluster's data key if the definition's runs need it. */
  async prepareKey(compiled: CompiledWorkflow): Promise<void> {
    if (usesSignalUrl(compiled) || hasSecretInputs(compiled.definition)) await this.#runtime.options.sealer.prepare()
  }

  warningsOf(compiled: CompiledWorkflow, caller: RequestContext, written?: ParsedDocument): Promise<string[]> {
    return this.#runtime.pacer.run(() => workflowWarnings(compiled, this.#surroundings(caller), written))
  }

  async validate(name: string, source: string, caller: RequestContext): Promise<Validation> {
    try {
      const { compiled, findWarnings } = await this.#compile(name, source, caller)
      const { steps } = planOf(compiled, { latencyOf: () => null, lastRun: new Map() })
      this.#refuseCollision(compiled.definition)
      const warnings = [...(await findWarnings()), ...this.#lossWarnings(compiled.definition, caller)]
      return { valid: true, problems: [], warnings, steps }
    } catch (error) {
      const problems = error instanceof OperatingError ? error.details?.['problems'] : undefined
      if (problems === undefined) throw error
      return { valid: false, problems: problems as Validation['problems'], warnings: [], steps: {} }
    }
  }

  async #compile(name: string, source: string, caller: RequestContext): Promise<Checked> {
    const { pacer, options } = this.#runtime
    const document = await parseDocumentOffThread(source)
    const compiled = await pacer.run(() =>
      parseWorkflow(source, { name, document, requires: (tool) => options.tools.requires(tool) }),
    )
    return { compiled, findWarnings: () => this.warningsOf(compiled, caller, document) }
  }

  #appliedView(workflow: Workflow, { definition }: CompiledWorkflow): WorkflowView {
    const view = this.view(workflow)
    const schedule = scheduleOf(definition)
    if (view.schedule === undefined || schedule === null) return view
    const upcoming = upcomingFirings(schedule, this.#runtime.options.clock.now(), 3)
    return { ...view, schedule: { ...view.schedule, upcoming } }
  }

  view({ refusesNull: _refusesNull, ...stored }: Workflow): WorkflowView {
    const { tables, schedules, options } = this.#runtime
    const webhook = tables.webhooks.get(stored.name)
    const workflow = webhook === undefined ? stored : { ...stored, webhook: webhookView(options, stored.name, webhook) }
    const record = tables.schedules.get(workflow.name)
    if (record === undefined) return workflow
    const at = schedules.nextAt(workflow.name, record)
    return {
      ...workflow,
      schedule: {
        paused: record.isPaused || schedules.isOrphaned(record),
        isOrphaned: schedules.isOrphaned(record) || undefined,
        runsAs: nameOf(record.context) ?? undefined,
        deferred: schedules.isDeferred(workflow.name, record) || undefined,
        blockedBy: schedules.blockerOf(workflow.name, record),
        nextAt: at === Infinity ? null : at,
        lastRun: record.lastRun,
      },
    }
  }

  show(name: string, { yaml }: { yaml?: boolean | undefined } = {}): Shown {
    const { definitions, tables } = this.#runtime
    const workflow = definitions.find(name)
    const definition = JSON.parse(tables.definitions.get(workflow.digest) ?? '{}') as Shown['definition']
    if (yaml !== true) return { ...this.view(workflow), definition }
    const { digest } = workflow
    if (this.#printed?.digest !== digest) this.#printed = { digest, yaml: printDefinition(definition) }
    return { ...this.view(workflow), definition, yaml: this.#printed.yaml }
  }

  async plan(name: string, caller: RequestContext): Promise<PlanView> {
    const { definitions, tables } = this.#runtime
    const { workflow, compiled } = definitions.current(name)
    const latest = tables.specs
      .values({ reverse: true, limit: historyMax })
      .find(({ id, digest }) => digest === workflow.digest && tables.runs.get(id)?.progress.status === 'succeeded')
    const lastRun = latest === undefined ? new Map() : tasksOf(tables, latest.id)
    return this.planCompiled(compiled, caller, { lastRun })
  }

  async planCompiled(
    compiled: CompiledWorkflow,
    caller: RequestContext,
    { lastRun = new Map(), written }: { lastRun?: ReadonlyMap<string, Task>; written?: ParsedDocument | undefined },
  ): Promise<PlanView> {
    const { tools } = this.#runtime.options
    const { tool: visible, mayHideTools } = this.#inspector.toolsFor(caller)
    const latencyOf = (tool: string): number | null => (mayHideTools && !visible(tool) ? null : tools.latencyOf(tool))
    const plan = planOf(compiled, { latencyOf, lastRun })
    const warnings = await this.warningsOf(compiled, caller, written)
    const obstacles = [...this.#toolsOf(compiled.definition)].flatMap((tool) =>
      this.#inspector.obstaclesOf(tool, caller),
    )
    return { ...plan, warnings: [...warnings, ...new Set(obstacles)] }
  }

  async delete({ name, confirm }: Change, { timeoutMs }: OperationContext): Promise<{ deleted: boolean }> {
    requireConfirm(confirm, this.#lostMemory(name))
    if (await this.#runtime.options.state.propose('undefine', name, { timeoutMs })) return { deleted: true }
    throw new OperatingError('not-found', `workflow ${JSON.stringify(name)} not found`)
  }

  /** Pauses or resumes one trigger, or by default both. */
  async pause(
    { name, trigger }: { name: string; trigger?: TriggerKind | undefined },
    isPaused: boolean,
    { timeoutMs }: OperationContext,
  ): Promise<WorkflowView> {
    const { tables, definitions, options } = this.#runtime
    const kinds = trigger === undefined ? triggerKinds : [trigger]
    const orphan = triggersOf(tables, name).find(({ context }) => options.bounds.isRemoved(context.principal))
    if (!isPaused && orphan !== undefined)
      throw new OperatingError(
        'conflict',
        `the ${orphan.kind} of workflow "${name}" ran as ${nameOf(orphan.context)}, who has been removed; apply the workflow again with "quorate workflow apply", and it runs as you`,
      )
    const hasTrigger = await options.state.propose('pauseTriggers', { name, isPaused, kinds }, { timeoutMs })
    const workflow = definitions.find(name)
    if (!hasTrigger) throw new OperatingError('conflict', `workflow "${name}" has no ${kinds.join(' or ')}`)
    return this.view(workflow)
  }

  #surroundings(caller: RequestContext): Surroundings {
    const inspector = this.#inspector
    const { tools, state } = this.#runtime.options
    const visible = inspector.toolsFor(caller)
    const isShown = (tool: string): boolean => visible.mayHideTools !== true || visible.tool(tool) !== undefined
    const mayRead = [workflowShow, workflowApply].some((operation) => inspector.mayInvoke(caller, operation))
    return {
      ...visible,
      hasSessions: (tool) => isShown(tool) && inspector.hasSessions(tool),
      isReadOnly: (tool) => isShown(tool) && tools.isReadOnly(tool, caller),
      isWorkflow: (tool) => isShown(tool) && inspector.isWorkflow(tool),
      hasModel: inspector.hasModel(),
      roles: mayRead ? inspector.roles() : undefined,
      requires: (tool) => (isShown(tool) ? tools.requires(tool).filter(isShown) : []),
      parentsOf: (name) => (mayRead ? this.#parentsOf(name) : []),
      workflow(name) {
        const text = state.tables.definitions.get(state.tables.workflows.get(name)?.digest ?? '')
        return text === undefined ? undefined : mayRead ? (JSON.parse(text) as Definition) : { name, steps: {} }
      },
    }
  }

  #parentsOf(child: string): Definition[] {
    const { workflows, definitions } = this.#runtime.tables
    const mention = `"workflow":${JSON.stringify(child)}`
    return workflows
      .values()
      .filter(({ name, digest }) => name !== child && definitions.get(digest)?.includes(mention))
      .flatMap(({ name }) => this.#definitionOf(name) ?? [])
  }

  #definitionOf(name: string): Definition | undefined {
    const { workflows, definitions } = this.#runtime.tables
    const text = definitions.get(workflows.get(name)?.digest ?? '')
    return text === undefined ? undefined : (JSON.parse(text) as Definition)
  }

  /** The tools that a run can call, including those of compensations and child workflows. */
  #toolsOf(definition: Definition): Set<string> {
    const tools = new Set<string>()
    const workflows = new Set<string | Definition>([definition])
    for (const workflow of workflows) {
      const each = typeof workflow === 'string' ? this.#definitionOf(workflow) : workflow
      for (const { call } of each === undefined ? [] : usesOf(each)) {
        if (call.tool !== undefined) tools.add(call.tool)
        if (call.workflow !== undefined) workflows.add(call.workflow)
      }
    }
    return tools
  }
}

function exposureOf({ expose = false }: Definition): Pick<Workflow, 'expose' | 'waitMs'> {
  return typeof expose === 'object' ? { expose: true, waitMs: expose.waitMs } : { expose }
}

function changedMeanwhile(name: string, ifDigest: string | undefined): OperatingError {
  const cause =
    ifDigest === 'none'
      ? 'already exists; edit it or choose another name'
      : 'was changed or deleted after it was read; review the current definition and repeat the change'
  return new OperatingError('revision-mismatch', `workflow "${name}" ${cause}`)
}
