/** Accepts at most one signal per step. The owner gets it as a control request, so it survives a change of owner. */
import { limits } from '../base/limits.ts'
import { isFinished, type Context, type Payload, type Run, type Task, type WorkflowTables } from './records.ts'
import { retainBlob } from './runs.ts'
import { lineageOf, parseTaskKey } from '../base/task-key.ts'

export type SignalCommand = {
  readonly run: string
  readonly task: string
  readonly data: Payload
  /** The definition against which the data was validated. */
  readonly digest: string
  /** The round of the step for which a signed URL was issued. */
  readonly round?: number | undefined
}

export type SignalResult =
  | 'accepted'
  | 'repeated'
  | 'not-found'
  | 'definition-changed'
  | 'stale-url'
  | 'other-data'
  | 'not-expected'
  | 'too-many-requests'

export function signalRun(context: Context, { run: id, task: key, data, digest, round }: SignalCommand): SignalResult {
  const { tables } = context
  const spec = tables.specs.get(id)
  const run = tables.runs.get(id)
  if (spec === undefined || run === undefined) return 'not-found'
  if (spec.digest !== digest) return 'definition-changed'
  const task = tables.tasks.get(`${id}/${key}`)
  if (round !== undefined && round !== signalRound(tables, id, key)) return 'stale-url'
  const earlier = signalOf(run, key, task)
  if (earlier !== undefined) return isSamePayload(earlier, data) ? 'repeated' : 'other-data'

  const lineage = lineageOf(key)
  const { step } = parseTaskKey(lineage.at(-1) ?? key)
  const isOpen = task === undefined || task.status === 'pending' || task.status === 'waiting'
  const hasItem = lineage.every((each) => {
    const { step: path, item } = parseTaskKey(each)
    const group = item === null ? undefined : tables.tasks.get(`${id}/${path}`)
    const isEndedBlock = each !== key && tables.tasks.get(`${id}/${each}`)?.finishedAt !== undefined
    return !isEndedBlock && group?.finishedAt === undefined && (item ?? 0) < (group?.items ?? Infinity)
  })
  const isReachable = spec.finallySteps.includes(step) || (run.progress.phase === 'steps' && !run.progress.stop)
  if (isFinished(run) || !isOpen || !hasItem || !isReachable) return 'not-expected'
  if (run.controls.length >= limits.pendingControls) return 'too-many-requests'
  retainBlob(context, id, data)
  tables.runs.set(id, { ...run, controls: [...run.controls, { kind: 'signal', task: key, result: data }] })
  return 'accepted'
}

/** An item counts the rounds of its step too, because it may have had no record when the step was repeated. */
export function signalRound({ tasks }: Pick<WorkflowTables, 'tasks'>, run: string, key: string): number {
  const keys = new Set([key, parseTaskKey(key).step])
  return [...keys].reduce((sum, each) => sum + (tasks.get(`${run}/${each}`)?.round ?? 0), 0)
}

/** The data that a signal step has received, whether it is queued, kept or consumed. */
export function signalOf({ controls }: Run, key: string, task: Task | undefined): Payload | undefined {
  if (task?.status === 'succeeded') return task.result
  for (const control of controls) if (control.kind === 'signal' && control.task === key) return control.result
  return task?.signal
}

function isSamePayload(left: Payload, right: Payload): boolean {
  return typeof left === 'string' || typeof right === 'string' ? left === right : left.hash === right.hash
}
