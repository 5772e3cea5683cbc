import type { RequestHandlerExtra } from '@modelcontextprotocol/sdk/shared/protocol.js'
import { CreateMessageResultWithToolsSchema, ElicitResultSchema, McpError } from '@modelcontextprotocol/sdk/types.js'
import type { Notification, Request } from '@modelcontextprotocol/sdk/types.js'
import { logLevels, type LogLevel } from '../../model/log-level.ts'
import type { Cluster } from '../cluster/types.ts'
import type { JsonObject } from '../content.ts'
import { UserError } from '../errors.ts'
import { clientRequestTimeoutMs, type Session } from '../session.ts'
import type { Context } from './types.ts'
import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'

/** Builds the context that a tool, resource or prompt receives. */
export function makeContext(extra: Extra, caller: Caller, toolName: string): Context {
  const { client, data, isFilteredByHost = false } = caller
  const { signal } = extra
  // A client that has gone away must not fail the tool.
  const notify = (method: string, params: JsonObject): Promise<void> =>
    extra.sendNotification({ method, params }).catch(() => undefined)
  const logAt = (level: LogLevel) => (message: string, context?: unknown) => {
    if (isFilteredByHost || logLevels.indexOf(level) >= logLevels.indexOf(client?.loggingLevel ?? 'info'))
      void notify('notifications/message', { level, data: { message, context } })
  }
  const ask = async (capability: keyof typeof clientRequests, params: JsonObject): Promise<never> => {
    const unsupported = new UserError(`this call needs a client that supports ${capability}`)
    if (!isFilteredByHost && client?.clientCapabilities[capability] === undefined) throw unsupported
    const { method, schema } = clientRequests[capability]
    try {
      return (await extra.sendRequest({ method, params }, schema, { signal, timeout: clientRequestTimeoutMs })) as never
    } catch (error) {
      throw error instanceof McpError && error.code === rpcCodes.methodNotFound ? unsupported : error
    }
  }
  return {
    log: { debug: logAt('debug'), info: logAt('info'), warn: logAt('warning'), error: logAt('error') },
    async reportProgress(progress) {
      const progressToken = extra._meta?.progressToken
      if (progressToken !== undefined) await notify('notifications/progress', { ...progress, progressToken })
    },
    streamContent: (content) => notify('notifications/tool/streamContent', { toolName, content: [content].flat() }),
    elicit: (request) => ask('elicitation', request),
    sample: (request) => ask('sampling', request),
    signal,
    session: data,
    sessionId: client?.sessionId,
    client,
    get cluster() {
      return caller.cluster()
    },
  }
}

export type Extra = RequestHandlerExtra<Request, Notification>

export type Caller = {
  readonly client: Session | undefined
  readonly data: JsonObject | undefined
  /** The call has no session, and the host applies the capabilities and log level that came with the request. */
  readonly isFilteredByHost?: boolean
  /** Built on demand, since most calls do not use it. */
  cluster(): Cluster
}

const clientRequests = {
  sampling: { method: 'sampling/createMessage', schema: CreateMessageResultWithToolsSchema },
  elicitation: { method: 'elicitation/create', schema: ElicitResultSchema },
}
