/** A server's rollout and its history. */
import type { VNode } from 'preact'
import { onClusterEvents } from '../../client/cluster.ts'
import type { Output, Server, ServerDetail } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { Card } from '../../components/layout.tsx'
import { Badge, Notice, RefreshFailure } from '../../components/status.tsx'
import { actionsColumn, Table } from '../../components/table.tsx'
import { formatTime, optional } from '../../core/format.ts'
import { RollBack } from './edit.tsx'
import { packageName } from './package.tsx'
import { toolChangeLines } from '../../../features/servers/tool-history/text.ts'

export function RolloutNotice({ server: { rollout, refusals } }: { server: Server }): VNode | null {
  const { status, version, updated, total, reason, stderr = [] } = rollout
  if (status === 'none' || (status === 'complete' && (refusals.length === 0 || reason === ''))) return null
  const subject = version === null ? 'The replacement' : `Version ${version}`
  const headlines = {
    running: `${subject} is rolling out${total > 0 ? ` (${updated} of ${total})` : ''}`,
    complete: `${subject} is rolled out`,
    paused: `${subject} failed, and its rollout is paused`,
    'rolled-back': `${subject} was rolled back`,
    failed: `${subject} failed`,
  }
  return (
    <Notice tone={status === 'running' ? 'busy' : 'warn'}>
      {headlines[status]}: {reason}
      {stderr.map((line) => (
        <small class="block" key={line}>
          <code>{line}</code>
        </small>
      ))}
    </Notice>
  )
}

export function Versions({ server }: { server: ServerDetail }): VNode {
  const { name } = server
  const query = useQuery('server.history', { name }, onClusterEvents)
  return (
    <Card title="Versions">
      <RefreshFailure query={query} subject="versions" />
      {query.data?.toolsNote !== undefined && <small class="block">Note: {query.data.toolsNote}.</small>}
      <Table
        rows={query.data?.versions.toReversed() ?? []}
        keyOf={({ version }) => String(version)}
        columns={{
          Version: ({ version, current }) => (current ? `${version} (current)` : version),
          Status: ({ status, reason }) => (
            <>
              <Badge state={status} />
              <small class="block">{reason}</small>
            </>
          ),
          Changed: (version) => (
            <>
              {version.changed.join(', ')}
              {version.package && <small class="block">{packageName(version.package)}</small>}
              <ToolChanges history={query.data} version={version.version} />
            </>
          ),
          By: ({ by }) => by ?? optional(null),
          At: ({ at }) => optional(at, formatTime),
          ...actionsColumn<Output<'server.history'>['versions'][number]>(
            ['server.rollback'],
            ({ version, current, status }) =>
              !current &&
              (status === 'healthy' || status === 'unverified') && <RollBack server={server} version={version} />,
          ),
        }}
      />
    </Card>
  )
}

function ToolChanges({ history, version }: { history: Output<'server.history'> | undefined; version: number }): VNode {
  const lines = (history?.toolChanges ?? [])
    .filter((change) => change.version === version)
    .flatMap((change) => [
      ...(change.isUpdate ? [] : [`${formatTime(change.at)}, without an update:`]),
      ...toolChangeLines(change, history?.names),
    ])
  return (
    <>
      {lines.map((line, index) => (
        <small class="block" key={index}>
          {line}
        </small>
      ))}
    </>
  )
}
