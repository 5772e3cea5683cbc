import type { CallEnd } from '../../../mcp/calls/stages.ts'
import type { Metrics } from '../../../std/metrics.ts'
import { isEventStream } from '../../../mcp/calls/event-streams.ts'
import { latencyOf } from '../../../mcp/calls/latency.ts'
import { isToolError } from '../../../mcp/protocol/results.ts'

/** Returns the function that counts and times a call that this node received. */
export function addCallMetrics(metrics: Metrics): (end: CallEnd) => void {
  const calls = metrics.eventCounter('quorate_calls_total', 'Finished calls, by server and outcome.', [
    'server',
    'outcome',
  ])
  const toolErrors = metrics.eventCounter(
    'quorate_tool_errors_total',
    'Results of tool calls with isError, by server. quorate_calls_total counts them as results.',
    ['server'],
  )
  const seconds = metrics.histogram(
    'quorate_call_duration_seconds',
    'Duration of calls, without waits for a person.',
    ['server'],
    buckets,
  )
  const labelled = new Set<string>()
  return (end) => {
    const { call, outcome } = end
    if (!labelled.has(call.server) && labelled.size < labelledServersMax) {
      labelled.add(call.server)
      // Prometheus would miss the first errors of a series that does not begin at 0.
      toolErrors.inc({ server: call.server }, 0)
    }
    const server = labelled.has(call.server) ? call.server : 'other'
    calls.inc({ server, outcome: outcome.kind })
    if (outcome.kind === 'result' && call.method === 'tools/call' && isToolError(outcome)) toolErrors.inc({ server })
    const latencyMs = latencyOf(end)
    if (latencyMs !== null && !isEventStream(call)) seconds.observe({ server }, latencyMs / 1000)
  }
}

const buckets = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]
/** Further servers count as `other` until the process restarts. */
const labelledServersMax = 256
