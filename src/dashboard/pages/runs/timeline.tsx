/** When each step of a run started and ended. */
import type { VNode } from 'preact'
import { Card } from '../../components/layout.tsx'
import { Badge, Empty, toneOf } from '../../components/status.tsx'
import { PagedTable, SearchFilter, SelectFilter } from '../../components/table.tsx'
import { formatDuration, missing } from '../../core/format.ts'
import type { RunTask } from '../../core/tasks.ts'
import type { Run } from '../../client/operations.ts'
import { linkWith, route } from '../../client/router.ts'

export function Timeline({ run, tasks, selected }: { run: Run; tasks: readonly RunTask[]; selected?: string }): VNode {
  const { q = '', status } = route.value.parameters
  const end = run.finishedAt ?? Math.max(run.updatedAt, Date.now())
  const share = (ms: number): string => `${Math.max(0, Math.min(100, (ms / Math.max(1, end - run.createdAt)) * 100))}%`
  const rows = tasks
    .filter((task) => task.key.toLowerCase().includes(q.toLowerCase()) && (!status || task.status === status))
    .sort((a, b) => (a.startedAt ?? Number.MAX_VALUE) - (b.startedAt ?? Number.MAX_VALUE))
  return (
    <Card
      title="Timeline"
      actions={
        <>
          <SearchFilter label="Search steps" />
          <SelectFilter name="status" options={tasks.map((task) => task.status)} />
        </>
      }
    >
      <PagedTable
        rows={rows}
        keyOf={({ key }) => key}
        empty={<Empty title="No step matches the filters" />}
        numeric={['Duration']}
        columns={{
          Step: ({ key }) => (
            <a class="name" href={linkWith({ step: key })} aria-current={key === selected}>
              {key}
            </a>
          ),
          Status: (task) => <Badge state={task.status} />,
          Time: ({ startedAt, finishedAt = end, status }) =>
            startedAt !== undefined && (
              <div
                class={`bar ${toneOf(status)}`}
                role="img"
                title={`Started after ${formatDuration(startedAt - run.createdAt)}`}
              >
                <span style={{ left: share(startedAt - run.createdAt), width: share(finishedAt - startedAt) }} />
              </div>
            ),
          Duration: ({ startedAt, finishedAt = end }) =>
            startedAt === undefined ? missing : formatDuration(finishedAt - startedAt),
        }}
      />
    </Card>
  )
}
