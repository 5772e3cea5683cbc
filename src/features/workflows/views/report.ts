/** What a run cost, and how close it came to the duration that its dependencies allow. */
import { criticalPath, reverseEdges } from '../definition/graph.ts'
import type { ReportView } from '../api/schemas.ts'
import { sizeOf, type Task } from '../state/records.ts'
import { parseTaskKey, stepNameOf, taskKey } from '../base/task-key.ts'
import { summaryOf, type RunSnapshot } from './run.ts'
import type { Amounts } from '../../../model/server/routing-policy.ts'

/** The amounts that a tool's server declares for a call. */
export type ResourcesOf = (tool: string) => Amounts
type ToolTask = Task & { readonly amounts: Amounts; readonly fileBytesIn: number }

/** The calls of `descendants`, the child runs, count too. */
export function reportOf(
  snapshot: RunSnapshot,
  descendants: readonly RunSnapshot[],
  resourcesOf: ResourcesOf,
  now: number,
  fileBytesOf: (id: string) => number = () => 0,
): ReportView {
  const { tasks, workflow } = snapshot
  const summary = summaryOf(snapshot)
  const durationMs = Math.max(1, (summary.finishedAt ?? now) - summary.createdAt)

  function stepMs(name: string, isCompensation: boolean): number {
    const task = tasks.get(taskKey(name, null, isCompensation))
    if (task?.items === undefined) return workMs(task, now)
    const items = Array.from({ length: task.items }, (_, item) =>
      workMs(tasks.get(taskKey(name, item, isCompensation)), now),
    )
    return Math.max(...items, sum(items, (ms) => ms) / (workflow.steps.get(name)?.concurrencyMax ?? 1))
  }
  const phases = [
    { edges: workflow.edges.steps, isCompensation: false },
    { edges: reverseEdges(workflow.edges.steps), isCompensation: true },
    { edges: workflow.edges.finally, isCompensation: false },
  ].map(({ edges, isCompensation }) => {
    const { steps, ms } = criticalPath(edges, (name) => stepMs(name, isCompensation))
    return { keys: steps.map((name) => taskKey(name, null, isCompensation)).filter((key) => tasks.has(key)), ms }
  })
  const criticalPathMs = Math.min(durationMs, Math.round(sum(phases, ({ ms }) => ms)))

  const calls = [snapshot, ...descendants].flatMap((run) => toolTasksOf(run, resourcesOf, fileBytesOf))
  const servers = [...new Set(calls.map(({ server = '' }) => server))].toSorted()
  const share = (ms: number): number => Math.round((ms / durationMs) * 1000) / 1000
  return {
    ...summary,
    ...usageOf(calls),
    servers: servers.map((name) => ({ name, ...usageOf(calls.filter(({ server }) => server === name)) })),
    durationMs,
    criticalPath: phases.flatMap(({ keys }) => keys),
    criticalPathMs,
    overheadMs: durationMs - criticalPathMs,
    parallelEfficiency: share(criticalPathMs),
    speedup: share(sequentialMs([snapshot, ...descendants], now)),
  }
}

/**
 * The least time that the steps would take one after another. A call's duration includes its wait inside the server,
 * which no node can see. So calls that overlap at one server, or at the model, count once.
 */
function sequentialMs(runs: readonly RunSnapshot[], now: number): number {
  const callsByServer = new Map<string | undefined, Task[]>()
  let waitMs = 0
  for (const task of runs.flatMap(({ tasks }) => [...tasks.values()])) {
    if (task.hasParts || task.child !== undefined) continue
    if (task.node === undefined) {
      // A call that was never sent has only queued.
      if (task.attempts !== undefined) waitMs += workMs(task, now)
      continue
    }
    waitMs += task.delayMs ?? 0
    if (!callsByServer.has(task.server)) callsByServer.set(task.server, [])
    callsByServer.get(task.server)?.push(task)
  }
  return waitMs + sum([...callsByServer.values()], (calls) => busyMs(calls, now))
}

/** The time in which at least one of the calls was under way. */
function busyMs(calls: readonly Task[], now: number): number {
  const spans = calls.map(({ callMs = 0, finishedAt = now }) => ({ start: finishedAt - callMs, end: finishedAt }))
  let total = 0
  let countedUntil = 0
  for (const { start, end } of spans.toSorted((left, right) => left.start - right.start)) {
    total += Math.max(0, end - Math.max(start, countedUntil))
    countedUntil = Math.max(countedUntil, end)
  }
  return total
}

/** The time that a task spent in calls and in waits that the definition asks for. */
function workMs(task: Task | undefined, now: number): number {
  if (task?.startedAt === undefined || task.items !== undefined) return 0
  if (task.callMs !== undefined) return task.callMs + (task.delayMs ?? 0)
  return Math.max(0, (task.finishedAt ?? now) - task.startedAt)
}

function toolTasksOf(
  { tasks, workflow }: RunSnapshot,
  resourcesOf: ResourcesOf,
  fileBytesOf: (id: string) => number,
): ToolTask[] {
  return [...tasks].flatMap(([key, task]) => {
    if (task.server === undefined) return []
    const { step, isCompensation } = parseTaskKey(key)
    const action = workflow.steps.get(stepNameOf(step))?.[isCompensation ? 'compensate' : 'action']
    const fileBytesIn = sum(task.fileRequest?.in ?? [], ({ id }) => fileBytesOf(id))
    return [
      {
        ...task,
        fileBytesIn,
        amounts: action?.kind === 'tool' ? { ...resourcesOf(task.tool ?? action.tool), ...action.resources } : {},
      },
    ]
  })
}

function resourceSecondsOf(tasks: readonly ToolTask[]): Record<string, number> {
  const totals = new Map<string, number>()
  for (const { amounts, callMs = 0, delayMs = 0, polls } of tasks) {
    // A polled step keeps its resources between polls.
    const heldMs = callMs + (polls === undefined ? 0 : delayMs)
    for (const [name, amount] of Object.entries(amounts))
      if (amount > 0) totals.set(name, (totals.get(name) ?? 0) + amount * heldMs)
  }
  return Object.fromEntries(Array.from(totals, ([name, total]) => [name, Math.round(total) / 1000]))
}

function usageOf(tasks: readonly ToolTask[]): Omit<ReportView['servers'][number], 'name'> {
  // The polls of a step share one directory, so its files count once.
  const fileBytesSent = sum(tasks, ({ fileBytesIn }) => fileBytesIn)
  const fileBytesReceived = sum(tasks, ({ files = [] }) => sum(files, ({ bytes }) => bytes))
  return {
    calls: sum(tasks, ({ attempts = 0 }) => attempts),
    retries: sum(tasks, ({ attempts = 0, polls = 1 }) => Math.max(0, attempts - polls)),
    bytesSent: sum(tasks, ({ attempts = 0, input }) => attempts * sizeOf(input)) + fileBytesSent,
    bytesReceived: sum(tasks, ({ bytesReceived = 0 }) => bytesReceived) + fileBytesReceived,
    fileBytesSent,
    fileBytesReceived,
    callMs: sum(tasks, ({ callMs = 0 }) => callMs),
    resourceSeconds: resourceSecondsOf(tasks),
  }
}

function sum<Item>(items: readonly Item[], valueOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0)
}
