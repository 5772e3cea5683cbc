/** Finds the scheduled runs that queue behind another run of their workflow. */
import type { RunSpec, RunStatus, WorkflowTables } from '../../state/records.ts'

export type Backlog = {
  readonly count: number
  /** When the oldest of them began to wait. */
  readonly since: number
  /** The oldest run that holds what they wait for. */
  readonly blocker: { readonly id: string; readonly status: RunStatus }
}

export function backlogOf(tables: WorkflowTables, workflow: string): Backlog | null {
  const { schedules, specs, runs, groupQueue, queue, unfinished } = tables
  const schedule = schedules.get(workflow)
  if (schedule === undefined || schedule.isPaused) return null
  const scheduled = (ids: readonly string[]): RunSpec[] =>
    ids.map((id) => specs.get(id) as RunSpec).filter(({ scheduledAt }) => scheduledAt !== undefined)
  const group = specs.get(schedule.lastRun ?? '')?.concurrency?.group
  const outside = group === undefined ? [] : scheduled(groupQueue.values({ prefix: `${group}/` }))
  const waiting = [...outside, ...scheduled(queue.values({ prefix: `${workflow}/` }))]
  if (waiting.length === 0) return null
  const since = waiting.reduce((first, { id }) => Math.min(first, runs.get(id)?.updatedAt ?? first), Infinity)
  for (const id of unfinished.keys()) {
    const spec = specs.get(id)
    const run = runs.get(id)
    if (spec?.workflow !== workflow || run === undefined) continue
    const isInTheWay = outside.length > 0 ? run.isAdmitted && spec.concurrency?.group === group : run.hasSlot
    if (isInTheWay) return { count: waiting.length, since, blocker: { id, status: run.progress.status } }
  }
  return null
}
