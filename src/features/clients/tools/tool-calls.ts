/**
 * Calls a tool on behalf of an operation, as for `quorate tool call` or a built-in tool. It resolves the tool's public
 * name to a server, and sends the call through the same pipeline as a call from an MCP client.
 */
import type { RequestContext } from '../../../model/identity/principal.ts'
import { asJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, Caller, Calls } from '../../../mcp/calls/call.ts'
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { effectOfBlocked } from '../../../mcp/calls/blocked-secret.ts'
import { findTool, unavailableOwnerHint } from '../../../mcp/routing/name-lookup.ts'
import type { McpCaller } from '../../../operations/operation.ts'
import type { WaitLimits } from './starting-owners.ts'
import { keyMember } from '../idempotency/key.ts'
import { patched } from '../../../mcp/protocol/modern.ts'
import type { Json } from '../../../std/json/large-json.ts'
import { jsonOf } from '../../../mcp/protocol/results.ts'

export class ToolCalls {
  readonly #options: ToolCallsOptions
  readonly #active = new Set<AbortController>()

  constructor(options: ToolCallsOptions) {
    this.#options = options
  }

  async call(request: ToolCall): Promise<ToolAnswer> {
    const { name, arguments: given, timeoutMs, signal, context, mcp, idempotencyKey = mcp?.idempotencyKey } = request
    const { catalog, catchUp, nextCallId, calls } = this.#options
    // The server may have a new tool, or another node may be ahead of this one.
    if (findTool(catalog(context), name) === undefined)
      await ignoreRefusal(catchUp(name, { timeoutMs, signal }, context))
    const tool = findTool(catalog(context), name)
    if (tool === undefined) {
      const hint = unavailableOwnerHint(catalog(), { scope: catalog().all, list: 'tools', name })
      throw new OperatingError('not-found', `unknown tool ${JSON.stringify(name)}${hint}`)
    }
    const members = [
      ...(idempotencyKey === undefined ? [] : [`"${keyMember}":${JSON.stringify(idempotencyKey)}`]),
      ...(mcp?.progressToken === undefined ? [] : [`"progressToken":${mcp.progressToken}`]),
    ]
    const meta = members.length === 0 ? '' : `,"_meta":{${members.join(',')}}`
    const params = asJsonText(`{"name":${JSON.stringify(tool.own)},"arguments":${given}${meta}}`)
    const inheritsKey = idempotencyKey !== undefined && idempotencyKey === mcp?.idempotencyKey && !mcp.delegatesKey
    const call: Call = {
      id: nextCallId(),
      server: tool.server,
      method: 'tools/call',
      ...mcp?.stateless?.call,
      params: mcp?.stateless ? patched(params, mcp.stateless.params) : params,
      timeoutMs,
      // The client resumes the built-in tool's call, not this one.
      origin: mcp?.origin ? { ...mcp.origin, isKept: false, isContinued: false } : null,
      context,
      ...(inheritsKey && { inheritsKey }),
    }
    const abandonment = new AbortController()
    this.#active.add(abandonment)
    const cancelled = AbortSignal.any([signal, abandonment.signal])
    const caller: Caller = {
      onEvent: ({ message }, flow) => mcp?.deliver(message, flow),
      cancelled,
      left: null,
      onRoute: request.onRoute,
      ...(mcp && { isAttached: () => mcp.isAttached() }),
    }
    const outcome = await calls.call(call, caller).finally(() => this.#active.delete(abandonment))
    switch (outcome.kind) {
      case 'result':
        if (outcome.effect !== undefined) mcp?.keepEffect?.(outcome.effect)
        return { kind: 'result', result: jsonOf(outcome) }
      case 'error': {
        const effect = effectOfBlocked(outcome.error)
        if (effect !== null) mcp?.keepEffect?.(effect)
        return { kind: 'error', error: outcome.error }
      }
      case 'not-sent':
      case 'rejected':
      case 'unknown':
        // A built-in tool (`mcp` is set) gets a refusal as an exception. As an answer, it would be stored for the
        // idempotency key.
        if (outcome.error.said !== undefined && mcp === undefined) return { kind: 'error', error: outcome.error.said }
        throw outcome.error
      case 'left':
      case 'cancelled':
        if (abandonment.signal.aborted)
          throw new OperatingError(
            'outcome-unknown',
            `the node was drained during the call of ${name}; the call may have run`,
          )
        throw new OperatingError('cancelled', `the client cancelled the call of ${name}`)
    }
  }

  /** Ends all calls with an unknown outcome. */
  abandon(): void {
    for (const abandonment of this.#active) abandonment.abort()
  }
}

export type ToolCallsOptions = {
  readonly calls: Calls
  /** With a context, it also has that caller's listings of personal servers. */
  readonly catalog: (context?: RequestContext) => Catalog
  /** Brings the catalog up to date for a tool that it lacks. Rejects if that takes too long. */
  readonly catchUp: (name: string, limits: WaitLimits, context: RequestContext) => Promise<void>
  readonly nextCallId: () => Call['id']
}

export type ToolCall = {
  /** The public name. */
  readonly name: string
  readonly arguments: JsonText
  /** Null selects the server's timeout. */
  readonly timeoutMs: number | null
  readonly signal: AbortSignal
  readonly idempotencyKey?: string | undefined
  readonly context: RequestContext
  /** Makes the call in this client's session, which receives its progress and server-initiated requests. */
  readonly mcp?: McpCaller | undefined
  readonly onRoute?: Caller['onRoute']
}

/** The server's response, unchanged: a result (possibly with `isError`) or a JSON-RPC error object. */
export type ToolAnswer =
  | { readonly kind: 'result'; readonly result: Json }
  | { readonly kind: 'error'; readonly error: JsonText }
