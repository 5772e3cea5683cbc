/** Metrics of sessions, of this node's servers, and of what it retains for clients that reconnect. */
import type { NotificationQueues } from '../../../mcp/calls/notification-queues.ts'
import type { ResumableCalls } from '../../../mcp/calls/resumable-calls.ts'
import type { Upstreams } from '../../../mcp/upstream/upstreams.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { MetricRow, Metrics } from '../../../std/metrics.ts'
import type { ClientSessions } from '../../clients/sessions/client-sessions.ts'
import { upstreamStates } from '../../servers/management/operations.ts'
import { addResourceMetrics } from './resource-metrics.ts'

export function addMcpMetrics(metrics: Metrics, sources: McpSources): void {
  const { sessions, upstreams, notificationQueues, peers } = sources
  const resumable = metrics.oncePerScrape(() => sources.resumableCalls.counters)

  metrics.gauge('quorate_sessions', 'MCP sessions in the whole cluster.', () => sessions.count)
  metrics.counter(
    'quorate_sessions_opened_total',
    'MCP sessions opened through this node.',
    () => sessions.figures.opened,
  )
  metrics.counter(
    'quorate_session_seeks_total',
    'Lookups of an unknown session after catching up with the leader.',
    () => sessions.figures.seeks,
  )
  metrics.counter(
    'quorate_session_touches_total',
    'Session activity reports by this node. One log entry holds many.',
    () => sessions.figures.touched,
  )
  metrics.gauge(
    'quorate_upstream_status',
    '1 for the current status of each server on this node.',
    ['server', 'status'],
    () =>
      [...upstreams.statuses()].flatMap(([server, { status }]) =>
        upstreamStates.map((each): MetricRow => [server, each, each === status]),
      ),
  )
  metrics.gauge(
    'quorate_upstream_sessions',
    'Sessions with their own connection to a server on this node.',
    ['server'],
    () => Array.from(upstreams.statuses().keys(), (server) => [server, upstreams.ownConnections(server)]),
  )
  const { pool, programs, serverRequests } = sources.connections
  addResourceMetrics(metrics, programs.resources)
  metrics.gauge('quorate_process_memory_bytes', "Memory of users' processes on this node.", () => pool.usedBytes)
  metrics.gauge('quorate_process_memory_budget_bytes', "This node's node.processMemory.", () => pool.budgetBytes)
  metrics.counter(
    'quorate_process_evictions_total',
    "Users' processes that this node ended to free capacity, by the limit that was reached.",
    ['server', 'limit'],
    () =>
      [...pool.evictions].flatMap(([server, { isolatedMax, processMemory }]): MetricRow[] => [
        [server, 'isolatedMax', isolatedMax],
        [server, 'processMemory', processMemory],
      ]),
  )
  metrics.gauge(
    'quorate_questions',
    "Server-initiated requests that wait for a client's response.",
    () => serverRequests.count,
  )
  metrics.gauge('quorate_kept_calls', 'Resumable calls: running without a client, or ended.', 'state', () => ({
    unattended: resumable().unattended,
    ended: resumable().ended,
  }))
  metrics.gauge(
    'quorate_kept_call_bytes',
    'Bytes of the events and outcomes of resumable calls.',
    () => resumable().bytes,
  )
  metrics.counter('quorate_calls_resumed_total', 'Calls that a client resumed.', () => resumable().resumed)
  metrics.counter(
    'quorate_calls_given_up_total',
    'Calls cancelled because their session had too many without a client.',
    () => resumable().givenUp,
  )
  metrics.counter(
    'quorate_call_events_lost_total',
    'Events that were evicted before a resuming client received them.',
    () => resumable().eventsLost,
  )
  metrics.gauge(
    'quorate_mails',
    'Queued notifications from servers on this node.',
    () => notificationQueues.counters.notifications,
  )
  metrics.gauge('quorate_mail_bytes', 'Bytes of queued notifications.', () => notificationQueues.counters.bytes)
  metrics.counter(
    'quorate_mails_lost_total',
    'Queued notifications that expired or were evicted unread.',
    () => notificationQueues.counters.lost,
  )
  metrics.counter(
    'quorate_peer_frames_total',
    'Frames on peer connections: forwarded calls and gossip.',
    'direction',
    () => ({ in: peers.figures().framesIn, out: peers.figures().framesOut, rejected: peers.figures().framesRejected }),
  )
  metrics.counter(
    'quorate_peer_notifications_dropped_total',
    'Call events, notifications and client messages dropped on a full peer connection.',
    () => peers.figures().notificationsDropped,
  )
  metrics.counter(
    'quorate_peer_behind_total',
    'Times that a slow peer had to fetch events or notifications.',
    () => peers.figures().peersBehind,
  )
}

type McpSources = {
  readonly sessions: ClientSessions
  readonly upstreams: Pick<LocalReplicas, 'statuses' | 'ownConnections'>
  readonly connections: Pick<Upstreams, 'pool' | 'programs' | 'serverRequests'>
  readonly resumableCalls: Pick<ResumableCalls, 'counters'>
  readonly notificationQueues: Pick<NotificationQueues, 'counters'>
  readonly peers: { figures(): PeerFigures }
}

export type PeerFigures = Readonly<
  Record<'framesIn' | 'framesOut' | 'framesRejected' | 'notificationsDropped' | 'peersBehind', number>
>
