/** A run as the API shows it. */
import { toText } from '../../../expressions/value.ts'
import type { RunBlobs } from '../blobs/run-blobs.ts'
import { outputOf, publicStatus } from '../core/values.ts'
import type { Step } from '../definition/compile-step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { limits } from '../limits.ts'
import type { RunSummary, RunView, StepView, TaskView } from '../schemas.ts'
import { isQuarantined, quarantineReason } from '../state/probation.ts'
import { isFinished, type Payload, type Run, type RunSpec, type Task } from '../state/records.ts'
import { taskKey } from '../state/task-key.ts'
import { outlineOf } from './plan.ts'
import { runTraceId } from '../../observability/tracing/run-spans.ts'

/** A run as it was at one moment. */
export type RunSnapshot = {
  readonly spec: RunSpec
  readonly run: Run
  readonly tasks: ReadonlyMap<string, Task>
  readonly workflow: CompiledWorkflow
}

/** Undefined: there is no such value, or it was not loaded. */
export type ReadValue = (payload: Payload | undefined) => unknown

export function summaryOf({ spec, run }: Pick<RunSnapshot, 'spec' | 'run'>): RunSummary {
  const { id, workflow, version, scheduledAt, createdAt } = spec
  const { progress, updatedAt } = run
  return {
    id,
    workflow,
    version,
    status: progress.status,
    owner: run.owner?.node ?? null,
    traceId: runTraceId(spec),
    startedBy: spec.context.principal?.id,
    parent: spec.parent?.run,
    scheduledAt,
    createdAt,
    updatedAt,
    finishedAt: isFinished(run) ? updatedAt : undefined,
    error:
      run.quarantine !== undefined && isQuarantined(run)
        ? { code: 'quarantined', message: quarantineReason(run.quarantine.node) }
        : progress.error,
  }
}

/** Loads blobs in order until the size limit of a response is reached. A blob that no node has is left out. */
export async function loadValues(
  blobs: RunBlobs,
  run: string,
  payloads: readonly (Payload | undefined)[],
): Promise<ReadValue> {
  const loaded = new Map<Payload, unknown>()
  let bytes = 0
  for (const payload of payloads) {
    if (typeof payload !== 'object' || bytes + payload.bytes > limits.viewBytes) continue
    bytes += payload.bytes
    const text = await blobs.text(run, payload).catch((error: { code?: string }) => {
      if (error.code !== 'not-found') throw error as Error
    })
    if (text !== undefined) loaded.set(payload, JSON.parse(text))
  }
  return (payload) => (typeof payload === 'string' ? JSON.parse(payload) : payload && loaded.get(payload))
}

/** The most useful values come first. */
export function payloadsOf({ spec, run, tasks }: RunSnapshot): (Payload | undefined)[] {
  const all = [...tasks.values()]
  return [run.progress.outputs, ...all.map(({ result }) => result), spec.inputs, ...all.map(({ input }) => input)]
}

/** Without `read`, inputs and outputs are left out. */
export function runView(snapshot: RunSnapshot, read?: ReadValue): RunView {
  const { spec, run, workflow } = snapshot
  return {
    ...summaryOf(snapshot),
    inputs: read?.(spec.inputs),
    steps: Object.fromEntries(Array.from(workflow.steps, ([name, step]) => [name, stepView(snapshot, step, read)])),
    outputs: read?.(run.progress.outputs ?? 'null'),
  }
}

function stepView(snapshot: RunSnapshot, step: Step, read: ReadValue | undefined): StepView {
  const task = taskView(snapshot, { step, item: null, isCompensation: false }, read)
  const view = Object.assign(task, outlineOf(snapshot.workflow, step))
  const length = snapshot.tasks.get(step.name)?.items
  if (length === undefined) return view
  const items = Array.from({ length }, (_, item) => taskView(snapshot, { step, item, isCompensation: false }, read))
  const attempts = items.reduce((sum, item) => sum + item.attempts, 0)
  const valuesOmitted = view.valuesOmitted ?? items.find((item) => item.valuesOmitted)?.valuesOmitted
  return { ...view, attempts, valuesOmitted, output: read && items.map(({ output }) => output ?? null), items }
}

export function taskView(
  snapshot: RunSnapshot,
  { step, item, isCompensation }: { step: Step; item: number | null; isCompensation: boolean },
  read: ReadValue | undefined,
): TaskView {
  const key = taskKey(step.name, item, isCompensation)
  const task = snapshot.tasks.get(key) ?? { status: 'pending' }
  const compensation = isCompensation ? undefined : snapshot.tasks.get(taskKey(step.name, item, true))
  const { attempts = 0, polls, node, server, startedAt, finishedAt, wakeAt, error } = task
  const kind = isCompensation ? 'tool' : step.action.kind
  const [input, result] = [read?.(task.input ?? 'null'), read?.(task.result ?? 'null')]
  const request: unknown = kind !== 'approval' ? null : typeof task.input === 'string' ? JSON.parse(task.input) : input
  const { message } = (request ?? {}) as { message?: unknown }
  return {
    key,
    status: publicStatus(task, compensation),
    attempts,
    polls,
    node,
    server,
    childRun: task.child,
    startedAt,
    finishedAt,
    wakeAt,
    message: message === undefined ? undefined : toText(message),
    input,
    output: kind === 'tool' && result !== undefined ? outputOf(result) : result,
    valuesOmitted: (read !== undefined && (input === undefined || result === undefined)) || undefined,
    error,
    compensation: compensation && taskView(snapshot, { step, item, isCompensation: true }, read),
  }
}
