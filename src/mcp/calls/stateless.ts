import type { NodeId, ServerName } from '../../model/ids.ts'
import { jsonScalarAt, toJsonText, withJsonMember, type JsonText } from '../../std/json/json-text.ts'
import { objectAt, patched, emptyObject, resultTypeOf } from '../protocol/modern.ts'
import type { Outcome } from './call.ts'
import { resultOutline } from '../protocol/results.ts'

/** What the gateway and the executing node exchange about calls of stateless (MCP 2026-07-28) clients. */

/**
 * Some results are unfinished: they ask for input or announce a task. This says where the client's follow-up requests
 * must go. The gateway seals it into `requestState` or `taskId`.
 */
export type Continuation = {
  readonly node?: NodeId | undefined
  readonly endpoint?: number | undefined
  /** Names a legacy server's call that waits for input on that node. */
  readonly suspended?: string | undefined
  /** How many results have asked for a retry before. */
  readonly round?: number | undefined
}

/** A `subscriptions/listen` stream, to which a subscription's updates are pushed. */
export type StreamAddress = { readonly node: NodeId; readonly id: string }

/**
 * A user's own process has changed some of its lists. `user` is a key of `callerKeys.process`, or `anonymousKey`.
 * `lists` names them by their capabilities, such as `tools`.
 */
export type OwnListChange = { readonly server: ServerName; readonly user: string; readonly lists: readonly string[] }

/** A subscription lapses unless its stream renews it, so a dead node leaves nothing behind. */
export const subscriptionLeaseMs = 180_000

/** How long a client has to answer an `input_required` result. */
export const inputTimeoutMs = 600_000

/** The continuation travels inside the result, so that it survives the idempotency cache. */
export const continuationMember = 'quorate/continuation'

export function withContinuationPart(outcome: Outcome, part: keyof Continuation, value: string | number): Outcome {
  if (outcome.kind !== 'result' || resultTypeOf(resultOutline(outcome)) === 'complete') return outcome
  const parts = patched(objectAt(outcome.result, continuationMember) ?? emptyObject, { [part]: toJsonText(value) })
  return { kind: 'result', result: withJsonMember(outcome.result, continuationMember, parts) }
}

/** A workflow step has no session to keep its requests about a legacy task on the endpoint that created it. */
export function withTaskEndpoint(outcome: Outcome, endpoint: number): Outcome {
  if (outcome.kind !== 'result' || objectAt(resultOutline(outcome), 'task') === undefined) return outcome
  return { kind: 'result', result: withJsonMember(outcome.result, continuationMember, toJsonText({ endpoint })) }
}

export function continuationOf(result: JsonText): Continuation {
  const [node, endpoint, suspended] = ['node', 'endpoint', 'suspended'].map((part) =>
    jsonScalarAt(result, continuationMember, part),
  )
  return {
    node: typeof node === 'string' ? (node as NodeId) : undefined,
    endpoint: typeof endpoint === 'number' ? endpoint : undefined,
    suspended: typeof suspended === 'string' ? suspended : undefined,
  }
}
