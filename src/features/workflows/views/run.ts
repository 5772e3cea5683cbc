/**
 * A run as the API shows it.
 *
 * The records suit the engine: a flat table of tasks, with keys such as `upload[3]:compensate` and values that may be
 * blobs on other nodes. A reader wants steps, each with its items and its compensation. Building that takes three
 * stages. The caller takes a `RunSnapshot`, so that the run cannot change halfway. `loadValues` fetches the values that
 * are wanted. `runView` then builds the view without any I/O, which lets `workflow test` use it too.
 *
 * These views are not masked yet. The service applies secret-hiding/masked-views.ts before it answers.
 */
import { ValueError } from '../../../expressions/budget.ts'
import { toText } from '../../../expressions/value.ts'
import type { RunBlobs } from '../runtime/run-blobs.ts'
import { heapShare } from '../../../std/heap/heap-share.ts'
import { ValueReader } from '../core/value-reader.ts'
import { outputOf, publicStatus } from '../core/values.ts'
import type { Step } from '../definition/step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { sourceOf } from '../definition/uses.ts'
import type { ToolProgress } from '../runtime/messages.ts'
import { unlessKeyIsGone } from '../secret-hiding/run-masks.ts'
import { fileValue } from '../core/files/values.ts'
import { limits } from '../base/limits.ts'
import { memoryView } from './memory.ts'
import type { RunSummary, RunView, StepView, TaskView } from '../api/schemas.ts'
import { isQuarantined, quarantineReason } from '../state/probation.ts'
import { isFinished, type Payload, type Run, type RunSpec, type Task } from '../state/records.ts'
import { enclosingOf, lineageOf, parseTaskKey, partKey, pathIn, stepNameOf, taskKey } from '../base/task-key.ts'
import { leftUndone } from './left-undone.ts'
import { outlineOf } from './plan.ts'
import { runTraceId } from '../../observability/tracing/run-spans.ts'
import { parseExact } from '../../../std/json/exact-json.ts'
import { traitsOf } from '../base/step-kinds.ts'

/** A run as it was at one moment. */
export type RunSnapshot = {
  readonly spec: RunSpec
  readonly run: Run
  readonly tasks: ReadonlyMap<string, Task>
  readonly workflow: CompiledWorkflow
  /** What the running tools have reported, by task. */
  readonly progress?: ReadonlyMap<string, ToolProgress>
  /** The JSON text of an inline payload, which may be sealed. */
  readonly open?: (stored: string) => string | undefined
  /** Reads the payloads of `prefilledRequests` in a view without values. */
  readonly readRequest?: ReadValue | undefined
}

/** Undefined: there is no such value, or it was not loaded. With `output`, the payload is a tool result. */
export type ReadValue = (payload: Payload | undefined, field?: 'output') => unknown

export function summaryOf({ spec, run }: Pick<RunSnapshot, 'spec' | 'run'>): RunSummary {
  const { id, workflow, version, scheduledAt, createdAt } = spec
  const { progress } = run
  const updatedAt = Math.max(run.updatedAt, progress.finishedAt ?? 0)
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
    fromWebhook: spec.isFromWebhook,
    createdAt,
    updatedAt,
    finishedAt: isFinished(run) ? updatedAt : undefined,
    terminated: progress.isTerminated,
    error:
      run.quarantine !== undefined && isQuarantined(run)
        ? { code: 'quarantined', message: quarantineReason(run.quarantine.node) }
        : progress.error,
  }
}

/** The values and the response are in memory together, and a `forEach` step shows each output twice. */
const viewBytes = Math.max(limits.valueBytes + 1024 * 1024, heapShare(1 / 12, limits.viewBytes))

/**
 * Loads values in order until the limits of a response are reached. One that is over the budget, or that no node has,
 * is left out.
 */
export async function loadValues(
  blobs: RunBlobs,
  run: string,
  payloads: readonly (Payload | undefined)[],
): Promise<ReadValue> {
  const reader = new ValueReader(Infinity, limits.viewValues)
  const loaded = new Map<Payload, unknown>()
  let bytes = 0
  for (const payload of payloads) {
    if (typeof payload !== 'object' || bytes + payload.bytes > viewBytes) continue
    bytes += payload.bytes
    const text = await blobs.text(run, payload).catch((error: { code?: string }) => {
      if (error.code !== 'not-found') unlessKeyIsGone(error)
    })
    if (text !== undefined)
      loaded.set(
        payload,
        unlessTooLarge(() => reader.parse(text)),
      )
  }
  return (payload, field) =>
    unlessTooLarge(() => {
      // Constants such as `null` stay readable after the limit is reached.
      const parse = (json: string): unknown => (json.length <= 5 ? JSON.parse(json) : reader.parse(json))
      const text = typeof payload === 'string' ? openOrOmit(blobs, payload) : undefined
      const value = text === undefined ? payload && loaded.get(payload) : parse(text)
      return field === 'output' && value !== undefined ? outputOf(value, reader) : value
    })
}

export function openOrOmit(blobs: RunBlobs, stored: string): string | undefined {
  try {
    return blobs.open(stored)
  } catch (error) {
    return unlessKeyIsGone(error)
  }
}

function unlessTooLarge(read: () => unknown): unknown {
  try {
    return read()
  } catch (error) {
    if (error instanceof ValueError) return undefined
    throw error
  }
}

/** The most useful values come first. */
export function payloadsOf({ spec, run, tasks }: RunSnapshot): (Payload | undefined)[] {
  const all = [...tasks.values()]
  return [run.progress.outputs, ...all.map(({ result }) => result), spec.inputs, ...all.map(({ input }) => input)]
}

const prefilledRequestsMax = 20

/** The message of a waiting approval is stored with its prefill, which can make it too large to be inline. */
export function prefilledRequests({ tasks, workflow }: RunSnapshot): Payload[] {
  const isPrefilled = (key: string): boolean =>
    sourceOf(workflow.definition, stepNameOf(key))?.approval?.data !== undefined
  return [...tasks]
    .flatMap(([key, { status, input }]) =>
      status === 'waiting' && typeof input === 'object' && isPrefilled(key) ? input : [],
    )
    .slice(0, prefilledRequestsMax)
}

/** Without `read`, inputs and outputs are left out. */
export function runView(snapshot: RunSnapshot, read?: ReadValue): RunView {
  const { spec, run, workflow } = snapshot
  const repeated = repeatedParts(snapshot)
  return {
    ...summaryOf(snapshot),
    inputs: read?.(spec.inputs),
    steps: Object.fromEntries(
      Array.from(workflow.steps, ([name, step]) => [name, stepView(snapshot, step, repeated.get(name), read)]),
    ),
    outputs: read?.(run.progress.outputs ?? 'null'),
    memory: memoryView(snapshot, read),
    leftUndone: leftUndone(snapshot),
  }
}

/**
 * The task keys, in order, of each step that runs once per item of a block, per page, or per request or tool call of a
 * model.
 */
function repeatedParts({ tasks }: RunSnapshot): Map<string, string[]> {
  const byStep = new Map<string, string[]>()
  for (const [key, { status, items, signal }] of tasks) {
    if (!key.includes('.') || !key.includes('[') || parseTaskKey(key).isCompensation) continue
    if (items !== undefined || (status === 'pending' && signal === undefined)) continue
    const name = stepNameOf(key)
    if (!byStep.has(name)) byStep.set(name, [])
    byStep.get(name)?.push(key)
  }
  for (const keys of byStep.values()) keys.sort(new Intl.Collator('en', { numeric: true }).compare)
  return byStep
}

/** The first of these that any of a step's tasks has stands for them all. */
const statusesByUrgency: readonly TaskView['status'][] = [
  'unknown',
  'compensating',
  'running',
  'waiting',
  'compensation-failed',
  'failed',
  'cancelled',
  'compensated',
  'pending',
  'succeeded',
  'skipped',
]

function summaryOfTasks(items: readonly TaskView[]): Partial<StepView> {
  const statuses = new Set(items.map(({ status }) => status))
  const startedAt = items.reduce((first, item) => Math.min(first, item.startedAt ?? Infinity), Infinity)
  const finishedAt = items.reduce((last, item) => Math.max(last, item.finishedAt ?? Infinity), 0)
  return {
    status: statusesByUrgency.find((status) => statuses.has(status)) ?? 'pending',
    attempts: items.reduce((sum, item) => sum + item.attempts, 0),
    pages: pagesOfAll(items),
    startedAt: startedAt === Infinity ? undefined : startedAt,
    finishedAt: finishedAt === Infinity ? undefined : finishedAt,
    error: items.find(({ error }) => error !== undefined)?.error,
    items,
  }
}

/** A wrong `pages.while` ends a step after its first page, and only this number shows that. */
function pagesReadBy({ tasks }: RunSnapshot, key: string): number {
  let count = 0
  while (tasks.get(partKey(key, 'page', count))?.status === 'succeeded') count += 1
  return count
}

function pagesOfAll(items: readonly TaskView[]): number | undefined {
  const counts = items.flatMap(({ pages }) => pages ?? [])
  return counts.length === 0 ? undefined : counts.reduce((sum, count) => sum + count)
}

const hasRunToEnd = (task: Task | undefined): boolean => task?.finishedAt !== undefined && task.status !== 'cancelled'

/**
 * Whether an unfinished or cancelled item has yet to pass a step. `names` lead to that step from the task `enclosing`.
 */
function isStillAhead(snapshot: RunSnapshot, enclosing: string, names: readonly string[]): boolean {
  const [name, ...inner] = names
  if (hasRunToEnd(snapshot.tasks.get(enclosing))) return false
  if (name === undefined) return true
  const path = pathIn(enclosing, name)
  if (hasRunToEnd(snapshot.tasks.get(path))) return false
  const items = snapshot.tasks.get(path)?.items
  const keys = items === undefined ? [path] : Array.from({ length: items }, (_, item) => taskKey(path, item))
  return keys.some((key) => isStillAhead(snapshot, key, inner))
}

function stepView(
  snapshot: RunSnapshot,
  step: Step,
  repeated: readonly string[] | undefined,
  read: ReadValue | undefined,
): StepView {
  const task = taskView(snapshot, step, step.name, read)
  const source = sourceOf(snapshot.workflow.definition, step.name)
  const { schema } = source?.signal ?? source?.approval ?? {}
  const view = Object.assign(task, outlineOf(snapshot.workflow, step), { schema })
  const length = snapshot.tasks.get(step.name)?.items
  if (length === undefined && repeated !== undefined) {
    const summary = { ...view, ...summaryOfTasks(repeated.map((key) => taskView(snapshot, step, key, read))) }
    const looksSettled = summary.status === 'succeeded' || summary.status === 'skipped'
    if (!looksSettled || step.isGenerated || !isStillAhead(snapshot, '', step.name.split('.'))) return summary
    return isFinished(snapshot.run)
      ? { ...summary, status: 'cancelled' }
      : { ...summary, status: 'running', finishedAt: undefined }
  }
  const isInSettledStep = lineageOf(enclosingOf(step.name)).some((key) =>
    ['succeeded', 'skipped'].includes(snapshot.tasks.get(key)?.status ?? ''),
  )
  if (view.status === 'pending' && isInSettledStep) return { ...view, status: 'skipped' }
  if (length === undefined) return view
  const items = Array.from({ length }, (_, item) => taskView(snapshot, step, taskKey(step.name, item), read))
  const attempts = items.reduce((sum, item) => sum + item.attempts, 0)
  const valuesOmitted = view.valuesOmitted ?? items.find((item) => item.valuesOmitted)?.valuesOmitted
  const pages = pagesOfAll(items)
  return { ...view, attempts, pages, valuesOmitted, output: read && items.map(({ output }) => output ?? null), items }
}

export function taskView(snapshot: RunSnapshot, step: Step, key: string, read: ReadValue | undefined): TaskView {
  const { step: path, item, isCompensation } = parseTaskKey(key)
  const task = snapshot.tasks.get(key) ?? { status: 'pending' }
  const compensation = isCompensation ? undefined : snapshot.tasks.get(taskKey(path, item, true))
  const { attempts = 0, polls, node, server, startedAt, finishedAt, wakeAt, error } = task
  const kind = isCompensation ? 'tool' : step.action.kind
  const input = read?.(task.input ?? 'null')
  const result = read?.(task.result ?? 'null', kind === 'tool' ? 'output' : undefined)
  const request: unknown =
    traitsOf({ kind }).answeredBy === null
      ? null
      : typeof task.input === 'string'
        ? parseExact(snapshot.open?.(task.input) ?? 'null')
        : (input ?? snapshot.readRequest?.(task.input))
  const { message } = (request ?? {}) as { message?: unknown }
  return {
    key,
    status: publicStatus(task, compensation),
    attempts,
    polls,
    pages: kind === 'pages' && startedAt !== undefined ? pagesReadBy(snapshot, key) : undefined,
    node,
    server,
    tool: task.tool,
    childRun: task.child,
    startedAt,
    finishedAt,
    wakeAt,
    message: message === undefined ? undefined : toText(message),
    progress: snapshot.progress?.get(key),
    known: task.isKnown,
    signalled: task.signal === undefined ? undefined : true,
    files: task.files?.map(fileValue),
    input,
    output: result,
    valuesOmitted: (read !== undefined && (input === undefined || result === undefined)) || undefined,
    error,
    compensation: compensation && taskView(snapshot, step, taskKey(path, item, true), read),
  }
}
