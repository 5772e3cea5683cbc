/** The list of MCP servers. */
import type { VNode } from 'preact'
import { Card, Page, Tags } from '../../components/layout.tsx'
import { Badge, Chip, Empty, Loaded } from '../../components/status.tsx'
import { PagedTable, SearchFilter, SelectFilter } from '../../components/table.tsx'
import { formatBytes, missing, plural } from '../../core/format.ts'
import { hasBreaker, isServing } from '../../core/health.ts'
import { replicaState, serverState, wantedReplicas } from '../../../model/shown-states.ts'
import { onClusterEvents } from '../../client/cluster.ts'
import type { Server } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { AddServer } from './add.tsx'

const nodesOf = ({ replicas }: Server): string[] => replicas.map(({ node }) => node)

export function ServersPage(): VNode {
  const query = useQuery('server.list', { all: true }, onClusterEvents)
  const { q = '', status, node } = route.value.parameters
  const all = query.data?.servers ?? []
  const servers = all
    .filter(({ name, domains }) => [name, ...domains].join(' ').toLowerCase().includes(q.trim().toLowerCase()))
    .filter((server) => (!status || serverState(server) === status) && (!node || nodesOf(server).includes(node)))
  const filters = (
    <>
      <SearchFilter label="Search servers" />
      <SelectFilter name="status" options={all.map(serverState).sort()} />
      <SelectFilter name="node" options={all.flatMap(nodesOf).sort()} />
    </>
  )
  const empty =
    all.length > 0 ? (
      <Empty title="No server matches the filters" />
    ) : (
      <Empty title="No servers yet">
        Add one here, or under <code>mcpServers</code> in the configuration file.
      </Empty>
    )
  return (
    <Page title="Servers" summary="The MCP servers behind the cluster, and where they run." actions={<AddServer />}>
      <Loaded query={query}>
        {() => (
          <Card title={plural(servers.length, 'server')} actions={filters}>
            <ServerTable servers={servers} empty={empty} />
          </Card>
        )}
      </Loaded>
    </Page>
  )
}

export function ServerTable({ servers, empty }: { servers: readonly Server[]; empty: VNode }): VNode {
  return (
    <PagedTable
      rows={servers}
      keyOf={({ name }) => name}
      empty={empty}
      wraps
      numeric={['Tools', 'CPU', 'Memory', 'Disk']}
      columns={{
        Server: ({ name, domains }) => (
          <div class="row">
            <a class="name" href={link('servers', name)}>
              {name}
            </a>
            <Tags tags={domains} />
          </div>
        ),
        Status: (server) => (
          <>
            <Badge state={serverState(server)} />
            {Boolean(server.callsFailingSince) && <small class="block">All recent calls have failed</small>}
            {server.refusals[0] && <small class="block">{server.refusals[0].message.replace(/; .*/, '')}</small>}
          </>
        ),
        Replicas: (server) => `${server.replicas.filter(isServing).length} / ${wantedReplicas(server)}`,
        Nodes: ({ replicas }) => (
          <div class="chips">
            {replicas.map((replica) => (
              <Chip
                key={replica.node}
                label={replica.node}
                state={replicaState(replica)}
                href={link('nodes', replica.node)}
              />
            ))}
          </div>
        ),
        Breakers: (server) => {
          const replicas = server.replicas.filter(hasBreaker)
          const tripped = replicas.filter(({ breaker }) => breaker !== 'closed').length
          if (tripped > 0) return <Badge tone="bad" state={`${tripped} tripped`} />
          return replicas.length === 0 ? missing : 'closed'
        },
        Transport: ({ replicas }) => replicas[0]?.transport ?? missing,
        Source: ({ source }) => source,
        Tools: ({ tools }) => tools,
        CPU: ({ load }) => (load?.memoryBytes ? `${Math.round(load.cpuCores * 100)}%` : missing),
        Memory: ({ load }) => (load?.memoryBytes ? formatBytes(load.memoryBytes) : missing),
        Disk: ({ load }) => (load?.diskBytes ? formatBytes(load.diskBytes) : missing),
      }}
    />
  )
}
