/** The page of one server: replicas, endpoints, traffic, logs and definition. */
import type { VNode } from 'preact'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Code, Facts, Page } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { MetricCharts } from '../../components/metric-charts.tsx'
import { Badge, Empty, Loaded, Notice, RefreshFailure } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { formatBytes, formatDuration, optional, plural } from '../../core/format.ts'
import { hasBreaker, isServing } from '../../core/health.ts'
import { replicaState, serverState, wantedReplicas } from '../../../model/shown-states.ts'
import { onClusterEvents } from '../../client/cluster.ts'
import type { ServerDetail } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { EditServer, ScaleServer } from './edit.tsx'
import { ServerLogs } from './logs.tsx'
import { InstallNotice, PackageCard } from './package.tsx'
import { RefusalNotice } from './refusals.tsx'
import { UserVolumesCard, VolumeCard } from './volume.tsx'
import { RolloutNotice, Versions } from './versions.tsx'
import { withoutEmpty } from '../../core/json.ts'
import { ChangePreview } from '../../components/consequences.tsx'

export function ServerPage({ id: name }: { id: string }): VNode {
  const query = useQuery('server.show', { name }, { ...onClusterEvents, everyMs: 2000 })
  const { data } = query
  return (
    <Page
      title={name}
      badge={data && <Badge state={data.updating ? 'updating' : serverState(data)} />}
      actions={data && <ServerActions server={data} />}
    >
      <Loaded query={query}>
        {(server) => (
          <>
            {server.problem !== null && !server.disabled && !isInstallFailure(server) && (
              <Notice tone={server.status === 'starting' || server.pending?.blocked === false ? 'busy' : 'bad'}>
                Not serving: {server.problem}
              </Notice>
            )}
            {Boolean(server.callsFailingSince) && (
              <Notice tone="warn">
                This server runs, but all its recent tool calls have failed. Something that it needs may be down, or its
                callers may send bad arguments.{' '}
                <a href={link('calls', '', { server: name, outcome: 'failed' })}>See the failed calls</a>
              </Notice>
            )}
            {server.install && <InstallNotice install={server.install} />}
            <RolloutNotice server={server} />
            <RefusalNotice server={server} />
            {server.pending && (
              <Notice tone={server.pending.blocked ? 'warn' : 'busy'}>
                {plural(server.pending.count, 'replica')} pending: {server.pending.reason}
              </Notice>
            )}
            {server.warnings.map((warning) => (
              <Notice key={warning} tone="warn">
                {warning}
              </Notice>
            ))}
            {server.notes.map((note) => (
              <Notice key={note} tone="idle">
                {note}
              </Notice>
            ))}
            {server.hidden.length > 0 && (
              <Notice tone="warn">Hidden by name collisions: {server.hidden.map(({ own }) => own).join(', ')}</Notice>
            )}
            <Replicas server={server} />
            {server.package && <PackageCard view={server.package} />}
            {server.source === 'api' && <Versions server={server} />}
            {server.volume && <VolumeCard volume={server.volume} />}
            {server.userVolumes && <UserVolumesCard volumes={server.userVolumes} />}
            <MetricCharts charts={['throughput', 'latency', 'errors']} scope={{ server: name }} />
            <div class="split">
              <ServerLogs name={name} />
              <Card title="Definition" actions={<small>Secrets are masked</small>}>
                {server.definition ? (
                  <div class="padded">
                    <Code value={withoutEmpty(server.definition)} />
                  </div>
                ) : (
                  <Empty title="No definition is available" />
                )}
                {server.source === 'file' && (
                  <footer>
                    <small>
                      To change it, edit the nodes' configuration files and run <code>quorate config reload</code>.
                    </small>
                  </footer>
                )}
              </Card>
            </div>
          </>
        )}
      </Loaded>
    </Page>
  )
}

/** The install's own notice then gives the cause. */
const isInstallFailure = ({ problem, install }: ServerDetail): boolean =>
  install?.status === 'failed' && install.error !== null && problem?.includes(install.error) === true

function Replicas({ server }: { server: ServerDetail }): VNode {
  const { name, replicas } = server
  const query = useQuery('routing.show', replicas.length > 0 ? { name } : null, onClusterEvents)
  const routing = query.data
  const count = (section: string, total: number): VNode | number =>
    total > 0 ? <a href={link(section, '', { server: name })}>{total}</a> : 0
  const observed = new Map(routing?.replicas.map((replica) => [replica.node, replica]))
  const endpoints = [...observed.values()].flatMap(({ node, endpoints }) =>
    endpoints.map((endpoint) => ({ ...endpoint, node })),
  )
  return (
    <>
      {query.error?.code !== 'not-found' && <RefreshFailure query={query} subject="routing" />}
      <div class="card padded">
        <Facts
          facts={{
            Serving: `${replicas.filter(isServing).length} / ${wantedReplicas(server)}`,
            Tools: <a href={link('tools', '', { server: name })}>{plural(server.tools, 'tool')}</a>,
            Resources: count('resources', server.resources + server.resourceTemplates),
            Prompts: count('prompts', server.prompts),
            Processes: server.processes
              ? `${server.processes.running}, with ${formatBytes(server.processes.memoryBytes)}`
              : undefined,
            CPU: server.load?.memoryBytes ? `${Math.round(server.load.cpuCores * 100)}%` : undefined,
            Disk: server.load?.diskBytes ? formatBytes(server.load.diskBytes) : undefined,
            Evictions: server.processes?.evictions || undefined,
            Balancing: routing && routing.strategy + preferenceTexts[routing.prefers ?? 'none'],
            Source: server.source,
            Version: server.version ?? undefined,
            Rollout: server.rollout.status === 'none' ? undefined : <Badge state={server.rollout.status} />,
            Domains: server.domains.join(', '),
          }}
        />
      </div>
      <Card
        title="Replicas"
        actions={<small>Breakers and latency as {routing?.measuredBy ?? 'this node'} sees them</small>}
      >
        <Table
          rows={replicas}
          keyOf={({ node }) => node}
          empty={<Empty title="No replicas are running" />}
          numeric={['In flight', 'Latency']}
          columns={{
            Node: ({ node }) => (
              <a class="name" href={link('nodes', node)}>
                {node}
              </a>
            ),
            Health: (replica) => (
              <>
                <Badge state={replicaState(replica)} />
                <small class="block">{replica.reason}</small>
              </>
            ),
            Breaker: (replica) => (hasBreaker(replica) ? <Badge state={replica.breaker} /> : optional(null)),
            Placement: ({ placement }) => placement,
            'In flight': ({ node }) => optional(observed.get(node)?.active),
            Latency: ({ node }) => <Latency {...observed.get(node)} />,
          }}
        />
      </Card>
      {endpoints.length > 0 && (
        <Card title="Endpoints">
          <Table
            rows={endpoints}
            keyOf={({ node, index }) => `${node} ${index}`}
            numeric={['Weight', 'Latency']}
            columns={{
              Endpoint: ({ index, node }) => `#${index} from ${node}`,
              Health: ({ health, reason }) => (
                <>
                  <Badge state={health} />
                  <small class="block">{reason}</small>
                </>
              ),
              Breaker: ({ breaker }) => <Badge state={breaker} />,
              Tier: ({ tier }) => tier,
              Weight: ({ weight }) => weight,
              Latency: (endpoint) => <Latency {...endpoint} />,
            }}
          />
        </Card>
      )}
    </>
  )
}

function ServerActions({ server }: { server: ServerDetail }): VNode {
  const { name, disabled, source, definition, volume } = server
  const isEditable = source === 'api' && definition !== null
  return (
    <>
      {isEditable && <EditServer server={server} />}
      {isEditable && !volume?.bytesMax && <ScaleServer server={server} />}
      {disabled && (
        <ActionButton
          operation="server.update"
          input={() => ({ name, disabled: false })}
          label="Enable"
          subject={name}
          variant="primary"
          done="Server enabled"
        >
          <ManagedNotice kind="server" name={name} />
          The server starts, and clients see its tools.
        </ActionButton>
      )}
      {!disabled && (
        <>
          <ActionButton
            operation="server.restart"
            input={() => ({ name })}
            label="Restart"
            subject={name}
            done={({ warnings = [] }) => ['Restart requested', ...warnings].join('; ')}
          >
            Every replica restarts. A stdio server loses the state in its memory.
          </ActionButton>
          <ActionButton
            operation="server.update"
            input={() => ({ name, disabled: true })}
            label="Disable"
            subject={name}
            variant="danger"
            done="Server disabled"
          >
            <ManagedNotice kind="server" name={name} />
            Every replica stops, and clients lose its tools until you enable it again.
          </ActionButton>
        </>
      )}
      {source === 'api' && (
        <ActionButton
          operation="server.remove"
          input={() => ({ name })}
          label="Remove"
          subject={name}
          variant="danger"
          done="Server removed"
          onDone={() => location.assign(link('servers'))}
        >
          <ManagedNotice kind="server" name={name} />
          Every replica stops and the server is removed.
          <ChangePreview change={{ servers: { [name]: null } }} />
        </ActionButton>
      )}
    </>
  )
}

function Latency({ latencyMs, latencyAgeMs }: { latencyMs?: number | null; latencyAgeMs?: number }): VNode {
  return (
    <>
      {optional(latencyMs, formatDuration)}
      {latencyAgeMs !== undefined && <small class="block">{formatDuration(latencyAgeMs)} ago</small>}
    </>
  )
}

const preferenceTexts = { local: ', local replica first', near: ', nearest replicas first', none: '' } as const
