/** Traffic and resource use over time, for the cluster or by node or server. */
import type { VNode } from 'preact'
import { Segments } from '../components/forms.tsx'
import { Page } from '../components/layout.tsx'
import { MetricCharts, type ChartName, type Scope } from '../components/metric-charts.tsx'
import { SelectFilter } from '../components/table.tsx'
import { useCluster } from '../client/cluster.ts'
import { useQuery } from '../client/query.ts'
import { route, setFilter } from '../client/router.ts'
import { ChartRange, useChartRange } from '../components/chart-range.tsx'

export function HistoryPage(): VNode {
  const range = useChartRange()
  const { by = 'cluster', node, server } = route.value.parameters
  const members = useCluster().status.data?.members ?? []
  const servers = useQuery('server.list', {}, { everyMs: 30_000 }).data?.servers ?? []
  const charts: ChartName[] = ['throughput', 'latency', 'errors', 'cpu', 'memory']
  if (by !== 'server' && !server) charts.push('calls')
  return (
    <Page
      title="History"
      summary="Traffic and resource use, kept for 30 days. Select a point to see its calls."
      actions={<ChartRange />}
    >
      <div class="row">
        <span class="muted">Group by</span>
        <Segments
          label="Group by"
          options={['cluster', 'node', 'server']}
          value={by}
          onChange={(value) => setFilter('by', value)}
        />
        <SelectFilter name="node" options={members.map(({ id }) => id)} />
        <SelectFilter name="server" options={servers.map(({ name }) => name)} />
      </div>
      <MetricCharts charts={charts} range={range} scope={{ by: by as Scope['by'], node, server }} />
    </Page>
  )
}
