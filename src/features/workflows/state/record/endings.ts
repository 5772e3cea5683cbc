/**
 * Each workflow has a record of how it has fared, which outlasts its runs and from which alerts are raised. This file
 * updates it when a top-level run ends: the last success or failure, the streak of failures, and the work that was left
 * undone.
 */
import { maskedReadOf } from '../masked-read.ts'
import { isRestrictedRun } from '../run-owner.ts'
import { wasRejected, type Context, type Run, type RunSpec, type WorkflowTables } from '../records.ts'
import { toleratedFailuresOf } from '../tolerated.ts'
import { withSettled, withUndone, type Cause, type Ending, type WorkflowRecord } from './record.ts'

/** A streak is a series of failed runs. It keeps the times of its last 32 failures, and of every 32nd before them. */
const sampleStep = 32
/** How many failures back those times reach. This covers the highest `run_failed.failuresMin`. */
const sampledMax = 1000 + sampleStep

/** Returns the run, marked if the record counts it as undone work. */
export function recordEnding({ tables }: Context, spec: RunSpec, run: Run): Run {
  const stored = spec.parent === undefined ? tables.records.get(spec.workflow) : undefined
  const before = stored && withMaskedRead(tables, stored, spec, run)
  const { status, remembered } = run.progress
  if (before === undefined) return run
  if (before !== stored) tables.records.set(spec.workflow, before)
  if (status === 'cancelled') return run
  const hasSucceeded = status === 'succeeded'
  const tolerated = hasSucceeded ? toleratedFailuresOf(tables, spec.id) : []
  // A tolerated failure of a single step is expected by the author. It counts only if it prevents `remember` from
  // storing.
  const failedItem = tolerated.find(({ isOfItem }) => isOfItem || (remembered !== undefined && 'failed' in remembered))
  const ending = { ...endingOf(spec, run, failedItem), toleratedFailures: tolerated.length || undefined }
  let record = withEnding(before, spec, run, ending)

  const isIncomplete = failedItem !== undefined && spec.scheduledAt !== undefined
  const isComplete = hasSucceeded && failedItem === undefined
  if (isIncomplete) record = { ...record, incomplete: ending }
  if (isComplete && record.incomplete !== undefined) record = { ...record, incomplete: undefined }

  const isDeclined = wasRejected(run.progress) || run.progress.stop === 'cancelled'
  const isUndone = spec.isFromWebhook ? !isComplete && !isDeclined : isIncomplete
  const kind = spec.isFromWebhook ? 'webhook-run' : 'items'
  const { at, step, code } = ending
  if (isUndone && run.undoneAt === undefined)
    record = withUndone(record, kind, { count: 1, firstAt: at, lastAt: at, run: spec.id, step, code })
  if (!isUndone && run.undoneAt !== undefined) record = withSettled(record, kind, run.undoneAt)
  tables.records.set(spec.workflow, record)
  const undoneAt = isUndone ? (run.undoneAt ?? at) : undefined
  return undoneAt === run.undoneAt ? run : { ...run, undoneAt }
}

/**
 * Notes the run's masked read (../masked-read.ts), if any. A later run without one keeps the note, as the damage stays.
 * No task has a masked read below feature level 10, so this changes no record there.
 */
function withMaskedRead(tables: WorkflowTables, record: WorkflowRecord, spec: RunSpec, run: Run): WorkflowRecord {
  const read = maskedReadOf(tables, spec.id, run)
  if (read === undefined) return record
  const { at, isRestricted } = endingOf(spec, run)
  return { ...record, masked: { ...read, run: spec.id, at, isRestricted } }
}

/** Gives a record to each workflow that has none. */
export function seedRecords({ tables }: Context): void {
  for (const [name, record] of recordsFromRuns(tables)) tables.records.set(name, record)
}

/**
 * What the retained runs say of the workflows without a record. It counts no undone work, which may be long settled.
 */
export function recordsFromRuns({
  workflows,
  records,
  finished,
  specs,
  runs,
}: WorkflowTables): Map<string, WorkflowRecord> {
  const found = new Map<string, WorkflowRecord>()
  for (const name of workflows.keys()) if (!records.has(name)) found.set(name, {})
  for (const id of finished.values()) {
    const spec = specs.get(id) as RunSpec
    // Each run is met once here, however often it was retried.
    const { retriedAt: _, ...run } = runs.get(id) as Run
    const record = found.get(spec.workflow)
    if (record !== undefined) found.set(spec.workflow, withEnding(record, spec, run, endingOf(spec, run)))
  }
  return found
}

function endingOf(spec: RunSpec, run: Run, cause: Cause | undefined = run.progress.error): Ending {
  const isRestricted = isRestrictedRun(spec) || undefined
  return { run: spec.id, at: run.updatedAt, step: cause?.step, code: cause?.code, isRestricted }
}

/** Updates the last success, the last failure and the streak. A retried run that fails again is not counted twice. */
function withEnding(record: WorkflowRecord, spec: RunSpec, run: Run, ending: Ending): WorkflowRecord {
  const { status, stop } = run.progress
  const { streak, lastSuccess, lastFailure } = record
  if (status === 'succeeded') return { ...record, lastSuccess: ending, streak: undefined }
  if (status === 'compensation-failed')
    return ending.at < (lastFailure?.at ?? 0) ? record : { ...record, lastFailure: ending }
  if (status === 'cancelled' || stop === 'cancelled') return record

  const isRepeat =
    run.retriedAt !== undefined && (spec.createdAt > (lastSuccess?.at ?? 0) || streak?.latest.run === spec.id)
  const count = streak === undefined ? 1 : streak.count + (isRepeat ? 0 : 1)
  const samples = (streak?.samples ?? []).filter(
    ([number]) => number < count && count - number < (number % sampleStep === 1 ? sampledMax : sampleStep),
  )
  return {
    ...record,
    lastFailure: ending,
    streak: { latest: ending, count, samples: [...samples, [count, ending.at]] },
  }
}
