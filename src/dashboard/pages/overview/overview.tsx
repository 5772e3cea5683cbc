/** The live state of the cluster on one screen. */
import type { VNode } from 'preact'
import { Card, Page, Stat } from '../../components/layout.tsx'
import { ChartGrid, metricsOf } from '../../components/metric-charts.tsx'
import { Loaded, Notice, RefreshFailure } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { formatDuration, formatPercent, formatRate, missing, optional, plural } from '../../core/format.ts'
import { isServing, quorumOf } from '../../core/health.ts'
import { summarize, weightedMean, type Values } from '../../core/series.ts'
import { onClusterEvents, useCluster } from '../../client/cluster.ts'
import { useHistory } from '../../client/history.ts'
import type { History, Series, Server, Status } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { basePath } from '../../client/storage.ts'
import { Attention } from './attention.tsx'
import { NodeBoxes } from './node-boxes.tsx'
import { Topology } from './topology.tsx'

const charts = ['throughput', 'latency', 'errors'] as const
const verdictTones = { healthy: 'good', degraded: 'warn', unavailable: 'bad' } as const
const mcpUrl = `${location.origin}${basePath}/mcp`

export function OverviewPage(): VNode {
  const { status } = useCluster()
  const serverList = useQuery('server.list', {}, onClusterEvents)
  const servers = serverList.data?.servers
  const history = useHistory('5m', { metric: [...metricsOf(charts), 'latency_mean'] })
  // An old verdict would be a false one.
  const isCurrent = status.error === undefined
  return (
    <Page
      title="Overview"
      summary={
        <>
          MCP clients connect to <code>{mcpUrl}</code>. <a href={link('setup')}>Set one up</a>
        </>
      }
    >
      <Loaded query={status}>
        {(status) => (
          <>
            {isCurrent && <Verdict status={status} />}
            <RefreshFailure query={serverList} subject="servers" />
            <div class="stats">
              <ClusterStats status={status} servers={servers} />
              <TrafficStats history={history.data} />
            </div>
            <div class="first-screen">
              <Card title="Topology" actions={<small>As seen by {status.node}</small>}>
                <Topology status={status} />
              </Card>
              <Attention status={status} servers={servers} />
            </div>
            <NodeBoxes status={status} servers={servers} />
            <ChartGrid charts={charts} query={history} />
            <Callers status={status} />
          </>
        )}
      </Loaded>
    </Page>
  )
}

function Verdict({ status: { verdict } }: { status: Status }): VNode {
  return (
    <section aria-label="Health">
      <Notice tone={verdictTones[verdict.state]}>
        <strong>{verdict.summary}</strong>
      </Notice>
    </section>
  )
}

function Callers({ status: { node, callers } }: { status: Status }): VNode | null {
  if (callers.length === 0) return null
  return (
    <Card title="Busiest callers" actions={<small>At {node}, in the last seconds</small>}>
      <Table
        rows={callers}
        keyOf={({ caller }) => caller}
        numeric={['Requests', 'Refused for overload']}
        columns={{
          Caller: ({ caller }) => <code>{caller}</code>,
          Requests: ({ requestsPerSecond }) => formatRate(requestsPerSecond),
          'Refused for overload': ({ refusedPerSecond }) => formatRate(refusedPerSecond),
        }}
      />
    </Card>
  )
}

function ClusterStats({ status, servers }: { status: Status; servers?: readonly Server[] }): VNode {
  const { alive, drained, voters } = quorumOf(status)
  const tolerance = status.verdict.failureTolerance
  const enabled = servers?.filter(({ disabled }) => !disabled) ?? []
  const serving = enabled.filter((server) => isServing(server) && server.health !== 'unhealthy')
  return (
    <>
      <Stat
        label="Leader"
        value={status.leader ?? 'None'}
        tone={status.leader === null && 'bad'}
        note={`Term ${status.term}`}
      />
      <Stat
        label="Failure tolerance"
        value={optional(tolerance, (count) => plural(count, 'node'))}
        tone={tolerance === 0 && 'warn'}
        note={`${alive} of ${plural(voters, 'voter')} alive${drained > 0 ? `, ${drained} drained` : ''}`}
      />
      <Stat
        label="Servers up"
        value={servers ? `${serving.length} / ${enabled.length}` : missing}
        tone={serving.length < enabled.length && 'bad'}
        note={
          servers &&
          plural(
            serving.reduce((sum, { tools }) => sum + tools, 0),
            'tool',
          )
        }
      />
    </>
  )
}

function TrafficStats({ history }: { history?: History }): VNode {
  const lastMinute = (name: Series['metric']): Values =>
    history?.series.find(({ metric }) => metric === name)?.values.slice(-60_000 / history.stepMs) ?? []
  const calls = lastMinute('throughput')
  return (
    <>
      <Stat label="Calls" value={optional(summarize(calls)?.mean, formatRate)} note="Last minute" />
      <Stat
        label="Mean latency"
        value={optional(weightedMean(lastMinute('latency_mean'), calls), formatDuration)}
        note="Last minute"
      />
      <Stat
        label="Errors"
        value={optional(weightedMean(lastMinute('error_rate'), calls), formatPercent)}
        note={
          may('call.list') ? (
            <>
              Last minute · <a href={link('calls', '', { outcome: 'failed' })}>Causes</a>
            </>
          ) : (
            'Last minute'
          )
        }
      />
    </>
  )
}
