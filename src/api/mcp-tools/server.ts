import type { Call, CallListener, Flow, Outcome, Upstreams } from '../../mcp/calls/call.ts'
import { notificationText, rpcCodes, rpcError } from '../../mcp/protocol/json-rpc.ts'
import type { Catalog } from '../../mcp/routing/catalog.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { Clock } from '../../std/clock.ts'
import { jsonAt, jsonScalarAt, sliceJson, toJsonText, withJsonMember, type JsonText } from '../../std/json/json-text.ts'
import type { Log } from '../../std/log/log.ts'
import { within } from '../../std/within.ts'
import type { McpCaller, Operation, OperationContext, View } from '../../operations/operation.ts'
import { operationContext, type OperationRegistry } from '../../operations/registry.ts'
import { quoted } from '../../operations/validation.ts'
import { keyMember } from '../../features/clients/idempotency/key.ts'
import { toolCall } from '../../features/clients/tools/operations.ts'
import { workflowRun } from '../../features/workflows/api/operations.ts'
import { runExecute } from '../../features/workflows/service/planning/operations.ts'
import type { ClientRequests } from '../../features/clients/sessions/client-requests.ts'
import {
  operationInput,
  statelessCaller,
  toolDefinition,
  toolFailure,
  toolResult,
  toolsOfTier,
  type BuiltinTier,
} from './tools.ts'
import { traceIdOf } from '../../model/trace.ts'
import { resultOutcome } from '../../mcp/protocol/results.ts'
import { withEffect } from '../../mcp/calls/effect.ts'
import type { CallEffect } from '../../model/call-effect.ts'

/**
 * The server `quorate`, whose tools are operations. It is neither replicated nor reachable from peers: each node lists
 * and runs only what its own `mcp.builtinTools` allows.
 */
export class BuiltinServer implements Upstreams {
  readonly #options: BuiltinOptions
  readonly #tools: ReadonlyMap<string, Operation>

  constructor(tier: BuiltinTier, options: BuiltinOptions, { planningTools = false } = {}) {
    this.#options = options
    this.#tools = toolsOfTier(options.operations.list(), tier, planningTools)
  }

  /**
   * Whether the call may wait here for a stateless client's input. `call_tool` leaves that to the server that it calls.
   */
  maySuspend({ client, params }: Call): boolean {
    const operation = this.#tools.get(String(jsonScalarAt(params, 'name')))
    return client !== undefined && operation !== undefined && operation.name !== toolCall.name
  }

  /** The record from which this node's catalog lists the server. */
  replica(): Replica {
    const { node, generation, version } = this.#options
    const none = toJsonText([])
    const offer = {
      initialize: toJsonText({
        protocolVersion: '2025-11-25',
        capabilities: { tools: {} },
        serverInfo: { name: builtinServerName, version },
        instructions: 'Tools of the Quorate cluster itself. Use search_tools to find the tools of its servers.',
      }),
      tools: toJsonText(Array.from(this.#tools, ([name, operation]) => toolDefinition(name, operation))),
      resources: none,
      resourceTemplates: none,
      prompts: none,
    }
    return {
      node,
      generation,
      server: builtinServerName,
      transport: 'stdio',
      status: 'ready',
      reason: '',
      // Built-in tools never hide a tool of the same name.
      priority: Number.MIN_SAFE_INTEGER,
      offer,
      isolation: 'shared',
      whenUnavailable: 'keep',
      groups: [],
    }
  }

  async call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    if (call.method !== 'tools/call')
      return { kind: 'error', error: rpcError(rpcCodes.methodNotFound, 'Method not found') }
    const name = String(jsonScalarAt(call.params, 'name'))
    const operation = this.#tools.get(name)
    if (operation === undefined)
      return { kind: 'error', error: rpcError(rpcCodes.invalidParams, `Unknown tool: ${quoted(name)}`) }
    if (cancelled.aborted) return { kind: 'cancelled' }

    const ended = new AbortController()
    const ms = call.timeoutMs ?? timeoutDefaultMs
    const work = this.#invoke(operation, call, this.#contextOf(operation, call, listener, ended.signal))
    const outcome = await within(work, { clock: this.#options.clock, ms, cancelled })
    if (outcome !== 'late') return outcome
    ended.abort(cancelled.aborted ? cancelled.reason : undefined)
    if (cancelled.aborted) return { kind: 'cancelled' }
    return { kind: 'unknown', error: new OperatingError('outcome-unknown', `${name} did not finish within ${ms} ms`) }
  }

  async #invoke(operation: Operation, call: Call, context: OperationContext): Promise<Outcome> {
    const { operations, log } = this.#options
    try {
      const input = operationInput(operation, call.params)
      const isRelay = operation.name === toolCall.name
      if (isRelay) this.#refuseRecursion(input['name'])
      const request = this.#options.confine?.(context.request) ?? context.request
      let effect: CallEffect | undefined
      const mcp = context.mcp && { mcp: { ...context.mcp, keepEffect: (kept: CallEffect) => void (effect = kept) } }
      const output = await operations.invoke(operation, input, { ...context, request, ...mcp })
      if (!isRelay) return { kind: 'result', result: toolResult(output) }
      const { result } = output as View<typeof toolCall.output>
      const relayed = resultOutcome(result.large ?? result.text)
      return effect === undefined ? relayed : withEffect(relayed, effect)
    } catch (error) {
      if (context.signal.aborted) return { kind: 'cancelled' }
      if (error instanceof OperatingError && error.code !== 'internal') return toolFailure(error)
      log.error('builtin-tool-failed', {
        operation: operation.name,
        traceId: traceIdOf(call.context) ?? call.id,
        error,
      })
      return { kind: 'unknown', error: new OperatingError('internal', 'internal error') }
    }
  }

  #refuseRecursion(name: unknown): void {
    const target = typeof name === 'string' ? this.#options.catalog().all.tools.find(name) : undefined
    if (target?.server === builtinServerName && target.own === toolCall.tool?.name)
      throw new OperatingError('bad-request', 'call_tool cannot call itself; name the tool that you want to call')
  }

  #contextOf(operation: Operation, call: Call, listener: CallListener, signal: AbortSignal): OperationContext {
    const { origin } = call
    const range = jsonAt(call.params, ['_meta', 'progressToken'])
    const progressToken = range && sliceJson(call.params, range)
    const deliver = (message: JsonText, flow = unpaced): void => {
      if (!signal.aborted) listener.onEvent(message, flow)
    }
    const key = jsonScalarAt(call.params, '_meta', keyMember)
    const mcp: McpCaller = {
      origin,
      progressToken,
      idempotencyKey: typeof key === 'string' ? key : undefined,
      delegatesKey: call.delegatesKey,
      stateless: statelessCaller(call),
      isAttached: () => listener.hasCaller,
      deliver,
      capabilities: this.#options.capabilitiesOf(call),
      request: (method, params, cancelled) =>
        this.#options.requests.request(origin?.session ?? null, { deliver, method, params, signal: cancelled }),
    }
    const progress: OperationContext['progress'] = (update) => {
      if (progressToken === undefined) return
      const params = withJsonMember(toJsonText(update), 'progressToken', progressToken)
      deliver(notificationText('notifications/progress', params))
    }
    // The caller chooses what an operation acts on. So the operation must not get the rights of a group that lists it
    // as a tool.
    const { group: _, ...request }: RequestContext = call.context ?? { principal: null }
    // The dispatcher does not deduplicate the calls of workflow steps, so a step that starts a run passes its
    // idempotency key on. Other writes get no key, because a stored conflict would be replayed to every retry.
    const isRunOfStep = request.workflow !== undefined && [workflowRun.name, runExecute.name].includes(operation.name)
    const idempotencyKey = isRunOfStep ? (mcp.idempotencyKey ?? null) : null
    return { ...operationContext({ request, via: 'mcp', signal, progress, idempotencyKey }), mcp }
  }
}

export type BuiltinOptions = {
  readonly node: NodeId
  readonly generation: number
  readonly version: string
  readonly operations: OperationRegistry
  readonly catalog: () => Catalog
  readonly requests: ClientRequests
  /** Adds the bounds of the caller's token. */
  readonly confine?: (request: RequestContext) => RequestContext
  readonly capabilitiesOf: (call: Call) => McpCaller['capabilities']
  readonly clock: Clock
  readonly log: Log
}

/** Operations have shorter limits of their own, except where they wait for a tool or a run. */
const timeoutDefaultMs = 86_400_000
const unpaced: Flow = { hold: () => undefined, release: () => undefined }
