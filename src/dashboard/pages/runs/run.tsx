/** The page of one run. */
import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Card, Code, Facts, Page } from '../../components/layout.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { formatDuration, formatTime } from '../../core/format.ts'
import { mostRelevant, tasksOf } from '../../core/tasks.ts'
import { onRunEvents } from '../../client/cluster.ts'
import type { Run } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { Decisions, LeftUndone, RunControls } from './controls.tsx'
import { Failures } from './failures.tsx'
import { StepGraph } from './graph.tsx'
import { useLabelledTasks } from './labels.ts'
import { ToolProgress } from './progress.tsx'
import { StepDetail } from './step.tsx'
import { Timeline } from './timeline.tsx'

export function RunPage({ id }: { id: string }): VNode {
  // A tool's progress is not replicated, so no event announces it.
  const [isWorking, setWorking] = useState(false)
  const refresh = isWorking ? { ...onRunEvents, everyMs: 1000 } : onRunEvents
  const query = useQuery('run.show', { id, values: false, consistency: 'stale' }, refresh)
  const { data } = query
  useEffect(() => setWorking(data?.status === 'running' || data?.status === 'compensating'), [data?.status])
  return (
    <Page
      title={data?.workflow ?? 'Run'}
      summary={<code>{id}</code>}
      badge={
        data && (
          <span role="status" aria-label="Run status">
            <Badge state={data.status} />
          </span>
        )
      }
      actions={data && <RunControls run={data} />}
    >
      <Loaded query={query}>{(run) => <RunBody run={run} />}</Loaded>
    </Page>
  )
}

function RunBody({ run }: { run: Run }): VNode {
  const { createdAt, finishedAt = Date.now() } = run
  const tasks = useLabelledTasks(run, tasksOf(run))
  const selected = tasks.find(({ key }) => key === route.value.parameters.step) ?? mostRelevant(tasks)
  return (
    <>
      <Failures run={run} tasks={tasks} />
      <LeftUndone run={run} />
      {run.warning && (
        <Notice tone="warn">
          <strong>Masked data:</strong> {run.warning}.
        </Notice>
      )}
      {run.memory?.notice && (
        <Notice tone="warn">
          <strong>Memory:</strong> {run.memory.notice}.
        </Notice>
      )}
      <Decisions run={run} tasks={tasks} />
      <ToolProgress tasks={tasks} />
      <div class="card padded">
        <Facts
          facts={{
            Workflow: run.workflow.startsWith('once:') ? (
              run.workflow
            ) : (
              <a href={link('workflows', run.workflow)}>{run.workflow}</a>
            ),
            Version: run.version,
            Started: formatTime(createdAt),
            Duration: formatDuration(finishedAt - createdAt),
            'Started by': run.startedBy,
            'Skipped by once': tasks.filter(({ known }) => known).length || undefined,
            'Owner node': run.owner,
            Trace: run.traceId && <code>{run.traceId}</code>,
            Parent: run.parent && <a href={link('runs', run.parent)}>Parent run</a>,
          }}
        />
      </div>
      <StepGraph steps={run.steps} selected={selected?.step.key} />
      <div class="split">
        <div class="stack">
          <Timeline run={run} tasks={tasks} selected={selected?.key} />
          <RunValues run={run} />
        </div>
        {selected && (
          <StepDetail key={`${selected.key} ${selected.status} ${selected.attempts}`} run={run} task={selected} />
        )}
      </div>
    </>
  )
}

/** Loaded on request, because the response also holds the values of every step. */
function RunValues({ run: { id, finishedAt } }: { run: Run }): VNode {
  const [isOpen, setOpen] = useState(false)
  const query = useQuery('run.show', isOpen ? { id, consistency: 'stale' } : null, {
    everyMs: finishedAt ? 600_000 : 60_000,
  })
  return (
    <Card
      title="Run inputs and outputs"
      actions={
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Hide' : 'Show'}
        </button>
      }
    >
      {isOpen && (
        <Loaded query={query}>
          {({ inputs, outputs = null, memory }) => (
            <div class="stack padded">
              <Code label="Inputs" value={inputs} />
              {outputs === null ? <Empty title="No outputs" /> : <Code label="Outputs" value={outputs} />}
              {memory && <Code label="Memory at the start" value={memory.before} />}
              {memory?.stored && <Code label="Remembered" value={memory.after} />}
            </div>
          )}
        </Loaded>
      )}
    </Card>
  )
}
