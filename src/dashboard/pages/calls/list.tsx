/** The recent calls of all nodes. */
import type { VNode } from 'preact'
import { Card, Page } from '../../components/layout.tsx'
import { Principal } from '../../components/principal.tsx'
import { RangeFilter } from '../../components/range-filter.tsx'
import { Badge, Empty, Loaded, Notice, Unreachable } from '../../components/status.tsx'
import { CursorPager, pageSize, SearchFilter, SelectFilter, Table } from '../../components/table.tsx'
import { formatDuration, formatTime, missing } from '../../core/format.ts'
import type { Input, Output } from '../../client/operations.ts'
import { useContains, useQuery } from '../../client/query.ts'
import { link, linkWith, route } from '../../client/router.ts'

type Call = Output<'call.list'>['calls'][number]

const outcomes = ['failed', 'ok', 'error', 'denied', 'rate-limited', 'cancelled', 'unknown']

export function CallsPage(): VNode {
  const { outcome, server, node, run, after } = route.value.parameters as Input<'call.list'>
  const { since: from, until: to } = route.value.parameters
  const patterns = { tool: useContains('tool'), principal: useContains('principal') }
  const query = useQuery(
    'call.list',
    { ...patterns, outcome, server, node, run, from, to, after, limit: pageSize },
    { everyMs: 3000 },
  )
  const scopes = Object.entries({ server, node, run }).filter(([, value]) => value)
  const filters = (
    <>
      {scopes.map(([name, value]) => (
        <a
          key={name}
          class="button"
          href={linkWith({ [name]: undefined, after: undefined })}
          title="Remove this filter"
        >
          {name}: {value} ×
        </a>
      ))}
      <SearchFilter name="tool" label="Server or tool" />
      <SearchFilter name="principal" label="Principal" />
      <SelectFilter name="outcome" options={outcomes} />
      <RangeFilter />
    </>
  )
  const disabled = query.data?.disabled ?? []
  return (
    <Page title="Calls" summary="The latest calls that each node received. Successes do not push out failures.">
      <Unreachable nodes={query.data?.unreachable} />
      {disabled.length > 0 && (
        <Notice tone="idle">
          No calls are recorded on {disabled.join(', ')}. Set <code>calls.enabled: true</code>.
        </Notice>
      )}
      <Card title="Recent calls" actions={filters}>
        <Loaded query={query}>{({ calls, names }) => <CallTable calls={calls} names={names} />}</Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

export const titleOf = ({ target, server, method }: Call): string => target ?? `${server} ${method}`

function CallTable({
  calls,
  names,
}: {
  calls: readonly Call[]
  names: Readonly<Record<string, string>> | undefined
}): VNode {
  return (
    <Table
      rows={calls}
      keyOf={({ id, time }) => `${id} ${time}`}
      empty={<Empty title="No calls found">A node keeps only its latest calls, until it restarts.</Empty>}
      wraps
      numeric={['Duration', 'Time']}
      columns={{
        Call: (call) => (
          <a class="name clamp" href={link('calls', call.id)}>
            {titleOf(call)}
          </a>
        ),
        Outcome: ({ outcome }) => <Badge state={outcome} />,
        Error: ({ error, code }) => <span class="clamp">{error ?? code ?? missing}</span>,
        Principal: ({ principal }) => <Principal id={principal} names={names} />,
        Replica: ({ replica }) => replica ?? missing,
        Duration: ({ durationMs }) => formatDuration(durationMs),
        Time: ({ time }) => formatTime(time),
      }}
    />
  )
}
