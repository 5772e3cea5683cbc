/** The in-process MCP server whose tools are the workflows with `expose`. */
import { toText } from '../../../expressions/value.ts'
import type { Call } from '../../../mcp/calls/call.ts'
import { rpcCodes } from '../../../mcp/protocol/json-rpc.ts'
import { emptyObject, objectAt, supportsTasks, taskMethods, tasksExtension } from '../../../mcp/protocol/modern.ts'
import type { InProcessClient, InProcessServer } from '../../../mcp/upstream/connection/in-process-link.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { anonymousContext, isGuardCall } from '../../../model/identity/principal.ts'
import { isObject } from '../../../std/is-object.ts'
import { exactNumberLimit, JsonLimitError } from '../../../std/json/json-budget.ts'
import { pause } from '../../../std/pause.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { operationContext } from '../../../operations/registry.ts'
import { parseExact, stringifyExact } from '../../../std/json/exact-json.ts'
import type { WorkflowServices } from './index.ts'
import { McpTasks, type Approver } from './mcp-tasks.ts'
import { workflowOfResultName } from '../../../model/server/result-tool.ts'
import type { Workflow } from '../state/records.ts'
import { workflowWithResultTool } from '../state/result-tools.ts'
import { findOwnRun, resultToolListing, unfinishedResult, waitBriefly } from './detached-calls.ts'

/** The node's own MCP client is the only sender. */
type Message = {
  readonly id?: number
  readonly method?: string
  readonly params?: {
    readonly name?: string
    readonly arguments?: unknown
    readonly protocolVersion?: string
    readonly taskId?: string
    readonly inputResponses?: unknown
    readonly requestId?: number
    readonly _meta?: { readonly progressToken?: unknown }
  }
}

type ExposedPorts = Approver & {
  /** Whether the call is allowed as the start of this workflow, and not only as a result tool that had its name. */
  readonly mayStart: (workflow: string, call: Call) => boolean
}

const cancelTriesMax = 30

export class ExposedServer {
  readonly #services: WorkflowServices
  readonly #serverInfo: object
  readonly #tasks: McpTasks
  readonly #ports: ExposedPorts
  readonly #clients = new Set<InProcessClient>()

  constructor(services: WorkflowServices, serverInfo: { name: string; version: string }, ports: ExposedPorts) {
    this.#ports = ports
    this.#tasks = new McpTasks(services, ports, (run) => this.#resultOf(run))
    this.#services = services
    this.#serverInfo = serverInfo
  }

  toolsChanged(): void {
    for (const client of this.#clients) send(client, { method: 'notifications/tools/list_changed' })
  }

  readonly accept: InProcessServer = (client) => {
    const calls = new Map<number | undefined, AbortController>()
    this.#clients.add(client)
    return {
      receive: (text, call) => {
        const message = parseMessage(client, text)
        if (message === null) return
        const { id, method, params } = message
        if (method === 'notifications/cancelled') calls.get(params?.requestId)?.abort()
        if (id === undefined || method === undefined) return
        if (taskMethods.has(method) && call?.client !== undefined)
          return void this.#task(message, call).then(
            (result) => send(client, { id, result }),
            (error: unknown) => send(client, { id, error: rpcErrorOf(error) }),
          )
        if (method !== 'tools/call') return send(client, { id, ...this.#answer(message) })
        const cancelled = new AbortController()
        calls.set(id, cancelled)
        void this.#call(client, message, call, cancelled.signal).then((result) => {
          calls.delete(id)
          if (!cancelled.signal.aborted) send(client, { id, result })
        })
      },
      close: () => void this.#clients.delete(client),
    }
  }

  #answer({ method, params }: Message): object {
    if (method === 'ping') return { result: {} }
    if (method === 'tools/list') return { result: { tools: this.#tools() } }
    if (method !== 'initialize') return { error: { code: -32_601, message: 'Method not found' } }
    const capabilities = { tools: { listChanged: true }, extensions: { [tasksExtension]: {} } }
    return { result: { protocolVersion: params?.protocolVersion, capabilities, serverInfo: this.#serverInfo } }
  }

  #task({ method, params }: Message, { context: request = anonymousContext, client }: Call): Promise<object> {
    const id = params?.taskId ?? ''
    const context = operationContext({ request, via: 'mcp' })
    if (method === 'tasks/cancel') return this.#tasks.cancel(id, context)
    if (method === 'tasks/update') return this.#tasks.update(id, context, params?.inputResponses)
    return this.#tasks.get(id, context, objectAt(client?.capabilities ?? emptyObject, 'elicitation') !== undefined)
  }

  #tools(): object[] {
    const { tables, definitions } = this.#services.runtime
    const exposed = tables.workflows.values().filter(({ expose }) => expose)
    return exposed.flatMap(({ name, description, digest, waitMs }) => [
      {
        name,
        description: description || `Runs the workflow ${name}.`,
        inputSchema: { ...definitions.compiled({ digest }).definition.inputs, type: 'object' },
      },
      ...(waitMs === undefined ? [] : [resultToolListing(name)]),
    ])
  }

  #call(
    client: InProcessClient,
    { id, params }: Message,
    call: Call | undefined,
    signal: AbortSignal,
  ): Promise<object> {
    const progressToken = params?._meta?.progressToken
    const progress: OperationContext['progress'] = (update) => {
      if (progressToken !== undefined)
        send(client, { method: 'notifications/progress', params: { progressToken, ...update } }, id)
    }
    // A caller may be confined to a group. If that group serves the workflow, the run may call all that its steps name.
    const { confinedTo: _, ...request } = call?.context ?? anonymousContext
    const context = operationContext({ request, via: 'mcp', signal, progress })
    return this.#run(params?.name ?? '', params?.arguments ?? {}, context, call).catch((error: unknown) => ({
      isError: true,
      content: [{ type: 'text', text: describeError(error) }],
    }))
  }

  async #run(name: string, inputs: unknown, context: OperationContext, call: Call | undefined): Promise<object> {
    const { runs, runtime } = this.#services
    const { tables, options } = runtime
    const calledAt = options.clock.monotonic()
    const find = (): Workflow | undefined =>
      tables.workflows.get(name)?.expose ? tables.workflows.get(name) : workflowWithResultTool(tables, name)
    if (find() === undefined) await options.state.barrier()
    const workflow = find()
    if (workflow === undefined)
      throw new OperatingError('not-found', `no exposed workflow is named ${JSON.stringify(name)}`)
    const answerInTime = async (run: string): Promise<object> => {
      await waitBriefly(this.#services, run, calledAt + (workflow.waitMs ?? 0) - options.clock.monotonic(), context)
      return tables.unfinished.has(run) ? unfinishedResult(this.#services, run) : this.#resultOf(run)
    }
    if (workflow.name !== name) return answerInTime(await findOwnRun(this.#services, workflow.name, inputs, context))

    if (workflowOfResultName(name) !== undefined && call !== undefined && !this.#ports.mayStart(name, call))
      throw new OperatingError('conflict', `the tool ${name} has just changed; list the tools again`)
    const id = await runs.start(name, inputs, context)
    // A client that has cancelled would never learn the task's id.
    if (supportsTasks(call?.client?.capabilities ?? emptyObject) && !context.signal.aborted)
      return this.#tasks.created(id)
    // A policy's check, or a step that calls through a built-in tool, would take the status for the outputs.
    const needsOutputs = context.request.workflow !== undefined || isGuardCall(context.request)
    if (workflow.waitMs !== undefined && !needsOutputs) return answerInTime(id)
    await runs
      .settled(id, context, { throughApprovals: true })
      .finally(() => void this.#cancelIfAsked(id, context.signal))
    return this.#resultOf(id)
  }

  async #resultOf(id: string): Promise<object> {
    const { runs, runtime } = this.#services
    const { status, phase, error, outputs = 'null' } = runs.find(id).run.progress
    const _meta = { 'quorate/runId': id }
    if (status !== 'succeeded') {
      const reason = phase === 'done' ? error?.message : 'it waits for an operator; do not start it again'
      const text = [`run ${id} has the status ${status}`, error?.step && `step ${error.step}`, reason]
        .filter(Boolean)
        .join(': ')
      return { isError: true, content: [{ type: 'text', text }], _meta }
    }
    const stored: unknown = parseExact(await runtime.blobs.text(id, outputs))
    const mask = await runtime.masks.of(runs.find(id).spec)
    const value = mask === null ? stored : mask.value(stored)
    return {
      content: [{ type: 'text', text: toText(value) }],
      structuredContent: isObject(value) ? value : undefined,
      _meta,
    }
  }

  /**
   * Cancels the run if the client has cancelled its call. A drain aborts calls too, but then the run continues
   * elsewhere.
   */
  async #cancelIfAsked(run: string, signal: AbortSignal): Promise<void> {
    const { state, self, isDraining, clock, log } = this.#services.runtime.options
    for (let tries = 1; signal.aborted && !isDraining(self.node); tries++) {
      try {
        await state.propose('request', { run, request: { kind: 'cancel', isOfCall: true } })
        return
      } catch (error) {
        if (tries === cancelTriesMax || (error as OperatingError).code === 'stopped')
          return log.warn('run-not-cancelled', { run, error })
        await pause(500, { clock })
      }
    }
  }
}

/** Null if the message is over the budget. A request then gets an error. */
function parseMessage(client: InProcessClient, text: string): Message | null {
  try {
    return parseExact(text, exactNumberLimit()) as Message
  } catch (error) {
    if (!(error instanceof JsonLimitError)) throw error
    const { id } = JSON.parse(text) as Message
    const message = `the request ${error.message}`
    if (id !== undefined) send(client, { id, error: { code: rpcCodes.invalidParams, message } })
    return null
  }
}

function rpcErrorOf(error: unknown): object {
  if (!(error instanceof OperatingError)) return { code: rpcCodes.internalError, message: describeError(error) }
  const { code, message, retry } = error
  const isInvalid = code === 'not-found' || code === 'bad-request'
  return { code: isInvalid ? rpcCodes.invalidParams : rpcCodes.rejected, message, data: { code, retry } }
}

function send(client: InProcessClient, message: object, relatedRequestId?: number): void {
  client.send(stringifyExact({ jsonrpc: '2.0', ...message }), relatedRequestId)
}
