/** Prints runs and their reports. */
import type { ReportView, RunSummary, RunView, StepView } from '../../features/workflows/api/schemas.ts'
import { stringifyExact } from '../../std/json/exact-json.ts'
import { counted } from '../../std/text/plural.ts'
import { amountAndMessage } from '../../std/text/progress.ts'
import { printPairs, printRows, timeText } from './printers.ts'
import { say, type Terminal } from './terminal.ts'
import { toleratedText } from './workflow-record.ts'

export function durationText(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return '-'
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`
}

export function elapsedText(startedAt: number | undefined, finishedAt = Date.now()): string {
  return durationText(startedAt === undefined ? null : finishedAt - startedAt)
}

function progressText({ progress, total, message }: NonNullable<StepView['progress']>): string {
  if (progress === undefined || !total) return amountAndMessage({ progress, message })
  return `${Math.floor((100 * progress) / total)}% ${message ?? ''}`.trimEnd()
}

export function stepDetail(step: StepView): string {
  const { items, attempts, polls, pages, node, childRun, message, error, compensation, signalled } = step
  const progress = [step, ...(items ?? [])].map((task) => (task.compensation ?? task).progress).find(Boolean)
  const delayed = items
    ?.map((task) => task.compensation ?? task)
    .find((task) => task.status === 'waiting' && task.error)
  const known = items?.filter((item) => item.known).length
  const details = [
    items && `${items.filter((item) => item.finishedAt !== undefined).length}/${items.length} items`,
    pages !== undefined && counted(pages, 'page'),
    known && `${known} skipped by once`,
    step.known && 'skipped by once',
    node && `on ${node}`,
    polls === undefined ? items === undefined && attempts > 1 && `attempt ${attempts}` : `poll ${polls}`,
    progress && progressText(progress),
    signalled && 'signal received',
    childRun && `run ${childRun}`,
    (compensation?.error ?? error ?? delayed?.error)?.message ?? message,
  ]
  return details.filter(Boolean).join(', ')
}

export function errorText({ error }: RunSummary): string {
  return error === undefined ? '' : `${error.step === undefined ? '' : `step ${error.step}: `}${error.message}`
}

const undoneReasons = {
  'not-compensated': 'was not rolled back',
  'outcome-unknown': 'may have taken effect',
  'not-run': 'did not run',
}

export function leftUndoneLines({ leftUndone = [] }: RunView): string[] {
  return leftUndone.map(
    ({ step, reason, childRun, tool }) =>
      `left undone: step ${step}${tool === undefined ? '' : ` (${tool}, before a retry)`} ${undoneReasons[reason]}${childRun === undefined ? '' : `; see run ${childRun}`}`,
  )
}

export function printRuns(terminal: Terminal, runs: readonly RunSummary[]): void {
  // A pipe keeps its columns, and gets the notes on stderr.
  const isTable = terminal.stdout.isTTY === true
  const note = {
    title: 'NOTE',
    text: (row: RunSummary) => (row.toleratedFailures ? toleratedText(row.toleratedFailures) : '-'),
  }
  printRows(terminal, runs, [
    { title: 'RUN', text: (row) => row.id },
    { title: 'WORKFLOW', text: (row) => row.workflow },
    { title: 'STATUS', text: (row) => row.status },
    { title: 'STARTED', text: (row) => timeText(row.createdAt) },
    { title: 'DURATION', text: (row) => elapsedText(row.createdAt, row.finishedAt) },
    { title: 'OWNER', text: (row) => row.owner ?? '-' },
    ...(isTable && runs.some((run) => run.toleratedFailures) ? [note] : []),
  ])
  if (isTable) return
  for (const run of runs) if (run.toleratedFailures) say(terminal, `run ${run.id} has ${note.text(run)}`)
}

export function printRun(terminal: Terminal, run: RunView): void {
  printPairs(terminal, [
    ['run', run.id],
    ['workflow', `${run.workflow} (version ${run.version})`],
    ['status', run.terminated === true ? `${run.status} (terminated)` : run.status],
    ['owner', run.owner ?? '-'],
    ['trace', run.traceId],
    ['started', timeText(run.createdAt)],
    ['duration', elapsedText(run.createdAt, run.finishedAt)],
    run.error === undefined ? ['outputs', stringifyExact(run.outputs ?? null)] : ['error', errorText(run)],
    ...memoryPairs(run),
  ])
  terminal.stdout.write('\n')
  printRows(terminal, Object.values(run.steps), [
    { title: 'STEP', text: (row) => row.key },
    { title: 'STATUS', text: (row) => row.status },
    { title: 'ATTEMPTS', text: (row) => String(row.attempts) },
    { title: 'DURATION', text: (row) => elapsedText(row.startedAt, row.finishedAt) },
    { title: 'DETAIL', text: stepDetail, max: 100 },
  ])
}

function memoryPairs({ memory }: RunView): [string, string][] {
  if (memory === undefined) return []
  return [
    ['recalled', stringifyExact(memory.before ?? null)],
    ['remembered', memory.notice ?? (memory.stored ? stringifyExact(memory.after ?? null) : '-')],
  ]
}

export function printReport(terminal: Terminal, report: ReportView): void {
  printPairs(terminal, [
    ['run', `${report.id} (${report.workflow}, ${report.status})`],
    ['duration', durationText(report.durationMs)],
    ['critical path', `${durationText(report.criticalPathMs)}: ${report.criticalPath.join(' -> ')}`],
    ['coordination overhead', durationText(report.overheadMs)],
    ['parallel efficiency', `${(report.parallelEfficiency * 100).toFixed(1)} %`],
    ['speedup', `${report.speedup.toFixed(2)}x or more (calls that overlap at one server count once)`],
    ...Object.entries(report.resourceSeconds).map(([name, seconds]): [string, string] =>
      name === 'memory'
        ? ['memory time', `${(seconds / 2 ** 30).toFixed(1)} GiB s`]
        : [`${name} time`, `${seconds.toFixed(1)} s`],
    ),
  ])
  terminal.stdout.write('\n')
  printRows(
    terminal,
    [...report.servers, { ...report, name: '(total)' }],
    [
      { title: 'SERVER', text: (row) => row.name },
      { title: 'CALLS', text: (row) => String(row.calls) },
      { title: 'RETRIES', text: (row) => String(row.retries) },
      { title: 'BYTES SENT', text: (row) => String(row.bytesSent) },
      { title: 'BYTES RECEIVED', text: (row) => String(row.bytesReceived) },
      { title: 'TIME', text: (row) => durationText(row.callMs) },
    ],
  )
}
