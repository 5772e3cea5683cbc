/**
 * Enforces a workflow's `concurrency`. The runs with the same concurrency key form a _group_, of which only so many are
 * admitted at once. A run holds its place from its first step to its end, also while it waits or is paused.
 * `concurrencyMax` is a separate limit, whose places are called slots (runs.ts).
 */
import { withRecalledValues } from './memory/values.ts'
import { isFinished, type Context, type Run, type RunSpec } from './records.ts'

/** Returns the run as it must be saved. A rollback never waits, but keeps further runs out. */
export function updateGroup({ tables }: Context, spec: RunSpec, run: Run, wantsSlot: boolean): Run {
  const { id, concurrency } = spec
  if (concurrency === undefined) return run
  const { group } = concurrency
  const isAdmitted = !isFinished(run) && (run.isAdmitted === true || run.progress.phase !== 'steps')
  if (isAdmitted !== (run.isAdmitted === true)) countMember(tables, group, isAdmitted ? 1 : -1)
  if (wantsSlot && !isAdmitted) tables.groupQueue.set(`${group}/${id}`, id)
  else tables.groupQueue.delete(`${group}/${id}`)
  return { ...run, isAdmitted: isAdmitted || undefined }
}

/** Gives the free places of a group to its oldest queued runs, which then queue for a slot of their workflow. */
export function admitToGroup(context: Context, group: string): void {
  const { tables } = context
  for (;;) {
    const [id = ''] = tables.groupQueue.values({ prefix: `${group}/`, limit: 1 })
    const spec = tables.specs.get(id)
    const run = tables.runs.get(id)
    if (spec?.concurrency === undefined || run === undefined) return
    if ((tables.groupSizes.get(group) ?? 0) >= spec.concurrency.max) return
    tables.groupQueue.delete(`${group}/${id}`)
    countMember(tables, group, 1)
    tables.runs.set(id, withRecalledValues(context, spec, { ...run, isAdmitted: true }))
    tables.queue.set(`${spec.workflow}/${id}`, id)
  }
}

export const awaitsAdmission = (spec: RunSpec, run: Run): boolean =>
  spec.concurrency !== undefined && run.isAdmitted !== true

function countMember({ groupSizes }: Context['tables'], group: string, change: 1 | -1): void {
  const size = (groupSizes.get(group) ?? 0) + change
  if (size === 0) groupSizes.delete(group)
  else groupSizes.set(group, size)
}
