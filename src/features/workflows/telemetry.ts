/** Metrics and events of workflows. */
import type { MetricRow, Metrics } from '../../std/metrics.ts'
import type { Clock } from '../../std/clock.ts'
import type { Log } from '../../std/log/log.ts'
import { publicStatus } from './core/values.ts'
import { Job } from './runtime/job.ts'
import type { RuntimeOptions } from './runtime/options.ts'
import type { WorkflowState } from './state/module.ts'
import { isOneOff, oneOffPrefix, type WorkflowTables } from './state/records.ts'
import { registerRecordMetrics } from './views/record/metrics.ts'

/** Counters grow on the owner of a run, so their sum over the nodes counts each run once. */
export function workflowMetrics(metrics: Metrics, tables: WorkflowTables, clock: Clock): RuntimeOptions['committed'] {
  const runs = metrics.eventCounter('quorate_workflow_runs_total', 'Runs that ended on this node.', [
    'workflow',
    'status',
  ])
  const steps = metrics.eventCounter(
    'quorate_workflow_steps_total',
    'Steps, items and compensations that ended in runs of this node.',
    ['workflow', 'status'],
  )
  const duration = metrics.histogram(
    'quorate_workflow_run_duration_seconds',
    'Time from the start of a run to its end.',
    ['workflow'],
    [0.05, 0.25, 1, 5, 30, 120, 600, 3600, 86_400],
  )
  metrics.gauge('quorate_workflow_runs_unfinished', 'Unfinished runs in the whole cluster.', ['status'], () => [
    ...['queued', 'running', 'waiting', 'paused', 'compensating'].map((status): MetricRow => [status, 0]),
    ...tables.unfinished.keys().map((id): MetricRow => [tables.runs.get(id)?.progress.status ?? 'queued', 1]),
  ])
  registerRecordMetrics(metrics, tables)
  return (spec, { tasks, progress }) => {
    // Callers choose the names of one-off runs, so those share one label.
    const workflow = isOneOff(spec) ? oneOffPrefix : spec.workflow
    for (const [, { status, finishedAt }] of tasks) if (finishedAt !== undefined) steps.inc({ workflow, status })
    if (progress.phase !== 'done') return
    runs.inc({ workflow, status: progress.status })
    duration.observe({ workflow }, Math.max(0, clock.now() - spec.createdAt) / 1000)
  }
}

type Events = { readonly hasSubscribers: boolean; publish(kind: string, data: Record<string, unknown>): void }

/** A subscriber that falls behind is disconnected, so the changes of a run are merged and the rate is limited. */
const flush = { intervalMs: 100, runsMax: 200 }

/** Every node publishes the changes of all runs. Returns a function that stops it. */
export function publishWorkflowEvents(
  state: WorkflowState,
  events: Events,
  ports: { clock: Clock; log: Log },
): () => void {
  const { tables } = state
  const changed = new Map<string, Set<string>>()
  const job = new Job('events', ports, () => {
    for (const [run, keys] of [...changed].slice(0, flush.runsMax)) {
      changed.delete(run)
      const status = tables.runs.get(run)?.progress.status
      if (status === undefined) continue
      const steps = Object.fromEntries(
        Array.from(keys, (key) => [key, publicStatus(tables.tasks.get(`${run}/${key}`))]),
      )
      events.publish('run-changed', { run, workflow: tables.specs.get(run)?.workflow, status, steps })
    }
    return changed.size > 0 ? flush.intervalMs : null
  })
  const unwatch = state.watch(({ keys }) => {
    if (!events.hasSubscribers) return
    for (const workflow of new Set([...keys.workflows, ...keys.webhooks]))
      events.publish('workflow-changed', { workflow, version: tables.workflows.get(workflow)?.version ?? null })
    for (const run of keys.runs) if (!changed.has(run) && tables.runs.has(run)) changed.set(run, new Set())
    for (const key of keys.tasks) {
      const [run = '', task = ''] = key.split('/')
      changed.get(run)?.add(task)
    }
    job.runWithin(flush.intervalMs)
  })
  return () => {
    unwatch()
    job.stop()
  }
}
