import { randomUUID } from 'node:crypto'
import { safeParse } from '@modelcontextprotocol/sdk/server/zod-compat.js'
import { McpError, type Request } from '@modelcontextprotocol/sdk/types.js'
import type { Call, CallListener, Outcome } from '../../mcp/calls/call.ts'
import { rpcCodes, rpcError } from '../../mcp/protocol/json-rpc.ts'
import { capabilityFor, emptyObject, objectAt } from '../../mcp/protocol/modern.ts'
import { SuspendedCalls } from '../../mcp/upstream/eras/suspended-calls.ts'
import type { CallId, NodeId, ServerName } from '../../model/ids.ts'
import { realClock, type Clock } from '../../std/clock.ts'
import { toJsonText, type JsonText } from '../../std/json/json-text.ts'
import type { JsonObject } from '../content.ts'
import { UserError } from '../errors.ts'
import { clientInfoOf, type ClientInfo } from '../session.ts'
import type { Extra } from './context.ts'
import type { Definition } from './definition.ts'
import { RpcError } from './rpc-error.ts'
import { serveRequests } from './sdk-server.ts'
import { noCluster } from './standalone-session.ts'
import type { Execute } from '../../mcp/calls/stages.ts'

/**
 * Runs a definition's handlers for stateless clients. A handler that asks for input is suspended, as on a node, and
 * runs once.
 */
export class ModernCalls {
  readonly #name: string
  readonly #handlers = new Map<string, Handler>()
  readonly #inputs = new Map<string, (response: InputResponse) => void>()
  readonly #suspended: SuspendedCalls
  readonly #execute: Execute

  constructor(definition: Definition, stdioData?: JsonObject) {
    const failed = (error: Error): void => void definition.events.emit('error', { error })
    const setRequestHandler = (schema: unknown, handler: unknown): void =>
      void this.#handlers.set((schema as RequestSchema).shape.method.value, handler as Handler)
    serveRequests({ setRequestHandler }, definition, {
      log: definition.log,
      failed,
      hidesTools: true,
      callerOf: ({ authInfo, clientInfo, envelope }: ModernExtra) => ({
        envelope,
        clientInfo,
        isTrusted: authInfo === undefined && !definition.options.authenticate,
        client: undefined,
        data: authInfo?.extra ?? stdioData,
        cluster: noCluster,
        isFilteredByHost: true,
      }),
    })
    this.#name = definition.options.name
    this.#suspended = new SuspendedCalls({
      node: this.#name as NodeId,
      respond: (id, response) => this.#inputs.get(id)?.(response),
      unattended: { begin: nothing, end: nothing },
      random: { uuid: randomUUID },
      clock: backgroundClock,
    })
    this.#execute = this.#suspended.suspendForInput((...call) => this.#run(...call))
  }

  get methods(): string[] {
    return [...this.#handlers.keys()]
  }

  call(request: ModernCall, notify: (message: JsonText) => void, signal: AbortSignal): Promise<Outcome> {
    const call = {
      ...request,
      id: randomUUID() as CallId,
      server: this.#name as ServerName,
      timeoutMs: null,
      origin: null,
    }
    return this.#execute(call, { onEvent: notify, hasCaller: true }, signal)
  }

  stop(): void {
    this.#suspended.stop()
  }

  async #run(call: Call & ModernCall, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const controller = new AbortController()
    cancelled.addEventListener('abort', () => controller.abort())
    const params = JSON.parse(call.params) as Request['params']
    const send = (message: object): void => listener.onEvent(toJsonText(message), { hold: nothing, release: nothing })
    let isFinished = false
    const extra: ModernExtra = {
      clientInfo: clientInfoOf(call.client),
      envelope: call.client,
      requestId: call.id,
      signal: controller.signal,
      ...(params?._meta && { _meta: params._meta }),
      ...(call.authInfo && { authInfo: call.authInfo }),
      sendNotification: async (notification) => send(notification),
      sendRequest: async (request, schema) => {
        if (isFinished) throw new Error(`cannot send ${request.method} after the call has returned`)
        if (objectAt(call.client?.capabilities ?? emptyObject, capabilityFor(request.method) ?? '') === undefined)
          throw new McpError(rpcCodes.methodNotFound, 'Method not found')
        const parsed = safeParse(schema, await this.#ask(request, send))
        if (parsed.success) return parsed.data
        throw new UserError(`the client's response to ${request.method} is invalid`)
      },
    }
    try {
      const result = await this.#handlers.get(call.method)?.({ method: call.method, params }, extra)
      return { kind: 'result', result: toJsonText(result ?? {}) }
    } catch (error) {
      if (!(error instanceof RpcError)) throw error
      return { kind: 'error', error: rpcError(error.code, error.message, error.data) }
    } finally {
      isFinished = true
    }
  }

  async #ask(request: Request, send: (message: object) => void): Promise<unknown> {
    const id = randomUUID()
    const response = await new Promise<InputResponse>((resolve) => {
      this.#inputs.set(id, resolve)
      send({ ...request, id })
    }).finally(() => this.#inputs.delete(id))
    if ('result' in response) return JSON.parse(response.result)
    throw new UserError(`the client did not answer ${request.method}`)
  }
}

type ModernCall = Pick<Call, 'method' | 'params' | 'client' | 'continuation'> & {
  readonly authInfo?: Extra['authInfo']
}
type ModernExtra = Extra & { readonly clientInfo?: ClientInfo | undefined; readonly envelope?: Call['client'] }
type Handler = (request: Request, extra: Extra) => object | Promise<object>
type RequestSchema = { readonly shape: { readonly method: { readonly value: string } } }
type InputResponse = { result: JsonText } | { error: JsonText }

const nothing = (): void => undefined

/** A call that waits for input must not keep a stdio server alive after its client has gone. */
const backgroundClock: Clock = {
  ...realClock,
  after(ms, run) {
    const timer = setTimeout(run, ms).unref()
    return { cancel: () => clearTimeout(timer) }
  },
}
