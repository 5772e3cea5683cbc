/** Firing, pending and recently resolved alerts. */
import type { VNode } from 'preact'
import { Card, Page } from '../components/layout.tsx'
import { Badge, Empty, Loaded } from '../components/status.tsx'
import { PagedTable, SelectFilter } from '../components/table.tsx'
import { alertTarget } from '../core/attention.ts'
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

function AlertTable({ alerts }: { alerts: readonly Alert[] }): VNode {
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
          <a class="name" href={link(...alertTarget(alert))}>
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
