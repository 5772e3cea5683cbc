/** The MCP clients that users have allowed to act for them: list and revoke. */
import type { VNode } from 'preact'
import { useQuery } from '../../client/query.ts'
import { route } from '../../client/router.ts'
import { ActionButton } from '../../components/forms.tsx'
import { Card } from '../../components/layout.tsx'
import { Principal } from '../../components/principal.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { actionsColumn, CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatDate } from '../../core/format.ts'

/** Shows nothing on a cluster that issues no tokens. */
export function Grants(): VNode | null {
  const input = { limit: pageSize, after: route.value.parameters.after }
  const query = useQuery('grant.list', input, { events: /^(?:grants|access)-/ })
  if (query.data?.isEnabled === false && query.data.grants.length === 0) return null
  return (
    <Card title="Authorized clients">
      <Loaded query={query}>
        {({ grants, names }) => (
          <Table
            rows={grants}
            keyOf={({ id }) => id}
            empty={<Empty title="No clients">An MCP client appears here once you have allowed it to act as you.</Empty>}
            columns={{
              Client: ({ client }) => <bdi class="name">{client}</bdi>,
              'Acts as': ({ principal }) => <Principal id={principal} names={names} />,
              'Redirects to': ({ redirectsTo }) => redirectsTo,
              Endpoint: ({ endpoint }) => <code>{endpoint}</code>,
              Allowed: ({ createdAt }) => formatDate(createdAt),
              Refreshed: ({ refreshedAt }) => formatDate(refreshedAt),
              ...actionsColumn<(typeof grants)[number]>(['grant.revoke'], ({ id, client }) => (
                <ActionButton
                  operation="grant.revoke"
                  label="Revoke"
                  subject={client}
                  variant="danger"
                  input={() => ({ id })}
                  done="Grant revoked"
                >
                  Its tokens stop working at once. The client must ask its user again.
                </ActionButton>
              )),
            }}
          />
        )}
      </Loaded>
      <CursorPager next={query.data?.next} />
    </Card>
  )
}
