import { randomBytes } from 'node:crypto'
import { createRequestStateCodec, ProtocolError, Server } from '@modelcontextprotocol/server'
import type { Notification, Request, RequestMethod, ServerContext } from '@modelcontextprotocol/server'
import { continuationMember, continuationOf, inputTimeoutMs } from '../../mcp/calls/stateless.ts'
import { modernError } from '../../mcp/gateway/modern/results.ts'
import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'
import { metaKeys, passesLogLevel } from '../../mcp/protocol/modern.ts'
import type { LogLevel } from '../../model/log-level.ts'
import { normalizedJson } from '../../std/json/json-normalize.ts'
import { toJsonText, type JsonText } from '../../std/json/json-text.ts'
import type { JsonObject } from '../content.ts'
import type { Definition } from './definition.ts'
import { ModernCalls } from './modern-calls.ts'
import type { RpcError } from './rpc-error.ts'
import { capabilities } from './sdk-server.ts'

/**
 * Builds v2 SDK servers for a definition. They share its suspended calls, because each HTTP request gets its own
 * server.
 */
export class ModernServers {
  readonly #definition: Definition
  readonly #calls: ModernCalls
  readonly #key = randomBytes(32)

  /** `stdioData` is the session data of a client on stdio. */
  constructor(definition: Definition, stdioData?: JsonObject) {
    this.#definition = definition
    this.#calls = new ModernCalls(definition, stdioData)
  }

  create(): Server {
    const { instructions } = this.#definition.options
    const server = new Server(this.#definition.serverInfo, {
      capabilities,
      ...(instructions !== undefined && { instructions }),
    })
    for (const method of this.#calls.methods)
      server.setRequestHandler(
        method as RequestMethod,
        (request, context) => this.#answer(request as Request, context) as never,
      )
    return server
  }

  stop(): void {
    this.#calls.stop()
  }

  async #answer({ method, params = {} }: Request, context: ServerContext): Promise<JsonObject> {
    const { mcpReq, http } = context
    const envelope: JsonObject = mcpReq.envelope ?? {}
    // Only the same user's retry of the same request may continue a call.
    const binding = [http?.authInfo?.clientId, method, params['name'], params['uri'], params['arguments'] ?? {}]
    const states = createRequestStateCodec<string>({
      key: this.#key,
      ttlSeconds: inputTimeoutMs / 1000,
      bind: () => normalizedJson(toJsonText(binding)),
    })
    const state = mcpReq.requestState<string>()
    const clientInfo = envelope[metaKeys.clientInfo]
    const call = {
      method,
      params: toJsonText({ ...params, inputResponses: mcpReq.inputResponses }),
      client: {
        capabilities: toJsonText(envelope[metaKeys.clientCapabilities] ?? {}),
        clientInfo: clientInfo === undefined ? undefined : toJsonText(clientInfo),
      },
      continuation: state === undefined ? {} : { suspended: await states.verify(state, context).catch(rejectState) },
      authInfo: http?.authInfo,
    }
    const notify = (message: JsonText): void => {
      const notification = JSON.parse(message) as Notification
      const level = envelope[metaKeys.logLevel] as LogLevel | undefined
      // A client that has gone away must not fail the tool.
      if (notification.method !== 'notifications/message' || passesLogLevel(message, level))
        mcpReq.notify(notification).catch(() => undefined)
    }
    const outcome = await this.#calls.call(call, notify, mcpReq.signal)
    if (outcome.kind === 'error') {
      const { code, message, data } = JSON.parse(modernError(outcome.error)) as RpcError
      throw new ProtocolError(code, message, data)
    }
    if (outcome.kind !== 'result') throw new ProtocolError(rpcCodes.internalError, 'the request was cancelled')
    const { [continuationMember]: continuation, ...result } = JSON.parse(outcome.result) as JsonObject
    const suspended = continuation === undefined ? undefined : continuationOf(outcome.result).suspended
    return suspended === undefined ? result : { ...result, requestState: await states.mint(suspended, context) }
  }
}

function rejectState(): never {
  throw new ProtocolError(
    rpcCodes.invalidParams,
    'requestState is invalid, expired or belongs to another request; call again without it',
  )
}
