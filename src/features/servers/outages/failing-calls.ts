/**
 * Finds the servers whose tool calls all fail, although they run and pass their health checks: a database is down, or a
 * token has expired. No form of error tells such an outage from a caller's mistake. So this is only ever a warning, and
 * does not affect health, routing or a rollout.
 *
 * The node that runs the server records the outcomes. So calls that a node refuses do not count, and neither does a
 * policy or a fallback that replaces an answer.
 */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import { isCausedByCaller, isLostStateRefusal } from '../../../mcp/calls/verdict.ts'
import { rpcCodes } from '../../../mcp/protocol/json-rpc.ts'
import { awaitsRetry, resultTypeOf, textAt } from '../../../mcp/protocol/modern.ts'
import { isToolError, resultOutline } from '../../../mcp/protocol/results.ts'
import { errorCodeOf } from '../../../mcp/protocol/server-messages.ts'
import type { Clock } from '../../../std/clock.ts'
import { ExpiringMap } from '../../../std/expiring-map.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { jsonScalarAt, mayContain, type JsonText } from '../../../std/json/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import type { OutageReporter } from './reporter.ts'
import { standingReports, type Observer, type OutageRule } from './reports.ts'

export const failingCallsRule: OutageRule = {
  gossipKey: 'servers.failing',
  failuresMin: 5,
  durationMinMs: 60_000,
  successKeptMs: 60_000,
  addsUp: true,
  lapseMs: 15 * 60_000,
}

/** A report counts once the other nodes have had this long to disprove it. */
const disputeMs = 10_000

/** For each subject whose calls all fail, the time of its first report. */
export function failingSubjects(observer: Observer, now: number): Map<string, number> {
  const { failuresMin, durationMinMs, lapseMs } = failingCallsRule
  const sums = new Map<string, Sum>()
  for (const { subject, since, expiresAt, share } of standingReports(failingCallsRule, observer, now)) {
    if (share === undefined || now - share.reportedAt < disputeMs) continue
    const sum = sums.get(subject) ?? noFailures
    sums.set(subject, {
      failures: sum.failures + share.failures,
      firstAt: Math.min(sum.firstAt, since),
      lastAt: Math.max(sum.lastAt, expiresAt - lapseMs),
      reportedAt: Math.min(sum.reportedAt, share.reportedAt),
    })
  }
  const outages = [...sums].filter(
    ([, sum]) => sum.failures >= failuresMin && sum.lastAt - sum.firstAt >= durationMinMs,
  )
  return new Map(outages.map(([subject, { reportedAt }]) => [subject, reportedAt]))
}

/** The failures of one subject on all nodes. */
type Sum = Readonly<Record<'failures' | 'firstAt' | 'lastAt' | 'reportedAt', number>>
const noFailures: Sum = { failures: 0, firstAt: Infinity, lastAt: -Infinity, reportedAt: Infinity }

/** `subjectOf` is undefined for a server that the registry lacks. An error's text is not passed on: it may be private. */
export function recordToolOutcomes(
  reporter: Pick<OutageReporter, 'succeeded' | 'failed'>,
  subjectOf: (server: string) => string | undefined,
  clock: Clock,
): Stage<Execute> {
  // A client may ask for the end of one task many times.
  const countedTasks = new ExpiringMap<string, true>({ clock, keptMs: failingCallsRule.lapseMs, max: 1000 })
  const evidenceOfCall = (call: Call, outcome: Outcome): Evidence => {
    if (call.method === 'tools/call') return startsTask(outcome) ? 'none' : evidenceOf(outcome)
    const evidence = evidenceOfTask(call.method, outcome)
    const task = sha256Hex(`${call.server} ${call.origin?.session} ${jsonScalarAt(call.params, 'taskId')}`)
    if (evidence === 'none' || countedTasks.get(task)) return 'none'
    countedTasks.set(task, true)
    return evidence
  }
  return (next) => (call, listener, cancelled) => {
    const subject = countedMethods.has(call.method) ? subjectOf(call.server) : undefined
    if (subject === undefined) return next(call, listener, cancelled)
    return next(call, listener, cancelled).then((outcome) => {
      const evidence = evidenceOfCall(call, outcome)
      if (evidence === 'success') reporter.succeeded(subject)
      else if (evidence === 'failure') reporter.failed(subject)
      return outcome
    })
  }
}

const countedMethods: ReadonlySet<string> = new Set(['tools/call', 'tasks/get', 'tasks/result'])

type Evidence = 'success' | 'failure' | 'none'

function startsTask(outcome: Outcome): boolean {
  if (outcome.kind !== 'result') return false
  const result = resultOutline(outcome)
  if (!mayContain(result, '"taskId"')) return false
  return resultTypeOf(result) === 'task' || jsonScalarAt(result, 'task', 'taskId') !== undefined
}

/** In the legacy era, a task's result needs a request of its own. In the modern one, it comes with the status. */
export function evidenceOfTask(method: string, outcome: Outcome): Evidence {
  if (method === 'tasks/result') return ['result', 'error'].includes(outcome.kind) ? evidenceOf(outcome) : 'none'
  if (outcome.kind !== 'result') return 'none'
  const task = resultOutline(outcome)
  const status = jsonScalarAt(task, 'status')
  if (status === 'failed') return 'failure'
  const result = status === 'completed' ? textAt(task, 'result') : undefined
  return result === undefined ? 'none' : evidenceOf({ kind: 'result', result })
}

/** What the outcome of a tool call says about the server. */
export function evidenceOf(outcome: Outcome): Evidence {
  switch (outcome.kind) {
    case 'result':
      if (!isToolError(outcome)) return awaitsRetry(resultOutline(outcome)) ? 'none' : 'success'
      return wrappedMistake.test(resultOutline(outcome)) ? 'none' : 'failure'
    case 'error':
      return isMistake(outcome.error) ? 'none' : 'failure'
    case 'rejected':
    case 'not-sent': {
      // Only this code means that the server has refused, with an HTTP status. A server that is down has another problem,
      // but it counts as ready while any of its processes runs, although the one for this call may not start.
      const { code, said, details } = outcome.error
      const isOfServer = code === 'server-failed' || details?.['didNotStart'] === true
      return isOfServer && (said === undefined || !isMistake(said)) ? 'failure' : 'none'
    }
    case 'unknown': {
      const wasEndedByNode = isLostStateRefusal(outcome) || outcome.error.details?.['wasStopped'] === true
      return wasEndedByNode || isCausedByCaller(outcome) ? 'none' : 'failure'
    }
    case 'cancelled':
    case 'left':
      return 'none'
  }
}

const mistakeCodes: ReadonlySet<unknown> = new Set([
  rpcCodes.invalidRequest,
  rpcCodes.methodNotFound,
  rpcCodes.invalidParams,
])

const isMistake = (error: JsonText): boolean => mistakeCodes.has(errorCodeOf(error))

/** The SDKs answer invalid arguments with a result that has `isError`. These are the first words of its text. */
const mistakeTexts = [
  // TypeScript
  'MCP error -3260[0-2]:',
  // Quorate's own library
  String.raw`invalid arguments for \\"`,
  // Python: the low-level server, the high-level server, and FastMCP
  'Input validation error:',
  String.raw`Error executing tool [^":]+: \d+ validation errors? for \w+Arguments`,
  String.raw`\d+ validation errors? for call\[`,
]
const wrappedMistake = new RegExp(String.raw`"text"\s*:\s*"(?:${mistakeTexts.join('|')})`)
