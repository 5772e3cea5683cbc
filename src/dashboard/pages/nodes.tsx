/** The list of nodes, and the page of one node. */
import type { VNode } from 'preact'
import { Card, Facts, Page, Tags } from '../components/layout.tsx'
import { MetricCharts } from '../components/metric-charts.tsx'
import { Badge, Empty, Loaded, Notice } from '../components/status.tsx'
import { PagedTable } from '../components/table.tsx'
import { formatBytes, formatDuration, formatPercent, formatTime, optional, plural } from '../core/format.ts'
import { memberState } from '../../model/shown-states.ts'
import { onClusterEvents, useCluster } from '../client/cluster.ts'
import type { Member } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link } from '../client/router.ts'
import { may } from '../client/session.ts'
import { DownloadBackup, NodeActions } from './node-actions.tsx'
import { DownNode } from './node-down.tsx'
import { DrainNotices } from './node-drain.tsx'
import { ServerTable } from './servers/list.tsx'
import { NodeLogs } from './calls/node-logs.tsx'

const labelsOf = ({ labels }: Member): string[] => Object.entries(labels).map((label) => label.join('='))
const gaugesOf = ({ status, metrics }: Member): Member['metrics'] => (status === 'alive' ? metrics : {})

export function NodesPage(): VNode {
  const actions = (
    <>
      <DownloadBackup />
      {may('token.create') && (
        <a class="button" href={link('tokens')}>
          Add a node
        </a>
      )}
    </>
  )
  return (
    <Page title="Nodes" summary="Every node serves clients. Voters elect the leader." actions={actions}>
      <Loaded query={useCluster().status}>
        {({ members }) => (
          <Card title={plural(members.length, 'node')}>
            <PagedTable
              rows={members}
              keyOf={({ id }) => id}
              numeric={['CPU', 'Memory']}
              columns={{
                Node: ({ id }) => (
                  <a class="name" href={link('nodes', id)}>
                    {id}
                  </a>
                ),
                Status: (member) => <Badge state={memberState(member)} />,
                Role: ({ raft }) => raft,
                Address: ({ addresses }) => <code>{addresses.http}</code>,
                Labels: (member) => <Tags tags={labelsOf(member)} />,
                Version: ({ version }) => version,
                CPU: (member) => optional(gaugesOf(member).cpu, formatPercent),
                Memory: (member) => optional(gaugesOf(member).rssBytes, formatBytes),
              }}
            />
          </Card>
        )}
      </Loaded>
    </Page>
  )
}

export function NodePage({ id }: { id: string }): VNode {
  const { status } = useCluster()
  const member = status.data?.members.find((each) => each.id === id)
  if (member === undefined)
    return (
      <Page title={id}>
        <Loaded query={status}>{() => <Empty title="Not found">The cluster has no such node.</Empty>}</Loaded>
      </Page>
    )
  return (
    <Page
      title={id}
      badge={
        <>
          <Badge state={memberState(member)} />
          <Tags tags={labelsOf(member)} />
        </>
      }
      actions={status.data && <NodeActions member={member} status={status.data} />}
    >
      {memberState(member) === 'down' ? <DownNode member={member} /> : <RunningNode member={member} />}
    </Page>
  )
}

function RunningNode({ member }: { member: Member }): VNode {
  const { id } = member
  const servers = useQuery('server.list', {}, onClusterEvents)
  const gauges = gaugesOf(member)
  return (
    <>
      <DrainNotices member={member} />
      {member.disagrees && <Notice tone="warn">{member.disagrees}</Notice>}
      <div class="card padded">
        <Facts
          facts={{
            Role: member.raft,
            Address: member.addresses.http,
            Version: member.version,
            Started: member.startedAt > 0 && formatTime(member.startedAt),
            'Free disk': optional(gauges.diskFreeBytes, formatBytes),
            'Disk sync p99': optional(gauges.syncP99Ms, formatDuration),
            'Event loop delay': optional(gauges.loopDelayMs, formatDuration),
          }}
        />
      </div>
      <MetricCharts charts={['throughput', 'cpu', 'memory']} scope={{ node: id }} />
      <Card title="Servers on this node">
        <Loaded query={servers}>
          {({ servers }) => (
            <ServerTable
              servers={servers.filter(({ replicas }) => replicas.some(({ node }) => node === id))}
              empty={<Empty title="No replicas run here" />}
            />
          )}
        </Loaded>
      </Card>
      <NodeLogs id={id} />
    </>
  )
}
