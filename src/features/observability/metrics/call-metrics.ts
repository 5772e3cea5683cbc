import type { CallEnd } from '../../../mcp/calls/stages.ts'
import type { Metrics } from '../../../std/metrics.ts'
import { isEventStream } from '../../../mcp/calls/event-streams.ts'
import { latencyOf } from '../../../mcp/calls/latency.ts'

/** Returns the function that counts and times a call that this node received. */
export function addCallMetrics(metrics: Metrics): (end: CallEnd) => void {
  const calls = metrics.eventCounter('quorate_calls_total', 'Finished calls, by server and outcome.', [
    'server',
    'outcome',
  ])
  const seconds = metrics.histogram(
    'quorate_call_duration_seconds',
    'Duration of calls, without waits for a person.',
    ['server'],
    buckets,
  )
  const labelled = new Set<string>()
  return (end) => {
    const { call, outcome } = end
    if (labelled.size < labelledServersMax) labelled.add(call.server)
    const server = labelled.has(call.server) ? call.server : 'other'
    calls.inc({ server, outcome: outcome.kind })
    const latencyMs = latencyOf(end)
    if (latencyMs !== null && !isEventStream(call)) seconds.observe({ server }, latencyMs / 1000)
  }
}

const buckets = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]
/** Further servers count as `other` until the process restarts. */
const labelledServersMax = 256
