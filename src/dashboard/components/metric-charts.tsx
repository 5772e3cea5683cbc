/** The standard charts of traffic and resource use. */
import type { VNode } from 'preact'
import { formatBytes, formatDuration, formatNumber, formatPercent, formatRate, type Format } from '../core/format.ts'
import { summarize } from '../core/series.ts'
import { useHistory, type HistoryRange } from '../client/history.ts'
import type { History, Input, Series } from '../client/operations.ts'
import type { Query } from '../client/query.ts'
import { link, route } from '../client/router.ts'
import { may } from '../client/session.ts'
import { Chart, lineColors, type Line } from './chart.tsx'
import { Loaded, Unreachable } from './status.tsx'

type Metric = Series['metric']
export type ChartName = 'throughput' | 'latency' | 'errors' | 'cpu' | 'memory' | 'calls'
export type Scope = Pick<Input<'history.show'>, 'by' | 'node' | 'server'>

type Definition = {
  readonly title: string
  readonly format: Format
  readonly labels: Partial<Record<Metric, string>>
  /** With one line per node or server, a chart of several metrics shows only this one. */
  readonly compared?: Metric
}

const definitions: Readonly<Record<ChartName, Definition>> = {
  throughput: { title: 'Throughput', format: formatRate, labels: { throughput: 'Calls' } },
  latency: {
    title: 'Latency',
    format: formatDuration,
    labels: { latency_p50: 'p50', latency_p95: 'p95', latency_p99: 'p99' },
    compared: 'latency_p95',
  },
  errors: { title: 'Error rate', format: formatPercent, labels: { error_rate: 'Errors' } },
  cpu: { title: 'CPU', format: formatNumber, labels: { cpu: 'Cores' } },
  memory: { title: 'Memory', format: formatBytes, labels: { memory: 'Resident' } },
  calls: {
    title: 'Calls',
    format: formatNumber,
    labels: { active_calls: 'in flight', queued_calls: 'queued' },
    compared: 'active_calls',
  },
}

export function metricsOf(charts: readonly ChartName[], by: Scope['by'] = 'cluster'): Metric[] {
  return charts.flatMap((name) => {
    const { labels, compared } = definitions[name]
    return by !== 'cluster' && compared ? [compared] : (Object.keys(labels) as Metric[])
  })
}

export function MetricCharts({
  charts,
  scope,
  range = '5m',
}: {
  charts: readonly ChartName[]
  scope: Scope
  range?: HistoryRange
}): VNode {
  const query = useHistory(range, { ...scope, metric: metricsOf(charts, scope.by) })
  return <ChartGrid charts={charts} query={query} {...scope} />
}

/** Gives a name the same colour in every chart, unless another line of this chart has already taken it. */
function colorByName(lines: readonly Line[], names: readonly string[]): Line[] {
  const order = [...new Set(names)].sort()
  const free = [...lineColors.keys()]
  return lines.map((line) => {
    const preferred = order.indexOf(line.label) % lineColors.length
    const [color] = free.splice(Math.max(0, free.indexOf(preferred)), 1)
    return { ...line, color }
  })
}

export function ChartGrid({
  charts,
  query,
  by = 'cluster',
  node,
  server,
}: Scope & {
  charts: readonly ChartName[]
  query: Query<History>
}): VNode {
  const { since, until } = route.value.parameters
  const failedCalls = may('call.list') && (
    <a href={link('calls', '', { outcome: 'failed', node, server, since, until })}>
      <small>Failed calls</small>
    </a>
  )
  const chartOf = (name: ChartName, { times, series, stepMs }: History): VNode => {
    const { title, format, labels, compared } = definitions[name]
    const all = series
      .filter(({ metric }) => metric in labels)
      .map((each) => ({
        label: (by === 'cluster' ? labels[each.metric] : each[by]) ?? '',
        values: each.values,
        mean: summarize(each.values)?.mean ?? -1,
      }))
    const highest = new Set(all.toSorted((a, b) => b.mean - a.mean).slice(0, lineColors.length))
    const lines = all.filter((line) => highest.has(line))
    const note = all.length > highest.size ? `The ${highest.size} highest of ${all.length} ${by}s.` : undefined
    const callsAt = (time: number, line?: string): string =>
      link('calls', '', {
        since: new Date(time).toISOString(),
        until: new Date(time + stepMs).toISOString(),
        outcome: name === 'errors' ? 'failed' : undefined,
        node,
        server,
        ...(by !== 'cluster' && line !== undefined && { [by]: line }),
      })
    return (
      <Chart
        key={name}
        title={by !== 'cluster' && compared ? `${title} ${labels[compared]}` : title}
        note={note}
        actions={name === 'errors' && failedCalls}
        linkAt={may('call.list') ? callsAt : undefined}
        times={times}
        lines={
          by === 'cluster'
            ? lines
            : colorByName(
                lines,
                series.map((each) => each[by] ?? ''),
              )
        }
        format={format}
      />
    )
  }
  return (
    <Loaded query={query}>
      {(history) => (
        <>
          <Unreachable nodes={history.unreachable} />
          <div class="charts">{charts.map((name) => chartOf(name, history))}</div>
        </>
      )}
    </Loaded>
  )
}
