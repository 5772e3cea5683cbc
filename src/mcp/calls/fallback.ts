/**
 * Sends a call that its server did not take to the servers that its `fallback` lists, in order.
 *
 * The stage runs inside the first server's roles, policies and idempotency key, and each further call passes the whole
 * pipeline again for its own server. So the rules of both servers apply, and a repeated key finds the answer whoever
 * gave it. The call moves on only if no server can have started it, or the first server declares the tool repeatable.
 * Fallbacks of a fallback do not apply.
 */
import type { ServerName } from '../../model/ids.ts'
import { hasReason } from '../../model/failure-reason.ts'
import type { RoutingPolicy } from '../../model/server/routing-policy.ts'
import type { Clock } from '../../std/clock.ts'
import { jsonMember, jsonScalarAt, toJsonText } from '../../std/json/json-text.ts'
import type { Stage } from '../../std/stage.ts'
import type { Catalog } from '../routing/catalog.ts'
import { isRepeatable, isWork, toolPolicyOf } from '../routing/demand.ts'
import { isFailure, type Failure } from './attempts.ts'
import type { Call, Caller, Outcome } from './call.ts'
import type { Delivery, Receive } from './stages.ts'
import { isCausedByCaller } from './verdict.ts'
import { effectOfCall, withEffect, type Replacement } from './effect.ts'

export type FallbackOptions = {
  readonly policyOf: (server: ServerName) => RoutingPolicy
  /** Whether the call's server lists what it names. */
  readonly offers: (call: Call) => boolean
  /** The start of the pipeline. */
  readonly receive: Receive
  readonly clock: Pick<Clock, 'monotonic'>
}

/** The caller can fix these errors, and would not learn of them if another server answered. */
const callersOwn: ReadonlySet<string> = new Set(['bad-request', 'credential-required'])

/** A follow-up belongs to the server that began the exchange, and an approval to the server that the approver saw. */
export function mayFallBack(call: Partial<Call> & Pick<Call, 'method' | 'params'>): boolean {
  const { method, params, continuation, approval, fallbackFor, isBound } = call
  return (
    isWork(method) && !(continuation ?? approval ?? fallbackFor ?? isBound) && jsonMember(params, 'task') === undefined
  )
}

/** Whether the server lists the tool or prompt. A resource may match a template, so the server itself decides. */
export function isListed({ servers }: Catalog, { server, method, params }: Call): boolean {
  const listed = servers.get(server)
  if (listed === undefined || method === 'resources/read') return listed !== undefined
  return listed[method === 'tools/call' ? 'tools' : 'prompts'].find(String(jsonScalarAt(params, 'name'))) !== undefined
}

export function fallBack({ policyOf, offers, receive, clock }: FallbackOptions): Stage<Receive> {
  async function callInTurn(next: Receive, call: Call, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const first = await next(call, caller, delivery)
    if (!isFailure(first) || callersOwn.has(first.error.code) || hasReason(first.error, 'state-lost')) return first
    const policy = policyOf(call.server)
    const mayRepeat = isRepeatable(toolPolicyOf(policy, delivery.tool))
    let failure: Failure = first
    for (const server of policy.fallback) {
      if (failure.kind === 'unknown' && (!mayRepeat || isCausedByCaller(failure))) break
      const startedAt = clock.monotonic()
      const timeoutMs = call.timeoutMs === null ? null : Math.floor(call.timeoutMs - (startedAt - delivery.startedAt))
      if (caller.cancelled.aborted || (timeoutMs ?? 1) <= 0) break
      const redirected = redirect(call, server, timeoutMs)
      if (!offers(redirected)) continue
      const own: Delivery = { tool: delivery.tool, only: null, startedAt, node: null, attempts: [] }
      const outcome = await receive(redirected, caller, own)
      delivery.attempts.push(
        ...own.attempts.map((attempt) => ({ ...attempt, server, reason: `fallback to ${server}, ${attempt.reason}` })),
      )
      delivery.node = own.node ?? delivery.node
      // A policy may have turned the server's answer into a refusal.
      const isAnswered = own.attempts.some(({ outcome: { kind } }) => kind === 'result' || kind === 'error')
      if (isAnswered) delivery.answeredBy = server
      if (isAnswered || !isFailure(outcome)) return answerAfter(failure, outcome)
      // Once the call may have run, a later refusal must not claim that it did not.
      if (outcome.kind === 'unknown') failure = outcome
    }
    return failure
  }
  return (next) => (call, caller, delivery) =>
    policyOf(call.server).fallback.length > 0 && mayFallBack(call)
      ? callInTurn(next, call, caller, delivery)
      : next(call, caller, delivery)
}

/** If an earlier server may have run the call, an error from the fallback must not report that nothing happened. */
function answerAfter<Given extends Outcome>(failure: Failure, outcome: Given): Given | Replacement {
  if (failure.kind !== 'unknown' || (outcome.kind !== 'result' && outcome.kind !== 'error')) return outcome
  return effectOfCall(outcome) === 'none' ? withEffect(outcome, effectOfCall(failure)) : outcome
}

/**
 * Copies the call for a fallback server. The rate limit and the idempotency key were already applied to the original.
 * Headers that were meant for the first server are removed.
 */
function redirect(call: Call, server: ServerName, timeoutMs: number | null): Call {
  const { forwardedHeaders: _forwarded, paramHeaders: _mirrored, client, ...rest } = call
  return {
    ...rest,
    server,
    timeoutMs,
    fallbackFor: call.server,
    isMediated: true,
    inheritsKey: true,
    // A stateless client would send its input, or its polls of a task, to the first server.
    ...(client && { client: { ...client, capabilities: toJsonText({}) } }),
  }
}
