/** On the leader: deletes finished runs that are too old or too many. */
import { retentionClasses } from '../state/runs.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { batch, countTasks, type DeletionOrder } from '../owner/deletion-order.ts'

/** Whoever waits for a run gets this long to read it. */
const keepAtLeastMs = 2000

/** Returns the time until more runs may be due. */
export async function deleteExpiredRuns(options: RuntimeOptions, order: DeletionOrder): Promise<number | null> {
  const { state, isLeader, retention } = options
  if (!isLeader()) return null
  // Deleting a run must not lose its outcome, so first fill the workflows' records (state/record/) from the runs.
  if (needsRecords(state)) await state.propose('seedRecords', null)
  if (state.tables.finished.size === 0) return null
  const { ids, delayMs } = dueRuns(options, order)
  if (ids.length > 0) await state.propose('expire', { ids, keyTtlMs: retention.idempotencyTtlMs })
  return ids.length >= batch.runs ? 0 : Math.max(250, delayMs)
}

export function needsRecords(state: RuntimeOptions['state']): boolean {
  return state.tables.records.size < state.tables.workflows.size
}

function dueRuns(
  { state: { tables }, retention, clock }: RuntimeOptions,
  order: DeletionOrder,
): { ids: string[]; delayMs: number } {
  const due = new Set<string>()
  const excess = {
    runs: tables.finished.size - retention.retainedRunsMax,
    tasks: tables.tasks.size - retention.retainedStepsMax,
  }
  let tasks = 0
  let delayMs = Infinity
  const isFull = (): boolean => due.size >= batch.runs || tasks > batch.tasks
  const wantsMore = (): boolean => !isFull() && (excess.runs > 0 || excess.tasks > 0)

  function isOlderThan(id: string, ageMs: number): boolean {
    const leftMs = (tables.runs.get(id)?.updatedAt ?? 0) + ageMs - clock.now()
    delayMs = Math.min(delayMs, leftMs)
    return leftMs <= 0
  }

  /** A run that is too young is deleted in a later pass. It counts already, so that no other run is deleted instead. */
  function choose(id: string): void {
    const count = countTasks(tables, id)
    excess.runs -= 1
    excess.tasks -= count
    if (!isOlderThan(id, keepAtLeastMs)) return
    due.add(id)
    tasks += count
  }

  // A run whose rollback has failed never expires by age. The limits delete it only when no other run is left.
  const oldest = tables.finished.values({ prefix: retentionClasses.normal, limit: batch.runs })
  for (const id of oldest) {
    if (isFull() || !isOlderThan(id, Math.max(keepAtLeastMs, retention.retentionMs))) break
    choose(id)
  }
  if (wantsMore())
    for (const id of oldest.length > 0 ? order.ids() : tables.finished.values({ limit: batch.runs })) {
      if (!due.has(id)) choose(id)
      if (!wantsMore()) break
    }
  return { ids: [...due], delayMs }
}
