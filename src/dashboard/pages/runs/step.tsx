/** The input, output and error of the selected step. */
import type { VNode } from 'preact'
import { Card, Code, Facts } from '../../components/layout.tsx'
import { Badge, Chip, Loaded, Notice } from '../../components/status.tsx'
import { formatTime } from '../../core/format.ts'
import type { RunTask } from '../../core/tasks.ts'
import type { Run } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, linkWith } from '../../client/router.ts'
import { StepFiles } from './files.tsx'

const dependenciesShown = 20

export function StepDetail({ run, task }: { run: Run; task: RunTask }): VNode {
  const { key, step, error, childRun, tool = step.tool } = task
  const query = useQuery(
    'run.step',
    { id: run.id, step: key, consistency: 'stale' },
    { everyMs: task.finishedAt ? 600_000 : 5000 },
  )
  return (
    <div class="sticky">
      <Card title={`Step ${key}`} actions={<Badge state={task.status} />}>
        <div class="stack padded">
          <Facts
            facts={{
              Action: task.isCompensation ? (
                'compensation'
              ) : tool ? (
                <a href={link('tools', tool)}>{tool}</a>
              ) : (
                step.kind
              ),
              Item: task.label,
              Skipped: task.known && 'Another run or item has its key',
              Node: task.node,
              // A group's number is the sum of its members', which would look like retries.
              Attempts: (!task.isGroup && task.attempts) || undefined,
              Polls: task.polls,
              'Pages read': task.pages,
              Started: task.startedAt && formatTime(task.startedAt),
              Wakes: task.wakeAt && formatTime(task.wakeAt),
              Child: childRun && <a href={link('runs', childRun)}>{step.workflow}</a>,
              'Part of': step.within && <a href={linkWith({ step: step.within })}>{step.within}</a>,
              Items: key === step.key && step.items && (
                <a href={linkWith({ q: step.within ? key.slice(step.within.length) : `${step.key}[` })}>
                  Show {step.items?.length} in the timeline
                </a>
              ),
            }}
          />
          {step.dependsOn.length > 0 && (
            <div>
              <h3>Depends on</h3>
              <div class="chips">
                {step.dependsOn.slice(0, dependenciesShown).map((name) => (
                  <Chip
                    key={name}
                    label={name}
                    state={run.steps[name]?.status ?? 'pending'}
                    href={linkWith({ step: name })}
                  />
                ))}
                {step.dependsOn.length > dependenciesShown && (
                  <small>and {step.dependsOn.length - dependenciesShown} more</small>
                )}
              </div>
            </div>
          )}
          {error && <Code label={`Error (${error.code})`} value={error.message} />}
          {task.files?.length ? <StepFiles key={key} id={run.id} step={key} files={task.files} /> : null}
          <Loaded query={query}>
            {({ input, output, valuesOmitted }) => (
              <>
                <Code label="Input" value={input} />
                <Code label="Output" value={output} />
                {valuesOmitted && (
                  <Notice tone="warn">A value is too large to show, or no reachable node has it.</Notice>
                )}
              </>
            )}
          </Loaded>
        </div>
      </Card>
    </div>
  )
}
