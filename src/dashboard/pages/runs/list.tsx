/** The list of runs. */
import type { VNode } from 'preact'
import { Card, Page } from '../../components/layout.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { CursorPager, pageSize, SelectFilter, Table } from '../../components/table.tsx'
import { formatDuration, formatTime, missing } from '../../core/format.ts'
import { onRunEvents } from '../../client/cluster.ts'
import type { Input, Run } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { RunStatus } from './record.tsx'
import { RangeFilter, useRange } from '../../components/range-filter.tsx'

const statuses: readonly Run['status'][] = [
  'queued',
  'running',
  'waiting',
  'paused',
  'succeeded',
  'failed',
  'compensating',
  'compensated',
  'compensation-failed',
  'cancelled',
]

export function RunsPage(): VNode {
  const workflows =
    useQuery('workflow.list', { limit: 1000, consistency: 'stale' }, { everyMs: 30_000 }).data?.workflows ?? []
  return (
    <Page title="Runs" summary="Executions of workflows, newest first.">
      <RunList
        workflow={route.value.parameters.workflow}
        filters={<SelectFilter name="workflow" options={workflows.map(({ name }) => name)} />}
      />
    </Page>
  )
}

export function RunList({ workflow, filters }: { workflow?: string; filters?: VNode }): VNode {
  const { status, attention, after } = route.value.parameters
  const { from: since, to: until } = useRange()
  const query = useQuery(
    'run.list',
    {
      workflow,
      status: status as Run['status'],
      attention: attention as Input<'run.list'>['attention'],
      since,
      until,
      after,
      limit: pageSize,
      consistency: 'stale',
    },
    onRunEvents,
  )
  const empty =
    status || attention || since || until ? (
      <Empty title="No run matches the filters" />
    ) : (
      <Empty title="No runs yet">
        Start one from its workflow, or with <code>quorate workflow run</code>.
      </Empty>
    )
  return (
    <Card
      title="Recent runs"
      actions={
        <>
          {filters}
          {attention && <SelectFilter name="attention" options={['approval', 'failure']} />}
          <SelectFilter name="status" options={statuses} />
          <RangeFilter />
        </>
      }
    >
      <Loaded query={query}>
        {({ runs }) => (
          <Table
            rows={runs}
            keyOf={({ id }) => id}
            empty={empty}
            wraps
            numeric={['Duration']}
            columns={{
              Workflow: (run) => (
                <a class="name" href={link('runs', run.id)}>
                  {run.workflow}
                </a>
              ),
              Status: (run) => <RunStatus status={run.status} toleratedFailures={run.toleratedFailures} />,
              Run: ({ id }) => <code class="muted">{id}</code>,
              'Started by': ({ startedBy, scheduledAt, fromWebhook }) =>
                scheduledAt ? 'schedule' : fromWebhook ? 'webhook' : (startedBy ?? missing),
              Started: ({ createdAt }) => formatTime(createdAt),
              Duration: ({ createdAt, finishedAt = Date.now() }) => formatDuration(finishedAt - createdAt),
            }}
          />
        )}
      </Loaded>
      <CursorPager next={query.data?.next} />
    </Card>
  )
}
