/** The records of workflows as metrics. Every node reports the same values. */
import type { MetricRow, Metrics } from '../../../../std/metrics.ts'
import type { WorkflowTables } from '../../state/records.ts'
import type { WorkflowRecord } from '../../state/record/record.ts'

export function registerRecordMetrics(metrics: Metrics, { records, failedKeys }: WorkflowTables): void {
  const rows = (read: (record: WorkflowRecord, name: string) => number) => (): MetricRow[] =>
    records.entries().flatMap(([name, record]): MetricRow[] => {
      const value = read(record, name)
      return value === 0 ? [] : [[name, value]]
    })
  metrics.gauge(
    'quorate_workflow_last_success_timestamp_seconds',
    'When a run last succeeded in the cluster.',
    ['workflow'],
    rows(({ lastSuccess }) => (lastSuccess?.at ?? 0) / 1000),
  )
  metrics.gauge(
    'quorate_workflow_last_failure_timestamp_seconds',
    'When a run last failed in the cluster.',
    ['workflow'],
    rows(({ lastFailure }) => (lastFailure?.at ?? 0) / 1000),
  )
  metrics.gauge(
    'quorate_workflow_failed_keys',
    'Deduplication keys that a failure has kept.',
    ['workflow'],
    rows((_, name) => failedKeys.usage.records.heldBy(name)),
  )
  metrics.counter(
    'quorate_workflow_undone_total',
    'Work that triggers have not done, in the whole cluster.',
    ['workflow', 'kind'],
    () =>
      records
        .entries()
        .flatMap(([name, { undone = {} }]) =>
          Object.entries(undone).map(([kind, bursts]): MetricRow => [
            name,
            kind,
            bursts.reduce((sum, { count }) => sum + count, 0),
          ]),
        ),
  )
}
