/** The operations on definitions and schedules. Reads use this node's state; the caller passes the read barrier first. */
import { parseDocumentOffThread } from '../../../config/document/thread.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { hashOf } from '../../../blobs/keys.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { parseWorkflow } from '../definition/parse.ts'
import { scheduleOf, scheduleWarning, upcomingFirings } from '../definition/schedule.ts'
import type { WorkflowRuntime } from '../driver/runtime.ts'
import { limits } from '../limits.ts'
import type { PlanView, WorkflowView } from '../schemas.ts'
import { tasksOf, type Workflow } from '../state/records.ts'
import { defaultConcurrencyMax } from '../state/runs.ts'
import { planOf } from '../views/plan.ts'

/** How many of the latest runs a plan searches for observed durations. */
const historyMax = 5000

export class WorkflowService {
  readonly #runtime: WorkflowRuntime

  constructor(runtime: WorkflowRuntime) {
    this.#runtime = runtime
  }

  async apply(
    name: string,
    source: string,
    { request, timeoutMs }: OperationContext,
  ): Promise<WorkflowView & { warnings: string[] }> {
    const { state, tools } = this.#runtime.options
    const document = await parseDocumentOffThread(source)
    const compiled = await this.#runtime.pacer.run(() =>
      parseWorkflow(source, { name, document, requires: (tool) => tools.requires(tool) }),
    )
    const [newest] = compiled.level3Uses
    if (newest !== undefined) await state.requireLevel(3, `a workflow with ${newest}`, timeoutMs)
    const { description = '', concurrencyMax = defaultConcurrencyMax, expose = false, schedule } = compiled.definition
    const text = JSON.stringify(compiled.definition)
    const workflow = { name, digest: hashOf(text), description, steps: compiled.steps.size, concurrencyMax, expose }
    const scheduledBy = schedule === undefined ? null : request
    const stored = await state.propose('define', { workflow, text, scheduledBy }, { timeoutMs })
    if (stored === null)
      throw new OperatingError('conflict', `the limit of ${limits.workflows} workflows is reached; delete one`)
    return { ...this.#appliedView(stored, compiled), warnings: this.#warnings(compiled) }
  }

  #appliedView(workflow: Workflow, { definition }: CompiledWorkflow): WorkflowView {
    const view = this.view(workflow)
    const schedule = scheduleOf(definition)
    if (view.schedule === undefined || schedule === null) return view
    const upcoming = upcomingFirings(schedule, this.#runtime.options.clock.now(), 3)
    return { ...view, schedule: { ...view.schedule, upcoming } }
  }

  view(workflow: Workflow): WorkflowView {
    const { tables, schedules } = this.#runtime
    const record = tables.schedules.get(workflow.name)
    if (record === undefined) return workflow
    const at = schedules.nextAt(workflow.name, record)
    return {
      ...workflow,
      schedule: {
        paused: record.isPaused,
        deferred: schedules.isDeferred(workflow.name, record) || undefined,
        nextAt: at === Infinity ? null : at,
        lastRun: record.lastRun,
      },
    }
  }

  show(name: string): WorkflowView & { definition: Record<string, unknown> } {
    const { definitions, tables } = this.#runtime
    const workflow = definitions.find(name)
    return { ...this.view(workflow), definition: JSON.parse(tables.definitions.get(workflow.digest) ?? '{}') }
  }

  plan(name: string): PlanView {
    const { definitions, tables, options } = this.#runtime
    const { workflow, compiled } = definitions.current(name)
    const latest = tables.specs
      .values({ reverse: true, limit: historyMax })
      .find(({ id, digest }) => digest === workflow.digest && tables.runs.get(id)?.progress.status === 'succeeded')
    const lastRun = latest === undefined ? new Map() : tasksOf(tables, latest.id)
    const plan = planOf(compiled, { latencyOf: (tool) => options.tools.latencyOf(tool), lastRun })
    return { ...plan, warnings: this.#warnings(compiled) }
  }

  async delete(name: string, { timeoutMs }: OperationContext): Promise<{ deleted: boolean }> {
    if (await this.#runtime.options.state.propose('undefine', name, { timeoutMs })) return { deleted: true }
    throw new OperatingError('not-found', `workflow ${JSON.stringify(name)} not found`)
  }

  async pauseSchedule(name: string, isPaused: boolean, { timeoutMs }: OperationContext): Promise<WorkflowView> {
    const hasSchedule = await this.#runtime.options.state.propose('pauseSchedule', { name, isPaused }, { timeoutMs })
    const workflow = this.#runtime.definitions.find(name)
    if (!hasSchedule) throw new OperatingError('conflict', `workflow "${name}" has no schedule`)
    return this.view(workflow)
  }

  /** Tools and workflows may be added later, so a missing one is not an error. */
  #warnings({ steps, definition }: CompiledWorkflow): string[] {
    const { tables, options } = this.#runtime
    const schedule = scheduleOf(definition)
    const misread = schedule && scheduleWarning(schedule)
    const warnings = new Set(misread === null ? [] : [misread])
    for (const action of [...steps.values()].flatMap((step) => [step.action, step.compensate])) {
      if (action?.kind === 'tool' && !options.tools.has(action.tool))
        warnings.add(`no server offers the tool "${action.tool}"`)
      if (action?.kind === 'workflow' && !tables.workflows.has(action.workflow))
        warnings.add(`the workflow "${action.workflow}" does not exist`)
    }
    return [...warnings]
  }
}
