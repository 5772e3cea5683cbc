/** Metrics of Raft and of the node's disk. */
import type { ConsensusStatus } from '../../../cluster/consensus/consensus.ts'
import { oneOf, type Metrics } from '../../../std/metrics.ts'
import { raftRoles } from '../../cluster/membership/schemas.ts'

export function addConsensusMetrics(metrics: Metrics, status: () => ConsensusStatus): void {
  const raft = (): ConsensusStatus['raft'] => status().raft
  const counters = (): ConsensusStatus['counters'] => status().counters
  const isChanging = (now = raft()): boolean =>
    now !== null && (now.configuration.votersOutgoing.length > 0 || !now.isConfigurationCommitted)

  metrics.gauge('quorate_raft_role', '1 for the current Raft role of this node.', 'role', () =>
    oneOf(raftRoles, raft()?.role),
  )
  metrics.gauge('quorate_raft_has_leader', '1 while a leader is known.', () => (raft()?.leader ?? null) !== null)
  metrics.gauge('quorate_raft_term', 'Current Raft term.', () => raft()?.term ?? 0)
  metrics.gauge('quorate_raft_commit_index', 'Highest log index known to be committed.', () => raft()?.commitIndex ?? 0)
  metrics.gauge('quorate_raft_last_index', 'Highest index in the log.', () => raft()?.lastIndex ?? 0)
  metrics.gauge(
    'quorate_raft_snapshot_index',
    'Last index that the newest snapshot covers.',
    () => raft()?.snapshotIndex ?? 0,
  )
  metrics.gauge('quorate_raft_log_bytes', 'Bytes of the log held in memory.', () => raft()?.logBytes ?? 0)
  metrics.gauge(
    'quorate_raft_voters',
    'Voters in the latest configuration.',
    () => raft()?.configuration.voters.length ?? 0,
  )
  metrics.gauge(
    'quorate_raft_learners',
    'Learners in the latest configuration.',
    () => raft()?.configuration.learners.length ?? 0,
  )
  metrics.gauge('quorate_raft_configuration_changing', '1 during a configuration change.', () => isChanging())
  metrics.gauge(
    'quorate_raft_connected_peers',
    'Peers with open consensus connections.',
    () => status().connected.length,
  )
  metrics.gauge(
    'quorate_raft_loop_delay_seconds',
    'Largest recent event loop delay of the consensus thread.',
    () => counters().loopDelayMs / 1000,
  )
  metrics.counter('quorate_raft_elections_total', 'Elections started by this node.', () => counters().elections)
  metrics.counter('quorate_raft_proposals_total', 'Proposals made by this node.', () => counters().proposals)
  metrics.counter('quorate_raft_refusals_total', 'Proposals that were refused.', () => counters().refusals)
  metrics.counter(
    'quorate_raft_appended_entries_total',
    'Entries appended to the log.',
    () => counters().appendedEntries,
  )
  metrics.counter('quorate_raft_frames_total', 'Frames on consensus connections.', 'direction', () => ({
    in: counters().framesIn,
    out: counters().framesOut,
    rejected: counters().framesRejected,
  }))
  metrics.counter('quorate_raft_persist_batches_total', 'Log writes.', () => counters().persistBatches)
  metrics.counter('quorate_raft_persist_syncs_total', 'Synced log writes.', () => counters().persistSyncs)
  metrics.counter(
    'quorate_raft_persist_seconds_total',
    'Time spent in synced log writes.',
    () => counters().persistMs / 1000,
  )
  metrics.gauge(
    'quorate_raft_persist_sync_p99_seconds',
    '99th percentile of synced writes in the last 5 s, or 0.',
    () => counters().syncP99Ms / 1000,
  )
  metrics.gauge(
    'quorate_raft_oldest_write_seconds',
    'Age of the oldest unfinished log write, or 0.',
    () => counters().oldestWriteMs / 1000,
  )
  metrics.counter(
    'quorate_raft_snapshots_total',
    'Snapshots saved, sent to peers and received from peers.',
    'direction',
    () => ({
      saved: counters().snapshotsSaved,
      sent: counters().snapshotsSent,
      received: counters().snapshotsReceived,
    }),
  )
  metrics.counter(
    'quorate_raft_snapshot_bytes_total',
    'Bytes of snapshots saved, sent and received.',
    'direction',
    () => ({
      saved: counters().snapshotBytesSaved,
      sent: counters().snapshotBytesSent,
      received: counters().snapshotBytesReceived,
    }),
  )
  metrics.gauge(
    'quorate_quarantined',
    '1 while this node may not vote because its log was damaged.',
    () => status().quarantine?.isOver === false,
  )
  metrics.counter(
    'quorate_scrubbed_bytes_total',
    'Bytes reread and verified by the scrubber.',
    () => counters().scrubbedBytes,
  )
  metrics.counter(
    'quorate_scrub_rounds_total',
    'Completed scrubs of the log and snapshot.',
    () => counters().scrubRounds,
  )
  metrics.counter(
    'quorate_damage_found_total',
    'Damaged records or files found by the scrubber.',
    () => counters().damageFound,
  )
  metrics.counter(
    'quorate_damage_mended_total',
    'Damaged records or files repaired without a restart.',
    () => counters().damageMended,
  )
  metrics.counter(
    'quorate_disk_stalls_total',
    'Writes that took more than half an election timeout.',
    () => counters().stalls,
  )
  metrics.counter(
    'quorate_disk_stall_handovers_total',
    'Disk stalls that made this node give up leadership.',
    () => counters().stallHandovers,
  )
  metrics.gauge(
    'quorate_disk_free_bytes',
    'Free space on the disk of the data directory.',
    () => counters().diskFreeBytes ?? 0,
  )
  metrics.gauge('quorate_disk_full', '1 while free space is at or below the reserve.', () => status().isDiskFull)
}
