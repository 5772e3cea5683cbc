/**
 * Sends a held call once it is approved: in the session of its caller if that still waits, and otherwise unattended.
 */
import type { Call, Caller, Outcome } from '../../../mcp/calls/call.ts'
import type { Dispatch } from '../../../mcp/calls/dispatch.ts'
import { emptyObject, objectText, objectAt, patched, textAt, withMeta } from '../../../mcp/protocol/modern.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Approval } from './core/approval.ts'
import { openCall, type StoredCall } from './stored-call.ts'

/** Sends a request about the task that a call has created. */
export type TaskRequest = (
  request: Pick<Call, 'method' | 'params' | 'timeoutMs' | 'continuation'>,
  signal: AbortSignal,
) => Promise<Outcome>

export type SenderOptions = {
  readonly calls: Pick<Dispatch, 'call' | 'callOn'>
  readonly sealer: Pick<Sealer, 'open'>
  readonly hasSession: (session: SessionId) => boolean
  /** The principal with the roles that it has now. */
  readonly refresh: (principal: Principal) => Principal
  readonly timeoutOf: (server: ServerName) => number
  /** If the outcome announces a task, waits for that task's outcome. */
  readonly finishTask: (outcome: Outcome, request: TaskRequest) => Promise<Outcome>
  readonly nextCallId: () => CallId
  readonly stopped: AbortSignal
}

/** A caller that waits for the approved call. */
export type Attached = {
  readonly call: Call
  readonly onEvent: Caller['onEvent']
  readonly cancelled: AbortSignal
  readonly only: NodeId | null
}

/**
 * Sends an approved call through the whole pipeline, so that roles and policies evaluate it again and the audit log has
 * it.
 */
export class Sender {
  readonly #options: SenderOptions

  constructor(options: SenderOptions) {
    this.#options = options
  }

  /**
   * In the caller's session, so that it gets the server's progress and requests. The call outlives a client that
   * leaves.
   */
  sendFor(approval: Approval, { call, onEvent, cancelled, only }: Attached): Promise<Outcome> {
    const { calls, stopped } = this.#options
    // The key of a step stands for its arguments, except for `step.dir` and `step.url`, which differ between attempts.
    if (approval.step !== null) {
      const sent = { ...this.#approved(approval, call), timeoutMs: call.timeoutMs }
      const caller = { onEvent, cancelled, left: null }
      return only === null ? calls.call(sent, caller) : calls.callOn(only, sent, caller)
    }
    // A retry may carry other `_meta`, and a guard may redact it differently, but what was approved is what runs.
    const { params: approved, forwardedHeaders } = this.#stored(approval)
    const ofRetry = (names: string[], ...path: string[]): Record<string, JsonText | undefined> =>
      Object.fromEntries(names.map((name) => [name, textAt(call.params, ...path, name)]))
    const continued = patched(approved, ofRetry(['inputResponses', 'requestState', 'task']))
    const params = withMeta(continued, ofRetry(['progressToken', 'traceparent', 'tracestate'], '_meta'))
    const sent = this.#approved(approval, { ...call, params, forwardedHeaders })
    return calls.call(sent, { onEvent, cancelled: stopped, left: null })
  }

  /** Nobody could give input, so a stateless client's capabilities for that are not declared. */
  async sendUnattended(approval: Approval): Promise<Outcome> {
    const { calls, hasSession, finishTask, nextCallId, stopped } = this.#options
    const { client, origin, params, ...stored } = this.#stored(approval)
    const capabilities = objectText([['extensions', objectAt(client?.capabilities ?? emptyObject, 'extensions')]])
    const call = this.#approved(approval, {
      ...stored,
      isUnattended: true,
      params: withMeta(params, { progressToken: undefined }),
      origin: origin !== null && hasSession(origin.session) ? origin : null,
      ...(client && { client: { ...client, capabilities } }),
    })
    let node: NodeId | undefined
    const caller: Caller = { onEvent: () => undefined, cancelled: stopped, left: null }
    const outcome = await calls.call(call, { ...caller, routed: (chosen) => (node = chosen) })
    return finishTask(outcome, (request, cancelled) => {
      const continuation = { ...request.continuation, node }
      return calls.call({ ...call, ...request, id: nextCallId(), continuation }, { ...caller, cancelled })
    })
  }

  #stored(approval: Approval): StoredCall {
    const call = openCall(this.#options.sealer, approval)
    if (call === null) throw new Error(`approval ${approval.id} has no readable call`)
    return call
  }

  #approved({ id }: Approval, stored: StoredCall): Call {
    const { inputSchema: _, ...call } = stored
    const { nextCallId, timeoutOf, refresh } = this.#options
    const { server, origin, timeoutMs, context } = call
    return {
      ...call,
      ...(context?.principal && { context: { ...context, principal: refresh(context.principal) } }),
      id: nextCallId(),
      // A caller that chose a short timeout to stop waiting must not have the call cut short by it.
      timeoutMs: timeoutMs !== null && timeoutMs > timeoutOf(server) ? timeoutMs : null,
      // Under its own request id, the client's cancellation does not reach the call.
      origin: origin && { ...origin, requestId: toJsonText(`approval:${id}`), isKept: false },
      // The executing node derives them from the approved arguments.
      paramHeaders: undefined,
      approval: id,
      isUnresumable: true,
      // The caller's rate limit was charged when the call was held.
      isMediated: true,
    }
  }
}
