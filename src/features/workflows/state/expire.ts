/**
 * Deletes finished runs for retention. Unlike `delete`, it keeps their idempotency keys for as long as keys must hold.
 */
import type { Context } from './records.ts'
import { deleteRun } from './runs.ts'

export function expireRuns(context: Context, { ids, keyTtlMs }: { ids: readonly string[]; keyTtlMs: number }): void {
  const { tables, time } = context
  for (const id of ids) {
    const spec = tables.specs.get(id)
    const run = tables.runs.get(id)
    if (!deleteRun(context, id) || spec?.idempotency === undefined || run === undefined) continue
    const { version, createdAt, idempotency } = spec
    const { progress, updatedAt: finishedAt } = run
    const until = finishedAt + keyTtlMs
    const { key, inputsHash, holder } = idempotency
    const { traceparent } = spec.context
    if (until > time)
      tables.expiredRuns.set(key, {
        id,
        inputsHash,
        traceparent,
        version,
        status: progress.status,
        createdAt,
        finishedAt,
        until,
        holder,
      })
  }
}
