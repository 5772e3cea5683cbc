import type { CallEnd } from '../../../mcp/calls/stages.ts'
import type { Metrics } from '../../../std/metrics.ts'
import { isEventStream } from '../../../mcp/calls/event-streams.ts'

/** Returns the function that counts and times a call that this node received. */
export function addCallMetrics(metrics: Metrics): (end: CallEnd) => void {
  const calls = metrics.eventCounter('quorate_calls_total', 'Finished calls, by server and outcome.', [
    'server',
    'outcome',
  ])
  const seconds = metrics.histogram('quorate_call_duration_seconds', 'Duration of calls.', ['server'], buckets)
  const labelled = new Set<string>()
  return ({ call, outcome, durationMs }) => {
    if (labelled.size < labelledServersMax) labelled.add(call.server)
    const server = labelled.has(call.server) ? call.server : 'other'
    calls.inc({ server, outcome: outcome.kind })
    if (!isEventStream(call)) seconds.observe({ server }, durationMs / 1000)
  }
}

const buckets = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]
/** Further servers count as `other` until the process restarts. */
const labelledServersMax = 256
