/** The resolutions at which history is kept, and the choice of one for a query. */
import { OperatingError } from '../../../../model/operating-error.ts'

export type Tier = { readonly stepMs: number; readonly keepMs: number }

/** The steps of a query. `from` is a multiple of `stepMs`, which is a multiple of the stored resolution `tierMs`. */
export type Grid = { readonly from: number; readonly to: number; readonly stepMs: number; readonly tierMs: number }

const minute = 60_000
const hour = 60 * minute
const day = 24 * hour

export const liveStepMs = 2000
export const retentionMs = 30 * day

/** Each tier slightly outlasts a common range, so that "the last 15 minutes" still fits when the request arrives. */
export const tiers: readonly Tier[] = [
  { stepMs: liveStepMs, keepMs: 16 * minute },
  { stepMs: minute, keepMs: 7 * hour },
  { stepMs: 10 * minute, keepMs: 73 * hour },
  { stepMs: hour, keepMs: retentionMs },
]

export const floorTo = (time: number, stepMs: number): number => Math.floor(time / stepMs) * stepMs

/** Time for every node to record a step that has just ended. Without it, the newest sum would lack some nodes. */
const settleMs = 250

/** Without `stepMs`, the range is divided into about `points` steps, or as many as are stored. */
export type RequestedRange = {
  readonly from: number
  readonly to: number
  readonly stepMs?: number | undefined
  readonly points?: number
}

export function gridOf(asked: RequestedRange, now: number): Grid {
  if (asked.from >= asked.to) throw new OperatingError('bad-request', '"from" must be earlier than "to"')
  const from = Math.max(asked.from, now - retentionMs)
  const to = Math.min(asked.to, floorTo(now - settleMs, liveStepMs))
  const finestMs = tiers.find(({ keepMs }) => from >= now - keepMs)?.stepMs ?? hour
  const wantedMs = asked.stepMs ?? Math.max(1, (to - from) / (asked.points ?? Infinity))
  const stepMs = Math.ceil(wantedMs / finestMs) * finestMs
  const tierMs = tiers.findLast((tier) => stepMs % tier.stepMs === 0)?.stepMs ?? finestMs
  return { from: from < to ? floorTo(from, stepMs) : to, to, stepMs, tierMs }
}

export function timesOf({ from, to, stepMs }: Grid): number[] {
  return Array.from({ length: Math.ceil((to - from) / stepMs) }, (_, index) => from + index * stepMs)
}
