/** Use against declared capacity, its trend, and what the loss of a node would do to the replicas. */
import type { VNode } from 'preact'
import { Chart } from '../components/chart.tsx'
import { Card, Page } from '../components/layout.tsx'
import { Badge, Empty, Loaded, Unreachable } from '../components/status.tsx'
import { PagedTable, Table } from '../components/table.tsx'
import {
  formatBytes,
  formatDuration,
  formatNumber,
  formatPercent,
  missing,
  plural,
  type Format,
} from '../core/format.ts'
import { summarize, trendOf } from '../core/series.ts'
import { onClusterEvents } from '../client/cluster.ts'
import { useHistory } from '../client/history.ts'
import type { History, Series } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link } from '../client/router.ts'
import { ChartGrid } from '../components/metric-charts.tsx'
import { ChartRange, useChartRange } from '../components/chart-range.tsx'

const metric: Series['metric'][] = ['resource_capacity', 'resource_used', 'resource_reserved', 'cpu', 'memory']
const formatOf = (resource: string | null): Format => (resource === 'memory' ? formatBytes : formatNumber)
const capacitiesOf = ({ series }: History): Series[] => series.filter((each) => each.metric === 'resource_capacity')

/** The series that draw on one declared capacity. CPU and memory are also measured. */
function usesOf(
  { series }: History,
  { node, resource }: Series,
): Record<'Held by calls' | 'Reserved' | 'Measured', Series | undefined> {
  const own = series.filter((each) => each.node === node)
  return {
    'Held by calls': own.find((each) => each.metric === 'resource_used' && each.resource === resource),
    Reserved: own.find((each) => each.metric === 'resource_reserved' && each.resource === resource),
    Measured: own.find((each) => each.metric === resource),
  }
}

export function CapacityPage(): VNode {
  const range = useChartRange()
  const history = useHistory(range, { metric })
  return (
    <Page
      title="Capacity"
      summary="What the nodes declare, what is in use, and what a failure would cost."
      actions={<ChartRange />}
    >
      <Loaded query={history}>
        {(data) =>
          capacitiesOf(data).length === 0 ? (
            <ChartGrid charts={['cpu', 'memory']} query={{ data }} />
          ) : (
            <div class="charts">
              {capacitiesOf(data).map((capacity) => (
                <TrendChart key={capacity.resource} history={data} capacity={capacity} />
              ))}
            </div>
          )
        }
      </Loaded>
      <Headroom />
      <CurrentUse />
    </Page>
  )
}

function TrendChart({ history, capacity }: { history: History; capacity: Series }): VNode {
  const uses = Object.entries(usesOf(history, capacity)).flatMap(([label, series]) =>
    series ? [{ label, values: series.values }] : [],
  )
  const highest = capacity.values.map((declared, step) =>
    declared === null ? null : Math.max(0, ...uses.map(({ values }) => values[step] ?? 0)),
  )
  const limit = summarize(capacity.values)?.last ?? 0
  const trend = trendOf(highest, history.stepMs, limit)
  const shares = capacity.values.map((declared, step) => (declared ? (highest[step] ?? 0) / declared : null))
  const note = [
    limit > 0 && `Peak: ${formatPercent(summarize(shares)?.peak ?? 0)} of capacity.`,
    trend ? `Trend: ${trend.direction}.` : 'Too little data for a trend.',
    trend?.fullInMs && `Full in ${formatDuration(trend.fullInMs)} at this rate.`,
  ]
  return (
    <Chart
      title={`Cluster ${capacity.resource}`}
      note={note.filter(Boolean).join(' ')}
      times={history.times}
      format={formatOf(capacity.resource)}
      lines={[...uses, { label: 'Capacity', values: capacity.values, isLimit: true }]}
    />
  )
}

function CurrentUse(): VNode {
  const query = useQuery('history.show', { metric, by: 'node', from: '1m' })
  const empty = (
    <Empty title="No capacity is recorded">
      Set <code>node.capacity</code> to limit and track CPU, memory, GPUs or your own resources.
    </Empty>
  )
  return (
    <Card title="Current use by node">
      <Unreachable nodes={query.data?.unreachable} />
      <Loaded query={query}>
        {(history) => (
          <PagedTable
            rows={capacitiesOf(history)}
            keyOf={({ node, resource }) => `${node} ${resource}`}
            empty={empty}
            columns={{
              Node: ({ node }) => (
                <a class="name" href={link('nodes', node ?? '')}>
                  {node}
                </a>
              ),
              Resource: ({ resource }) => resource,
              'Held by calls': (capacity) => (
                <Meter capacity={capacity} use={usesOf(history, capacity)['Held by calls']} />
              ),
              'Reserved by replicas': (capacity) => (
                <Meter capacity={capacity} use={usesOf(history, capacity).Reserved} />
              ),
              Measured: (capacity) => {
                const use = usesOf(history, capacity).Measured
                return use ? <Meter capacity={capacity} use={use} /> : missing
              },
            }}
          />
        )}
      </Loaded>
    </Card>
  )
}

function Meter({ capacity, use }: { capacity: Series; use?: Series }): VNode {
  const latest = capacity.values.findLastIndex((value) => value !== null)
  const limit = capacity.values[latest] ?? 0
  const used = use?.values[latest] ?? 0
  const share = Math.min(1, used / limit || 0)
  const format = formatOf(capacity.resource)
  return (
    <div class="meter">
      <div class={`bar ${share >= 0.9 ? 'bad' : share >= 0.75 ? 'warn' : 'busy'}`}>
        {share > 0 && <span style={{ width: `${share * 100}%` }} />}
      </div>
      <small>
        {format(used)} / {format(limit)}
      </small>
    </div>
  )
}

function Headroom(): VNode {
  const query = useQuery('server.headroom', {}, onClusterEvents)
  return (
    <Card title="If one node is lost">
      <Loaded query={query}>
        {({ nodes }) => (
          <Table
            rows={nodes}
            keyOf={({ node }) => node}
            columns={{
              Node: ({ node }) => (
                <a class="name" href={link('nodes', node)}>
                  {node}
                </a>
              ),
              Hosts: ({ replicas }) => <span class="nowrap">{plural(replicas, 'placed replica')}</span>,
              'Without it': ({ fits, isDown, keepsMajority }) => {
                if (isDown) return <Badge tone="idle" state="already down" />
                if (!keepsMajority) return <Badge tone="bad" state="The cluster would lose its majority." />
                return <Badge tone={fits ? 'good' : 'warn'} state={fits ? 'all replicas fit' : 'some do not fit'} />
              },
              'Could not be replaced': ({ unplaced }) =>
                unplaced.length === 0 ? (
                  missing
                ) : (
                  <details open={unplaced.length <= 3}>
                    <summary>{plural(unplaced.length, 'server')}</summary>
                    {unplaced.map(({ server, remaining, reason }) => (
                      <p key={server}>
                        <a href={link('servers', server)}>{server}</a> would have {plural(remaining, 'replica')}:{' '}
                        {reason}
                      </p>
                    ))}
                  </details>
                ),
            }}
          />
        )}
      </Loaded>
    </Card>
  )
}
