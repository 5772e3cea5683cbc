/**
 * A policy with a `check` lets another tool, its guard, decide on a call or a result. This file calls the guard, and
 * reads its answer: allow, deny, or redact with a replacement. Anything but a clear answer in time is a denial.
 */
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import type { Call, Calls, Outcome } from '../../../mcp/calls/call.ts'
import { emptyObject, objectAt, objectText, textAt } from '../../../mcp/protocol/modern.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { findQualifiedTool } from '../../../mcp/routing/name-lookup.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import type { CallId } from '../../../model/ids.ts'
import { guardPrincipal } from '../../../model/identity/principal.ts'
import type { Clock } from '../../../std/clock.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import {
  asJsonText,
  jsonElements,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  type JsonText,
} from '../../../std/json/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { within } from '../../../std/within.ts'
import { principalVariable } from '../../../expressions/principal.ts'

export type GuardVerdict =
  | { readonly decision: 'allow' }
  | { readonly decision: 'deny'; readonly reason: string }
  | { readonly decision: 'redact'; readonly replacement: JsonText }

/** What a guard evaluates. For the result of a task, the tool and the arguments are not known. */
export type Checked = { readonly call: Call; readonly tool: string | null; readonly result?: JsonText }

export type GuardsOptions = {
  readonly calls: Calls
  readonly catalog: () => Catalog
  readonly nextCallId: () => CallId
  readonly clock: Clock
  readonly log: Log
}

/** Per mode. It also ends the recursion of a guard that calls the cluster as a client. */
const checksMax = 1024
const reasonLengthMax = 1000

export class Guards {
  readonly #options: GuardsOptions
  readonly #active = { enforce: 0, report: 0 }

  constructor(options: GuardsOptions) {
    this.#options = options
  }

  async ask(policy: PolicyConfig, checked: Checked, cancelled: AbortSignal): Promise<GuardVerdict> {
    const { name, check, mode } = policy
    if (check === null) return { decision: 'allow' }
    const { calls, catalog, nextCallId, clock, log } = this.#options
    // The cause may quote what was checked, so only its kind is passed on.
    const failed = (problem: string): GuardVerdict => {
      log.warn('policy-check-failed', { policy: name, guard: check.tool, problem })
      return { decision: 'deny', reason: `its guard ${check.tool} ${problem}` }
    }
    const guard = findGuard(catalog(), check.tool)
    if (guard === undefined) return failed('is not available')
    if (this.#active[mode] >= checksMax) return failed(`was not asked, because ${checksMax} checks are in progress`)
    const { context } = checked.call
    const call: Call = {
      id: nextCallId(),
      server: guard.server,
      method: 'tools/call',
      params: asJsonText(`{"name":${toJsonText(guard.own)},"arguments":${requestOf(name, check.on, checked)}}`),
      timeoutMs: check.timeoutMs,
      origin: null,
      context: { principal: guardPrincipal, ...(context?.traceparent && { traceparent: context.traceparent }) },
    }
    const abandoned = new AbortController()
    this.#active[mode] += 1
    try {
      const asked = calls.call(call, { onEvent: () => undefined, cancelled: abandoned.signal, left: null })
      const outcome = await within(asked, { clock, ms: check.timeoutMs, cancelled })
      if (outcome !== 'late') return verdictOf(outcome, check.on, failed)
      abandoned.abort()
      if (cancelled.aborted) return { decision: 'deny', reason: 'the call was cancelled during the check' }
      return failed(`did not answer within ${check.timeoutMs} ms`)
    } finally {
      this.#active[mode] -= 1
    }
  }
}

/** A built-in tool cannot be a guard, because it would act on what the checked call says. */
function findGuard(catalog: Catalog, name: string): ReturnType<typeof findQualifiedTool> {
  const entry = findQualifiedTool(catalog, name)
  return entry?.server === builtinServerName ? undefined : entry
}

function requestOf(policy: string, on: string, { call, tool, result }: Checked): JsonText {
  const { id, roles } = principalVariable(call.context?.principal)
  return objectText([
    ['policy', toJsonText(policy)],
    ['on', toJsonText(on)],
    ['tool', toJsonText(tool ?? `${call.server}__*`)],
    ['principal', toJsonText({ id, roles })],
    ['arguments', (tool === null ? undefined : objectAt(call.params, 'arguments')) ?? emptyObject],
    ['result', result],
  ])
}

function verdictOf(outcome: Outcome, on: string, failed: (problem: string) => GuardVerdict): GuardVerdict {
  if (outcome.kind === 'error') return failed('returned an error')
  if (outcome.kind === 'rejected' && outcome.error.code === 'denied')
    return failed(`was not called: ${outcome.error.message}`)
  if (outcome.kind !== 'result')
    return failed(`is not available (${'error' in outcome ? outcome.error.code : 'stopped'})`)
  if (jsonScalarAt(outcome.result, 'isError') === true) return failed('returned an error')
  const answer = answerIn(outcome.result)
  const decision = jsonScalarAt(answer, 'decision')
  const reason = jsonScalarAt(answer, 'reason')
  if (decision === 'allow') return { decision }
  if (decision === 'deny')
    return { decision, reason: typeof reason === 'string' ? reason.slice(0, reasonLengthMax) : 'its guard refused' }
  if (decision !== 'redact') return failed('did not answer with the decision allow, deny or redact')
  const replacement = objectAt(answer, on)
  return replacement === undefined ? failed(`redacted without returning "${on}"`) : { decision, replacement }
}

/** Structured content, or else the JSON in the first text. */
function answerIn(result: JsonText): string {
  const structured = objectAt(result, 'structuredContent')
  if (structured !== undefined && textAt(structured, 'decision') !== undefined) return structured
  const content = textAt(result, 'content') ?? '[]'
  const [first] = jsonElements(content, 0, 1)
  const text = first && jsonScalarAt(sliceJson(content, first), 'text')
  return typeof text === 'string' && isJson(text) ? text : emptyObject
}
