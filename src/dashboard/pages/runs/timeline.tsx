/** When each step of a run started and ended. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { Card } from '../../components/layout.tsx'
import { Badge, Empty, toneOf } from '../../components/status.tsx'
import { matchesSearch, PagedTable, SearchFilter, SelectFilter } from '../../components/table.tsx'
import { formatDuration, formatNumber, missing } from '../../core/format.ts'
import { byStart, foldedRows, isItem } from '../../core/items.ts'
import type { RunTask } from '../../core/tasks.ts'
import type { Run } from '../../client/operations.ts'
import { linkWith, route } from '../../client/router.ts'

export function Timeline({ run, tasks, selected }: { run: Run; tasks: readonly RunTask[]; selected?: string }): VNode {
  const { q = '', status } = route.value.parameters
  const end = run.finishedAt ?? Math.max(run.updatedAt, Date.now())
  const share = (ms: number): string => `${Math.max(0, Math.min(100, (ms / Math.max(1, end - run.createdAt)) * 100))}%`
  const [unfolded, setUnfolded] = useState<readonly string[]>([])
  const toggle = (key: string): void =>
    setUnfolded(unfolded.includes(key) ? unfolded.filter((other) => other !== key) : [...unfolded, key])
  const isFiltered = Boolean(q || status)
  const rows = isFiltered
    ? tasks
        .filter((task) => matchesSearch(task.key, task.label ?? '') && (!status || task.status === status))
        .sort(byStart)
    : foldedRows(tasks, unfolded, selected)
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
          Step: (task) => (
            <div class={isItem(task) && !isFiltered ? 'step-item' : undefined}>
              <a class="name" href={linkWith({ step: task.key })} aria-current={task.key === selected}>
                {task.key}
              </a>
              {task.label && <small class="block">{task.label}</small>}
              {!isFiltered && (
                <Fold task={task} isOpen={unfolded.includes(task.key)} onToggle={() => toggle(task.key)} />
              )}
            </div>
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

function Fold({
  task: { key, step },
  isOpen,
  onToggle,
}: {
  task: RunTask
  isOpen: boolean
  onToggle: () => void
}): VNode | null {
  if (key !== step.key || !step.items?.length) return null
  const counts = new Map<string, number>()
  for (const { status } of step.items) counts.set(status, (counts.get(status) ?? 0) + 1)
  const summary = Array.from(counts, ([status, count]) => `${formatNumber(count)}\u00A0${status}`).join(', ')
  return (
    <button
      type="button"
      class="fold"
      aria-expanded={isOpen}
      aria-label={`Items of ${key}: ${summary}`}
      onClick={onToggle}
    >
      {summary}
    </button>
  )
}
