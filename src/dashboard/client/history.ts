/** Reads metric history at a resolution and refresh rate that suit the range. */
import { useMemo } from 'preact/hooks'
import type { History, Input } from './operations.ts'
import { useQuery, type Query } from './query.ts'

export const ranges = ['5m', '15m', '1h', '6h', '24h', '7d', '30d']
const refreshMs: Readonly<Record<string, number>> = { '5m': 2000, '15m': 10_000 }

/** An age from `ranges`, or the bounds of a period. */
export type HistoryRange = string | Pick<Input<'history.show'>, 'from' | 'to'>

export function useHistory(range: HistoryRange, input: Input<'history.show'>): Query<History> {
  const stepMs = typeof range === 'string' ? refreshMs[range] : undefined
  const bounds = typeof range === 'string' ? { from: range } : range
  const query = useQuery('history.show', { ...input, ...bounds, stepMs }, { everyMs: stepMs ?? 60_000 })
  return { ...query, data: useMemo(() => query.data && withoutEmptyStart(query.data), [query.data]) }
}

const stepsMin = 15

/** Lets the charts of a young cluster use their whole width. */
function withoutEmptyStart(history: History): History {
  const { times, series } = history
  const first = times.findIndex((_, step) => series.some(({ values }) => values[step] !== null))
  const start = Math.max(0, Math.min(first, times.length - stepsMin))
  return {
    ...history,
    times: times.slice(start),
    series: series.map((each) => ({ ...each, values: each.values.slice(start) })),
  }
}
