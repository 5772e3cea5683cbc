/** The page of a node that is down: since when, how to bring it back, and what has become of its servers. */
import type { VNode } from 'preact'
import { replicaState, serverState } from '../../model/shown-states.ts'
import { onClusterEvents, useCluster } from '../client/cluster.ts'
import type { Member, Server } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link } from '../client/router.ts'
import { Card, Facts } from '../components/layout.tsx'
import { Badge, Chip, Empty, Loaded, Notice } from '../components/status.tsx'
import { PagedTable } from '../components/table.tsx'
import { WithCommands } from '../components/with-commands.tsx'
import { formatTime, missing } from '../core/format.ts'

export function DownNode({ member }: { member: Member }): VNode {
  const { id, raft, addresses, version, downSince, lastServers = [] } = member
  const servers = useQuery('server.list', {}, onClusterEvents)
  const problems = useCluster().status.data?.verdict?.problems ?? []
  return (
    <>
      {problems
        .filter(({ kind, subject }) => kind === 'node' && subject === id)
        .map(({ severity, message, advice }) => (
          <Notice key={advice} tone={severity === 'critical' ? 'bad' : 'warn'}>
            <strong>{message}</strong> <WithCommands text={advice} />
          </Notice>
        ))}
      <div class="card padded">
        <Facts
          facts={{
            'Last contact': downSince && formatTime(downSince),
            Role: raft,
            Address: addresses.http,
            Version: version,
          }}
        />
      </div>
      <Card title="Servers that ran here">
        <Loaded query={servers}>
          {({ servers }) => (
            <PagedTable
              rows={servers.filter(
                ({ name, replicas }) => lastServers.includes(name) || replicas.some(({ node }) => node === id),
              )}
              keyOf={({ name }) => name}
              empty={
                <Empty title="None is recorded">A node that is drained or stopped hands over its servers first.</Empty>
              }
              wraps
              columns={{
                Server: ({ name }) => (
                  <a class="name" href={link('servers', name)}>
                    {name}
                  </a>
                ),
                Status: (server) => <Badge state={serverState(server)} />,
                'Now runs on': ({ replicas }) => (
                  <Hosts replicas={replicas.filter(({ cause }) => cause !== 'unreachable')} />
                ),
                'What happened': (server) => fateOf(server, id),
              }}
            />
          )}
        </Loaded>
      </Card>
    </>
  )
}

function Hosts({ replicas }: Pick<Server, 'replicas'>): VNode {
  return (
    <div class="chips">
      {replicas.map((replica) => (
        <Chip
          key={replica.node}
          label={replica.node}
          state={replicaState(replica)}
          href={link('nodes', replica.node)}
        />
      ))}
      {replicas.length === 0 && missing}
    </div>
  )
}

function fateOf({ desiredReplicas, replicas, pending, isServing }: Server, lost: string): string {
  if (pending) return `Its replica has not moved: ${pending.reason}.`
  if (desiredReplicas === null) return isServing ? 'The other nodes already ran it.' : 'No other node serves it.'
  const others = replicas.filter((replica) => replica.node !== lost && replica.isServing)
  return others.length >= desiredReplicas ? 'Its replica has moved.' : 'Its replica has not moved yet.'
}
