/** Turns frames into time series: each node reduces its own frames to a share, and the asked node merges the shares. */
import { OperatingError } from '../../../../model/operating-error.ts'
import type { HistoryInput, HistoryView } from '../operations.ts'
import { addCell, cellKey, parseCellKey, percentile, type Cell, type Frame } from './frame.ts'
import { historyMetrics, labelKinds, type MetricName, type Source } from './metrics.ts'
import { timesOf, type Grid } from './tiers.ts'

export type Query = Grid & Pick<HistoryInput, 'metric' | 'by' | 'server'>

/** One node's sums, by step. `rows` are keyed like the cells of a frame. */
export type Share = { readonly coveredMs: number[]; readonly rows: Record<string, (Cell | null)[]> }

export const emptyShare = (query: Query): Share => ({ coveredMs: timesOf(query).map(() => 0), rows: {} })

const pointsMax = 500_000

export function addToShare({ coveredMs, rows }: Share, frame: Frame, query: Query): void {
  const step = Math.floor((frame.time - query.from) / query.stepMs)
  const covered = coveredMs[step]
  if (covered === undefined) return
  coveredMs[step] = covered + frame.coveredMs
  const sources = new Set(query.metric.map((metric) => historyMetrics[metric].source))
  const needsHistogram = query.metric.some((metric) => metric in percentiles)
  for (const [key, cell] of Object.entries(frame.cells)) {
    const { source, label } = parseCellKey(key)
    const group = sources.has(source) ? groupOf(source, label, query) : null
    if (group === null) continue
    const row = (rows[cellKey(source, group)] ??= coveredMs.map(() => null))
    const { count = 0, errors = 0, total = 0 } = cell
    addCell((row[step] ??= {}), source !== 'calls' || needsHistogram ? cell : { count, errors, total })
  }
  if (Object.keys(rows).length * coveredMs.length > pointsMax)
    throw new OperatingError('too-large', `more than ${pointsMax} points; raise "stepMs" or name one "server"`)
}

/** The label of the row to which a cell adds; null if the query leaves the cell out. */
function groupOf(source: Source, label: string, { by, server }: Query): string | null {
  if (labelKinds[source] !== 'server') return label
  if (server !== undefined) return label === server ? label : null
  return by === 'server' ? label || null : ''
}

export function mergeShares(shares: ReadonlyMap<string, Share>, query: Query): HistoryView['series'] {
  const groups =
    query.by === 'node'
      ? Array.from(shares, ([node, share]) => ({ node, members: [share] }))
      : [{ node: null, members: [...shares.values()] }]
  const times = timesOf(query)
  return query.metric.flatMap((metric) => {
    const { source, unit } = historyMetrics[metric]
    const isResource = labelKinds[source] === 'resource'
    return groups.flatMap(({ node, members }) =>
      labelsOf(members, source, query).map((label) => ({
        metric,
        unit,
        node,
        server: isResource ? null : label || null,
        resource: isResource ? label : null,
        values: times.map((_, step) => rounded(valueAt(step, members, metric, label))),
      })),
    )
  })
}

function labelsOf(shares: readonly Share[], source: Source, { by, server }: Query): string[] {
  if (labelKinds[source] !== 'resource' && by !== 'server') return [server ?? '']
  const keys = shares.flatMap(({ rows }) => Object.keys(rows).map(parseCellKey))
  return [...new Set(keys.filter((key) => key.source === source).map(({ label }) => label))].sort()
}

const percentiles: Partial<Record<MetricName, number>> = { latency_p50: 0.5, latency_p95: 0.95, latency_p99: 0.99 }

function valueAt(step: number, shares: readonly Share[], metric: MetricName, label: string): number | null {
  const { source } = historyMetrics[metric]
  const key = cellKey(source, label)
  const sum: Cell = {}
  let longestMs = 0
  let mean: number | null = null
  for (const { coveredMs, rows } of shares) {
    const ms = coveredMs[step] ?? 0
    const cell = rows[key]?.[step] ?? null
    longestMs = Math.max(longestMs, ms)
    if (cell === null || ms === 0) continue
    if (source === 'calls') addCell(sum, cell)
    else mean = (mean ?? 0) + (cell['total'] ?? 0) / ms
  }
  if (source !== 'calls' || longestMs === 0) return mean
  const { count = 0, errors = 0, total = 0 } = sum
  if (metric === 'throughput') return (count * 1000) / longestMs
  if (count === 0) return null
  const share = percentiles[metric]
  if (share !== undefined) return percentile(sum, share)
  return (metric === 'error_rate' ? errors : total) / count
}

function rounded(value: number | null): number | null {
  return value === null ? null : value >= 10_000 ? Math.round(value) : Number(value.toPrecision(5))
}
