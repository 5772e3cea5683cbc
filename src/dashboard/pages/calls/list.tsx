/** The recent calls of all nodes. */
import type { VNode } from 'preact'
import { Card, Page } from '../../components/layout.tsx'
import { Principal } from '../../components/principal.tsx'
import { RangeFilter } from '../../components/range-filter.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { CursorPager, pageSize, SearchFilter, SelectFilter, Table } from '../../components/table.tsx'
import { formatDuration, formatTime, missing } from '../../core/format.ts'
import type { Input, Output } from '../../client/operations.ts'
import { useContains, useQuery } from '../../client/query.ts'
import { link, linkWith, route } from '../../client/router.ts'
import { describeCancelled, describeGaps } from '../../../features/observability/calls/gaps.ts'

type Call = Output<'call.list'>['calls'][number]

const outcomes = ['failed', 'ok', 'error', 'denied', 'rate-limited', 'cancelled', 'unknown']
const cancelledShownMax = 10

export function CallsPage(): VNode {
  const { outcome, server, node, run, after } = route.value.parameters as Input<'call.list'>
  const { since: from, until: to } = route.value.parameters
  const patterns = { tool: useContains('tool'), principal: useContains('principal') }
  const filter = { ...patterns, server, node, run, from, to }
  const refresh = { everyMs: to || after ? 30_000 : 3000 }
  const query = useQuery('call.list', { ...filter, outcome, after, limit: pageSize }, refresh)
  const { gaps = [], cancelled = 0 } = query.data ?? {}
  const givenUp = useQuery(
    'call.list',
    cancelled > 0 ? { ...filter, outcome: 'cancelled', limit: cancelledShownMax } : null,
    refresh,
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
  const allCancelled = (
    <a class="button" href={linkWith({ outcome: 'cancelled', after: undefined })}>
      List cancelled calls
    </a>
  )
  return (
    <Page title="Calls" summary="Who called what, with which client, and why it failed. Times are local.">
      {describeGaps(gaps, formatTime).map((text) => (
        <Notice key={text} tone="warn">
          This list may be incomplete {text}.
        </Notice>
      ))}
      {cancelled > 0 && (
        <Notice tone="idle">The failures do not include {describeCancelled(cancelled)}. See below.</Notice>
      )}
      <Card title="Recent calls" actions={filters}>
        <Loaded query={query}>{({ calls, names }) => <CallTable calls={calls} names={names} />}</Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
      {cancelled > 0 && (
        <Card title="Latest cancelled calls" actions={allCancelled}>
          <Loaded query={givenUp}>{({ calls, names }) => <CallTable calls={calls} names={names} />}</Loaded>
        </Card>
      )}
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
      empty={<Empty title="No calls found">Choose a longer range, or remove a filter.</Empty>}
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
        Client: ({ client }) => <span class="clamp">{client ?? missing}</span>,
        'Received by': ({ node }) => node,
        Replica: ({ replica }) => replica ?? missing,
        Duration: ({ durationMs }) => formatDuration(durationMs),
        Time: ({ time }) => formatTime(time),
      }}
    />
  )
}
