/** The record of a workflow: how its runs last ended, and the work that was not done. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { link } from '../../client/router.ts'
import { Card, Facts } from '../../components/layout.tsx'
import { Badge, Notice } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { formatNumber, formatTime, missing, plural } from '../../core/format.ts'

type WorkflowRecord = NonNullable<Output<'workflow.show'>['record']>
type Ending = NonNullable<WorkflowRecord['lastSuccess']>

const problemLabels: Readonly<Record<WorkflowRecord['problems'][number]['rule'], string>> = {
  run_failed: 'failed',
  webhook_run_failed: 'webhook runs failed',
  delivery_lost: 'deliveries lost',
  schedule_skipped: 'schedule stalled',
  items_failed: 'items failed',
  keys_failed: 'items partly done',
}

export function RecordStatus({ record }: { record?: WorkflowRecord }): VNode {
  const { lastSuccess, lastFailure, problems = [] } = record ?? {}
  if (problems.length > 0)
    return (
      <span class="chips">
        {problems.map(({ rule }) => (
          <Badge key={rule} state={problemLabels[rule]} tone={rule === 'run_failed' ? 'bad' : 'warn'} />
        ))}
      </span>
    )
  if (lastFailure && lastFailure.at > (lastSuccess?.at ?? 0)) return <Badge state="failed" />
  return lastSuccess ? (
    <RunStatus status="succeeded" toleratedFailures={lastSuccess.toleratedFailures} />
  ) : (
    <>{missing}</>
  )
}

export function RunStatus({ status, toleratedFailures }: { status: string; toleratedFailures?: number }): VNode {
  if (toleratedFailures === undefined) return <Badge state={status} />
  return (
    <span class="chips">
      <Badge state={status} />
      <Badge state={plural(toleratedFailures, 'failure')} tone="warn" />
    </span>
  )
}

export function RecordCard({ record }: { record: WorkflowRecord }): VNode {
  const { lastSuccess, lastFailure, failedKeys, undone, problems, warning } = record
  return (
    <>
      {warning && <Notice tone="warn">{capitalized(warning)}</Notice>}
      {problems.map(({ rule, message }) => (
        <Notice key={rule} tone="warn">
          {capitalized(message)}
        </Notice>
      ))}
      {(lastSuccess || lastFailure || undone.length > 0) && (
        <Card title="Record">
          <div class="padded">
            <Facts
              facts={{
                'Last success': lastSuccess ? <EndingText {...lastSuccess} /> : missing,
                'Last failure': lastFailure ? <EndingText {...lastFailure} /> : missing,
                'Items partly done': failedKeys > 0 && formatNumber(failedKeys),
              }}
            />
          </div>
          {undone.length > 0 && (
            <Table
              rows={undone}
              keyOf={({ kind, firstAt }) => `${kind} ${firstAt}`}
              wraps
              columns={{
                'Work not done': ({ description }) => capitalized(description),
                Times: ({ count, isAtLeast, settled }) =>
                  `${formatNumber(count)}${isAtLeast ? ' or more' : ''}${settled ? `, ${formatNumber(settled)} done since` : ''}`,
                First: ({ firstAt }) => formatTime(firstAt),
                Latest: (burst) => <TimeOfRun {...burst} at={burst.lastAt} />,
              }}
            />
          )}
        </Card>
      )}
    </>
  )
}

function EndingText(ending: Ending): VNode {
  const { step, code, toleratedFailures, runDeleted } = ending
  const cause = toleratedFailures ? [plural(toleratedFailures, 'tolerated failure')] : [step && `step ${step}`, code]
  return (
    <>
      <TimeOfRun {...ending} />
      <small class="block muted">{[...cause, runDeleted && 'run deleted'].filter(Boolean).join(' · ')}</small>
    </>
  )
}

function TimeOfRun({ at, run, runDeleted }: Ending): VNode {
  return run === undefined || runDeleted ? <>{formatTime(at)}</> : <a href={link('runs', run)}>{formatTime(at)}</a>
}

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)
