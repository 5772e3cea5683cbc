/** Firing, pending and recently resolved alerts. */
import type { VNode } from 'preact'
import { Card, Page } from '../components/layout.tsx'
import { Badge, Empty, Loaded } from '../components/status.tsx'
import { PagedTable, SelectFilter } from '../components/table.tsx'
import { formatDuration, formatTime } from '../core/format.ts'
import type { Alert } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link, route } from '../client/router.ts'

export function AlertsPage(): VNode {
  const { state = 'all' } = route.value.parameters
  const query = useQuery('alert.list', { state: state as Alert['state'] }, { events: /^alert-/ })
  return (
    <Page title="Alerts" summary="Firing, pending and recently resolved alerts, as this node sees them.">
      <Card title="Recent alerts" actions={<SelectFilter name="state" options={['firing', 'pending', 'resolved']} />}>
        <Loaded query={query}>{({ alerts }) => <AlertTable alerts={alerts} />}</Loaded>
      </Card>
    </Page>
  )
}

export function AlertTable({ alerts }: { alerts: readonly Alert[] }): VNode {
  const empty = (
    <Empty title="No alerts">
      Rules and thresholds are set under <code>alerts</code> in the configuration.
    </Empty>
  )
  return (
    <PagedTable
      rows={alerts}
      keyOf={({ rule, subject, since }) => `${rule} ${subject} ${since}`}
      empty={empty}
      wraps
      numeric={['Since', 'Duration']}
      columns={{
        State: ({ state, severity }) => (
          <Badge state={state} tone={state === 'firing' && severity === 'warning' ? 'warn' : undefined} />
        ),
        Rule: ({ rule }) => <code>{rule}</code>,
        Subject: (alert) => (
          <a class="name" href={subjectLink(alert)}>
            {alert.subject}
          </a>
        ),
        Severity: ({ severity }) => severity,
        Message: ({ message }) => message,
        Since: ({ since }) => formatTime(since),
        Duration: ({ since, resolvedAt }) => formatDuration((resolvedAt ?? Date.now()) - since),
      }}
    />
  )
}

function subjectLink({ rule, subject }: Alert): string {
  return {
    no_quorum: link('nodes'),
    node_down: link('nodes', subject),
    link_down: link('nodes', subject.split('/')[0]),
    data_at_risk: link('nodes', subject),
    reload_failed: link('nodes', subject),
    node_overloaded: link('nodes', subject),
    certificate_expiring: link('nodes', subject),
    disk_slow: link('nodes', subject),
    clock_skew: link('nodes', subject),
    server_down: link('servers', subject),
    high_latency: link('servers', subject),
    resource_exhaustion: link('nodes', subject.split('/')[0]),
    approval_pending: link('approvals', subject),
    processes_evicted: link('servers', subject),
    volume_full: link('servers', subject),
    volume_failing: link('servers', subject),
    compensation_failed: link('runs', subject),
    run_failed: link('workflows', subject),
    webhook_run_failed: link('workflows', subject),
    delivery_lost: link('workflows', subject),
    schedule_skipped: link('workflows', subject),
    items_failed: link('workflows', subject),
    keys_failed: link('workflows', subject),
    run_stuck: link('runs', subject),
  }[rule]
}
