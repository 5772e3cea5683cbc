/** The sessions of MCP clients. */
import type { VNode } from 'preact'
import { useQuery } from '../../client/query.ts'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Page } from '../../components/layout.tsx'
import { Empty, Loaded, Unreachable } from '../../components/status.tsx'
import { actionsColumn, matchesSearch, PagedTable, SearchFilter } from '../../components/table.tsx'
import { formatTime, missing, plural } from '../../core/format.ts'
import { Principal } from '../../components/principal.tsx'

export function SessionsPage(): VNode {
  const query = useQuery('session.list', {})
  const all = query.data?.sessions ?? []
  const names = query.data?.names
  const sessions = all
    .filter(({ id, client, path, principal = '' }) =>
      matchesSearch(id, client, path, principal, names?.[principal] ?? ''),
    )
    .toReversed()
  const empty =
    all.length > 0 ? (
      <Empty title="No session matches" />
    ) : (
      <Empty title="No sessions">Clients that connect without a session are not listed.</Empty>
    )
  return (
    <Page title="Sessions" summary="The MCP clients that are connected, newest first.">
      <Unreachable nodes={query.data?.unreachable} />
      <Loaded query={query}>
        {() => (
          <Card title={plural(sessions.length, 'session')} actions={<SearchFilter label="Search sessions" />}>
            <PagedTable
              rows={sessions}
              keyOf={({ id }) => id}
              empty={empty}
              columns={{
                Client: ({ client, id }) => (
                  <>
                    <strong class="clamp">{client}</strong>
                    <code class="muted">{id}</code>
                  </>
                ),
                Principal: ({ principal }) => (principal ? <Principal id={principal} names={names} /> : missing),
                Path: ({ path }) => <code>{path}</code>,
                Protocol: ({ protocolVersion }) => protocolVersion,
                Started: ({ startedAt }) => formatTime(startedAt),
                'Last used': ({ lastUsedAt }) => formatTime(lastUsedAt),
                ...actionsColumn<(typeof all)[number]>(['session.close'], ({ id, client }) => (
                  <ActionButton
                    operation="session.close"
                    input={() => ({ id })}
                    label="End session"
                    subject={`of ${client}`}
                    variant="danger"
                    done="Session ended"
                  >
                    The client loses its subscriptions and any state that belongs to the session. It may open a new one.
                  </ActionButton>
                )),
              }}
            />
          </Card>
        )}
      </Loaded>
    </Page>
  )
}
