import { describe, expect, it, onTestFinished } from 'vitest'
import { addCallMetrics } from '../../../../src/features/observability/metrics/call-metrics.ts'
import { addConsensusMetrics } from '../../../../src/features/observability/metrics/consensus-metrics.ts'
import { addMcpMetrics } from '../../../../src/features/observability/metrics/mcp-metrics.ts'
import { addMembershipMetrics } from '../../../../src/features/observability/metrics/membership-metrics.ts'
import { addProcessMetrics } from '../../../../src/features/observability/metrics/process-metrics.ts'
import { addStateMetrics } from '../../../../src/features/observability/metrics/state-metrics.ts'
import { Metrics } from '../../../../src/std/metrics.ts'
import { startAdmin } from '../../../api/http/scripted.ts'
import { realLoad } from '../../../../src/std/os/load.ts'

const configuration = { voters: ['n1', 'n2', 'n3'], learners: ['n4'], votersOutgoing: [] }
const leading = {
  role: 'leader',
  leader: 'n1',
  term: 3,
  commitIndex: 12,
  lastIndex: 13,
  snapshotIndex: 10,
  logBytes: 4096,
  configuration,
  isConfigurationCommitted: false,
}
const counters = {
  elections: 2,
  proposals: 9,
  refusals: 1,
  appendedEntries: 13,
  persistBatches: 7,
  persistSyncs: 6,
  persistMs: 1500,
  oldestWriteMs: 250,
  syncP99Ms: 40,
  stalls: 4,
  stallHandovers: 1,
  snapshotsSaved: 11,
  snapshotBytesSaved: 1100,
  snapshotsSent: 12,
  snapshotBytesSent: 1200,
  snapshotsReceived: 14,
  snapshotBytesReceived: 1400,
  scrubbedBytes: 5000,
  scrubRounds: 5,
  damageFound: 3,
  damageMended: 2,
  diskFreeBytes: 123_456,
  framesIn: 100,
  framesOut: 200,
  framesRejected: 3,
  loopDelayMs: 20,
}

function nodeMetrics(raft = leading) {
  const metrics = new Metrics()
  const statuses = new Map([
    ['files', { status: 'ready' }],
    ['sql', { status: 'failed' }],
  ])
  onTestFinished(addProcessMetrics(metrics, realLoad))
  addConsensusMetrics(metrics, () => ({
    raft,
    counters,
    connected: ['n2', 'n3'],
    isDiskFull: true,
    quarantine: { isOver: false },
  }))
  addStateMetrics(metrics, {
    cluster: {
      state: { appliedIndex: 11 },
      stats: { reads: 20, readsFailed: 2, readRequests: 5, restores: 1, changes: 7, answers: 8, kvWatches: 9 },
    },
    snapshots: { stats: { taken: 3, takenMs: 250, lastBytes: 1234, longestSliceMs: 4 } },
    checks: { outcome: { index: 8192, diverged: ['n3'] } },
  })
  addMembershipMetrics(metrics, {
    node: 'n1',
    version: '0.1.0',
    peers: { linked: () => [{ node: 'n2' }, { node: 'n3' }], distances: { to: (node) => ({ n2: 80 })[node] } },
    gossip: {
      status: () => ({ members: { alive: 2, suspect: 1, dead: 0, left: 3 }, health: 1 }),
      counters: {
        openNow: 4,
        probes: 50,
        probesFailed: 2,
        indirectProbes: 6,
        refutations: 1,
        messagesIn: 70,
        messagesOut: 80,
        messagesRefused: 9,
        bytesIn: 7000,
        bytesOut: 8000,
      },
    },
    autopilot: {
      verdict: { voterTarget: 5, failureTolerance: 2, holds: [{}, {}, {}] },
      counters: { promotions: 4, removals: 6, refusals: 7 },
    },
    leadership: { transfers: 6 },
    tokens: { sample: () => ({ statusNow: { usable: 2, expired: 3, 'used-up': 4, revoked: 5 }, usesNow: 6 }) },
    draining: { phase: 'closing' },
    traffic: { active: 7 },
  })
  addMcpMetrics(metrics, {
    sessions: { count: 4, figures: { opened: 6, seeks: 2, touched: 9 } },
    upstreams: { statuses: () => statuses, ownConnections: (server) => (server === 'files' ? 8 : 0) },
    connections: {
      pool: { usedBytes: 0, budgetBytes: 0, evictions: new Map() },
      serverRequests: { count: 3 },
      programs: {
        resources: {
          usage: () => new Map([['pdf', { cpuCores: 0.5, memoryBytes: 20, diskBytes: 30 }]]),
          incidents: { stops: [{ server: 'sql', resource: 'disk', count: 2 }] },
        },
      },
    },
    resumableCalls: { counters: { unattended: 1, ended: 2, bytes: 300, resumed: 4, givenUp: 5, eventsLost: 6 } },
    notificationQueues: { counters: { notifications: 7, bytes: 800, lost: 9 } },
    peers: {
      figures: () => ({ framesIn: 10, framesOut: 20, framesRejected: 4, notificationsDropped: 5, peersBehind: 6 }),
    },
  })
  return { metrics, statuses }
}

const ended = (server, kind, seconds) => ({ call: { server }, outcome: { kind }, durationMs: seconds * 1000 })

describe('the metrics', () => {
  it('report each source under its released name', async () => {
    const text = await nodeMetrics().metrics.scrape()
    for (const line of [
      'quorate_node{node="n1",version="0.1.0"} 1',
      'quorate_raft_role{role="leader"} 1',
      'quorate_raft_role{role="follower"} 0',
      'quorate_raft_has_leader 1',
      'quorate_raft_term 3',
      'quorate_raft_commit_index 12',
      'quorate_raft_applied_index 11',
      'quorate_raft_last_index 13',
      'quorate_raft_log_bytes 4096',
      'quorate_raft_elections_total 2',
      'quorate_raft_proposals_total 9',
      'quorate_raft_refusals_total 1',
      'quorate_raft_appended_entries_total 13',
      'quorate_raft_persist_batches_total 7',
      'quorate_raft_persist_syncs_total 6',
      'quorate_raft_persist_seconds_total 1.5',
      'quorate_raft_oldest_write_seconds 0.25',
      'quorate_raft_persist_sync_p99_seconds 0.04',
      'quorate_disk_stalls_total 4',
      'quorate_disk_stall_handovers_total 1',
      'quorate_disk_free_bytes 123456',
      'quorate_disk_full 1',
      'quorate_quarantined 1',
      'quorate_scrubbed_bytes_total 5000',
      'quorate_scrub_rounds_total 5',
      'quorate_damage_found_total 3',
      'quorate_damage_mended_total 2',
      'quorate_raft_snapshots_total{direction="saved"} 11',
      'quorate_raft_snapshots_total{direction="sent"} 12',
      'quorate_raft_snapshots_total{direction="received"} 14',
      'quorate_raft_snapshot_bytes_total{direction="saved"} 1100',
      'quorate_raft_snapshot_bytes_total{direction="sent"} 1200',
      'quorate_raft_snapshot_bytes_total{direction="received"} 1400',
      'quorate_raft_frames_total{direction="rejected"} 3',
      'quorate_peer_frames_total{direction="in"} 10',
      'quorate_peer_frames_total{direction="out"} 20',
      'quorate_peer_frames_total{direction="rejected"} 4',
      'quorate_peer_notifications_dropped_total 5',
      'quorate_members{status="alive"} 2',
      'quorate_members{status="left"} 3',
      'quorate_peer_round_trip_seconds{peer="n2"} 0.08',
      'quorate_join_tokens{status="usable"} 2',
      'quorate_join_tokens{status="used-up"} 4',
      'quorate_join_token_uses 6',
      'quorate_autopilot_active 1',
      'quorate_autopilot_voter_target 5',
      'quorate_autopilot_failure_tolerance 2',
      'quorate_autopilot_holds 3',
      'quorate_autopilot_changes_total{change="promote"} 4',
      'quorate_autopilot_changes_total{change="remove"} 6',
      'quorate_autopilot_refusals_total 7',
      'quorate_gossip_local_health 1',
      'quorate_gossip_lanes 4',
      'quorate_gossip_probes_total 50',
      'quorate_gossip_probes_failed_total 2',
      'quorate_gossip_indirect_probes_total 6',
      'quorate_gossip_refutations_total 1',
      'quorate_gossip_messages_total{direction="in"} 70',
      'quorate_gossip_messages_total{direction="refused"} 9',
      'quorate_gossip_bytes_total{direction="out"} 8000',
      'quorate_raft_connected_peers 2',
      'quorate_raft_loop_delay_seconds 0.02',
      'quorate_raft_snapshot_index 10',
      'quorate_raft_voters 3',
      'quorate_raft_learners 1',
      'quorate_raft_configuration_changing 1',
      'quorate_raft_changes_total 7',
      'quorate_raft_transfers_total 6',
      'quorate_reads_total 20',
      'quorate_reads_failed_total 2',
      'quorate_read_requests_total 5',
      'quorate_snapshots_total{direction="taken"} 3',
      'quorate_snapshots_total{direction="restored"} 1',
      'quorate_snapshot_seconds_total 0.25',
      'quorate_snapshot_bytes 1234',
      'quorate_snapshot_longest_slice_seconds 0.004',
      'quorate_idempotency_keys 8',
      'quorate_kv_watches 9',
      'quorate_state_checked_index 8192',
      'quorate_state_diverged 1',
      'quorate_node_phase{phase="serving"} 0',
      'quorate_node_phase{phase="closing"} 1',
      'quorate_in_flight 7',
      'quorate_peer_behind_total 6',
      'quorate_kept_calls{state="unattended"} 1',
      'quorate_kept_calls{state="ended"} 2',
      'quorate_kept_call_bytes 300',
      'quorate_calls_resumed_total 4',
      'quorate_calls_given_up_total 5',
      'quorate_call_events_lost_total 6',
      'quorate_mails 7',
      'quorate_mail_bytes 800',
      'quorate_mails_lost_total 9',
      'quorate_sessions 4',
      'quorate_sessions_opened_total 6',
      'quorate_session_seeks_total 2',
      'quorate_session_touches_total 9',
      'quorate_upstream_status{server="files",status="ready"} 1',
      'quorate_upstream_status{server="sql",status="ready"} 0',
      'quorate_upstream_status{server="sql",status="failed"} 1',
      'quorate_upstream_sessions{server="files"} 8',
      'quorate_questions 3',
      'quorate_server_cpu_cores{server="pdf"} 0.5',
      'quorate_server_memory_bytes{server="pdf"} 20',
      'quorate_server_disk_bytes{server="pdf"} 30',
      'quorate_process_stops_total{server="sql",resource="disk"} 2',
    ]) {
      expect(text.split('\n')).toContain(line)
    }
    for (const name of [
      'process_cpu_user_seconds_total',
      'process_resident_memory_bytes',
      'process_start_time_seconds',
    ])
      expect(text).toMatch(new RegExp(`^${name} [0-9.e+]+$`, 'm'))
    expect(text).toMatch(/^nodejs_eventloop_lag_p99_seconds [0-9.e-]+$/m)
  })

  it('report current values on a second scrape', async () => {
    const { metrics, statuses } = nodeMetrics()
    await metrics.scrape()
    statuses.clear()
    const text = await metrics.scrape()
    expect(text).toContain('\nquorate_raft_elections_total 2\n')
    expect(text).not.toContain('server="files"')
  })

  it('show zeros and no role before bootstrap', async () => {
    const text = await nodeMetrics(null).metrics.scrape()
    expect(text).toContain('\nquorate_raft_term 0\n')
    expect(text).not.toMatch(/quorate_raft_role\{role="[a-z-]+"\} 1/)
    for (const name of ['has_leader', 'configuration_changing']) expect(text).toContain(`\nquorate_raft_${name} 0\n`)
  })

  it('count calls by server and outcome, and time them', async () => {
    const metrics = new Metrics()
    const count = addCallMetrics(metrics)
    count(ended('files', 'result', 0.02))
    count(ended('files', 'result', 2))
    count(ended('files', 'unknown', 100))
    const text = await metrics.scrape()
    expect(text).toContain('quorate_calls_total{server="files",outcome="result"} 2\n')
    expect(text).toContain('quorate_calls_total{server="files",outcome="unknown"} 1\n')
    expect(text).toContain('quorate_call_duration_seconds_bucket{le="0.025",server="files"} 1\n')
    expect(text).toContain('quorate_call_duration_seconds_count{server="files"} 3\n')
  })

  it('give at most 256 servers a label of their own', async () => {
    const metrics = new Metrics()
    const count = addCallMetrics(metrics)
    for (let at = 0; at < 300; at += 1) count(ended(`s${at}`, 'result', 0))
    count(ended('s0', 'result', 0))
    const text = await metrics.scrape()
    expect(text.match(/^quorate_calls_total\{/gm)).toHaveLength(257)
    expect(text).toContain('quorate_calls_total{server="other",outcome="result"} 44\n')
    expect(text).toContain('quorate_calls_total{server="s0",outcome="result"} 2\n')
  })

  it('are served at /metrics as Prometheus text', async () => {
    const running = await startAdmin()
    addCallMetrics(running.metrics)(ended('files', 'error', 1))
    const { status, headers, text } = await running.send({ path: '/metrics' })
    await running.stop()
    expect(status).toBe(200)
    expect(headers['content-type']).toMatch(/^text\/plain; version=0\.0\.4/)
    expect(text).toContain('quorate_calls_total{server="files",outcome="error"} 1\n')
  })
})
