/**
 * The record of a workflow, from level 8: how its runs last ended, and the work that its triggers have not done. It is
 * one bounded row that outlives the runs, so deleting a run changes no alert.
 *
 * The commits that end a run (endings.ts) and fire a schedule (triggers.ts) update it. Only lost deliveries need
 * commits of their own. A command updates only a record that exists, so it behaves as released below level 8. A new
 * workflow gets its record when it is defined. After an upgrade, the leader has the others seeded from the retained
 * runs.
 *
 * A record holds codes, ids and times. It holds no message, because a message can quote a run's data.
 */
import type { MaskedRead } from '../masked-read.ts'
import type { Context } from '../records.ts'

export type WorkflowRecord = {
  readonly lastSuccess?: Ending | undefined
  readonly lastFailure?: Ending | undefined
  /** The failures since the last success, except failed rollbacks, which have an alert of their own. */
  readonly streak?: Streak | undefined
  /** The latest scheduled run that succeeded with failed items, until a run succeeds without any. */
  readonly incomplete?: Ending | undefined
  /** Why the schedule has started no run, until it starts one or is paused. */
  readonly stall?: Stall | undefined
  /** Since feature level 10. The latest run that has read a masked result. */
  readonly masked?: (MaskedRead & Pick<Ending, 'run' | 'at' | 'isRestricted'>) | undefined
  /** Oldest first. */
  readonly undone?: { readonly [Kind in UndoneKind]?: readonly Burst[] }
  /** The latest lost deliveries that a repeat can be recognized for. */
  readonly lostKeys?: readonly { readonly key: string; readonly at: number; readonly alias?: string }[] | undefined
}

export type Cause = {
  readonly run?: string | undefined
  readonly step?: string | undefined
  readonly code?: string | undefined
}

export type Ending = Cause & {
  readonly run: string
  readonly at: number
  readonly toleratedFailures?: number | undefined
  /** The run of a guard. */
  readonly isRestricted?: true | undefined
}

export type Streak = {
  readonly latest: Ending
  readonly count: number
  /** When some of the failures happened, oldest first. The first failure has the number 1. */
  readonly samples: readonly (readonly [number: number, at: number])[]
}

export type SkipReason = 'overlap' | 'denied' | 'invalid'

export type Stall = {
  readonly reason: SkipReason | 'no-room' | 'orphaned'
  readonly since: number
  readonly skips: number
}

export const undoneKinds = ['overlap', 'denied', 'invalid', 'missed', 'delivery', 'webhook-run', 'items'] as const
export type UndoneKind = (typeof undoneKinds)[number]

/** Events of one kind that were close in time. The cause is that of the latest. */
export type Burst = Cause & {
  readonly count: number
  /** There were more than were counted. */
  readonly isAtLeast?: true | undefined
  /** How many of them a retry or a repeated delivery has made up for. */
  readonly settled?: number | undefined
  readonly firstAt: number
  readonly lastAt: number
}

const burstGapMs = 3_600_000
const burstsMax = 4

export function updateRecord(
  { tables }: Context,
  name: string,
  change: (record: WorkflowRecord) => WorkflowRecord,
): void {
  const before = tables.records.get(name)
  if (before === undefined) return
  const after = change(before)
  if (after !== before) tables.records.set(name, after)
}

export const unsettledIn = ({ count, settled = 0 }: Burst): number => count - settled

/** The oldest bursts are merged instead of dropped, so the sum of a kind's counts never falls. */
export function withUndone(record: WorkflowRecord, kind: UndoneKind, burst: Burst): WorkflowRecord {
  const bursts = [...(record.undone?.[kind] ?? []), burst]
  const previous = bursts.at(-2)
  if (previous !== undefined && unsettledIn(previous) > 0 && burst.firstAt - previous.lastAt <= burstGapMs)
    bursts.push(bursts.splice(-2).reduce(merged))
  if (bursts.length > burstsMax) bursts.unshift(bursts.splice(0, 2).reduce(merged))
  return { ...record, undone: { ...record.undone, [kind]: bursts } }
}

/** Counts the event of that time as made up for. */
export function withSettled(record: WorkflowRecord, kind: UndoneKind, at: number): WorkflowRecord {
  const bursts = record.undone?.[kind] ?? []
  const index = bursts.findLastIndex((each) => each.firstAt <= at && unsettledIn(each) > 0)
  const burst = bursts[index]
  if (burst === undefined) return record
  const settled = { ...burst, settled: (burst.settled ?? 0) + 1 }
  return { ...record, undone: { ...record.undone, [kind]: bursts.with(index, settled) } }
}

export function merged(older: Burst, newer: Burst): Burst {
  return {
    // Work that has been made up for must not make older work look recent.
    ...(unsettledIn(newer) === 0 && unsettledIn(older) > 0 ? older : newer),
    firstAt: older.firstAt,
    count: older.count + newer.count,
    settled: (older.settled ?? 0) + (newer.settled ?? 0) || undefined,
    isAtLeast: older.isAtLeast ?? newer.isAtLeast,
  }
}
