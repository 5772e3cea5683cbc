/** Metrics of the replicated state: reads, snapshots and consistency checks. */
import type { Snapshots } from '../../../state/snapshots.ts'
import type { StateChecks } from '../../../state/state-checks.ts'
import type { Metrics } from '../../../std/metrics.ts'
import type { Cluster } from '../../cluster-state/cluster.ts'

export function addStateMetrics(metrics: Metrics, { cluster, snapshots, checks }: StateSources): void {
  metrics.gauge('quorate_raft_applied_index', 'Highest log index applied.', () => cluster.state.appliedIndex)
  metrics.counter(
    'quorate_raft_changes_total',
    'Configuration changes requested through this node.',
    () => cluster.stats.changes,
  )
  metrics.counter('quorate_reads_total', 'Linearizable reads, including failed ones.', () => cluster.stats.reads)
  metrics.counter(
    'quorate_reads_failed_total',
    'Linearizable reads that no quorum confirmed.',
    () => cluster.stats.readsFailed,
  )
  metrics.counter(
    'quorate_read_requests_total',
    'Read index requests. Concurrent reads share one.',
    () => cluster.stats.readRequests,
  )
  metrics.counter(
    'quorate_snapshots_total',
    'Snapshots of the state machine, taken and restored.',
    'direction',
    () => ({ taken: snapshots.stats.taken, restored: cluster.stats.restores }),
  )
  metrics.counter(
    'quorate_snapshot_seconds_total',
    'Time spent taking snapshots.',
    () => snapshots.stats.takenMs / 1000,
  )
  metrics.gauge('quorate_snapshot_bytes', 'Size of the latest snapshot.', () => snapshots.stats.lastBytes)
  metrics.gauge(
    'quorate_snapshot_longest_slice_seconds',
    'Longest time that a snapshot blocked the event loop.',
    () => snapshots.stats.longestSliceMs / 1000,
  )
  metrics.gauge('quorate_idempotency_keys', 'Writes whose result is retained for a retry.', () => cluster.stats.answers)
  metrics.gauge('quorate_kv_watches', 'Key watches on this node.', () => cluster.stats.kvWatches)
  metrics.gauge(
    'quorate_state_checked_index',
    'Log index at which the nodes last compared their states.',
    () => checks.outcome.index,
  )
  metrics.gauge(
    'quorate_state_diverged',
    "Voters whose state differs from the majority's, or all that differ if there is no majority.",
    () => checks.outcome.diverged.length,
  )
}

type StateSources = {
  readonly cluster: Cluster
  readonly snapshots: Snapshots
  readonly checks: StateChecks
}
