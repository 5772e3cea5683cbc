import { setImmediate } from 'node:timers/promises'
import type { RequestHandlerExtra } from '@modelcontextprotocol/sdk/shared/protocol.js'
import { CreateMessageResultWithToolsSchema, ElicitResultSchema, McpError } from '@modelcontextprotocol/sdk/types.js'
import type { Notification, Request } from '@modelcontextprotocol/sdk/types.js'
import { AjvJsonSchemaValidator } from '@modelcontextprotocol/sdk/validation/ajv'
import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'
import type { ClientEnvelope } from '../../mcp/protocol/modern.ts'
import { logLevels, type LogLevel } from '../../model/log-level.ts'
import type { Cluster } from '../cluster/types.ts'
import type { ElicitationRequest, ElicitationResult, JsonObject } from '../content.ts'
import { SessionError, UserError } from '../errors.ts'
import { clientRequestTimeoutMs, type ClientInfo, type RequestOptions, type Session } from '../session.ts'
import type { Entry } from './definition.ts'
import { memoryStateOf } from './own-state.ts'
import type { Context, OwnState } from './types.ts'

/** Builds the context that a tool, resource or prompt receives. */
export function makeContext(extra: Extra, caller: Requester, toolName: string, entry: Entry<unknown>): Context {
  const { dialect } = entry.owner
  const { client, data, isFilteredByHost = false } = caller
  const { signal } = extra
  const clientInfo = caller.clientInfo ?? client?.clientInfo
  // A client that has gone away must not fail the tool.
  const notify = (method: string, params: JsonObject): Promise<void> =>
    extra.sendNotification({ method, params }).catch(() => undefined)
  const logAt = (level: LogLevel) => (message: string, context?: unknown) => {
    const passes = logLevels.indexOf(level) >= logLevels.indexOf(client?.loggingLevel ?? 'info')
    if (passes || isFilteredByHost || dialect.ignoresLogLevel)
      void notify('notifications/message', { level, data: { message, context } })
  }
  const ask = async (kind: keyof typeof clientRequests, params: JsonObject, given?: RequestOptions): Promise<never> => {
    const unsupported = new UserError(`this call needs a client that supports ${kind}`)
    if (!isFilteredByHost && client?.clientCapabilities[kind] === undefined) throw unsupported
    const { method, schema } = clientRequests[kind]
    const options = {
      timeout: clientRequestTimeoutMs,
      ...given,
      signal: given?.signal ? AbortSignal.any([signal, given.signal]) : signal,
    }
    try {
      return (await extra.sendRequest({ method, params }, schema, options)) as never
    } catch (error) {
      throw error instanceof McpError && error.code === rpcCodes.methodNotFound ? unsupported : error
    }
  }
  const givenId = extra._meta?.['requestId']
  return {
    log: { debug: logAt('debug'), info: logAt('info'), warn: logAt('warning'), error: logAt('error') },
    async reportProgress(progress) {
      const progressToken = extra._meta?.progressToken
      if (progressToken === undefined) return
      await notify('notifications/progress', { ...progress, progressToken })
      // The SDK's client drops progress that it reads together with the result.
      await setImmediate()
    },
    streamContent: (content) => notify('notifications/tool/streamContent', { toolName, content: [content].flat() }),
    async elicit(request, options) {
      const result = await ask('elicitation', request, options)
      return dialect.checksElicitedContent ? checkElicited(request, result) : result
    },
    sample: (request, options) => ask('sampling', request, options),
    signal,
    session: data,
    sessionId: dialect.hasFastMcpContext && caller.isLocal ? extra.sessionId : client?.sessionId,
    requestId: typeof givenId === 'string' ? givenId : String(caller.requestId ?? extra.requestId),
    clientInfo,
    client: dialect.hasFastMcpContext ? withVersion(client, clientInfo) : client,
    get cluster() {
      return caller.cluster()
    },
    get state() {
      return caller.state?.(entry.via?.map(({ mount }) => mount) ?? []) ?? memoryStateOf(entry.owner)
    },
  }
}

export type Extra = RequestHandlerExtra<Request, Notification>

export type Requester = {
  readonly client: Session | undefined
  readonly data: JsonObject | undefined
  /** Of a client without a session. */
  readonly clientInfo?: ClientInfo | undefined
  readonly requestId?: string | undefined
  /** The call has no session, and the host applies the capabilities and log level that came with the request. */
  readonly isFilteredByHost?: boolean
  /** The client is on stdio, or on a transport that the program has connected. */
  readonly isLocal?: boolean
  /** It is local, and nothing was meant to authenticate it. */
  readonly isTrusted?: boolean
  /** A node has authenticated the caller. One with an API key or a token has no `data`. */
  readonly isAuthenticated?: boolean
  /** Built on demand, since most calls do not use it. */
  cluster(): Cluster
  /** The replicated state of the server below these mounts. Without it, state is kept in memory. */
  state?(mounts: readonly string[]): OwnState
  /** What a stateless client has said about itself in this request. */
  readonly envelope?: ClientEnvelope | undefined
}

export function checkElicited({ requestedSchema }: ElicitationRequest, result: ElicitationResult): ElicitationResult {
  if (result.action !== 'accept' || result.content === undefined || requestedSchema === undefined) return result
  // A shared validator would cache every schema forever.
  const { valid, errorMessage } = new AjvJsonSchemaValidator().getValidator(requestedSchema)(result.content)
  if (valid) return result
  throw new UserError(`the answer does not match the requested schema: ${errorMessage}`)
}

const clientRequests = {
  sampling: { method: 'sampling/createMessage', schema: CreateMessageResultWithToolsSchema },
  elicitation: { method: 'elicitation/create', schema: ElicitResultSchema },
}

/** fastmcp programs read `client.version` without checking for a session. */
function withVersion(session: Session | undefined, version: ClientInfo | undefined): Session {
  return Object.assign(Object.create(session ?? sessionless) as Session, { version })
}

function needsSession(): Promise<never> {
  return Promise.reject(new SessionError('this call has no session'))
}

const sessionless: Session = {
  // Nothing is emitted, so listeners need not be kept.
  on: () => () => undefined,
  once: () => () => undefined,
  off: () => undefined,
  sessionId: '',
  id: '',
  data: undefined,
  clientInfo: {},
  clientCapabilities: {},
  roots: [],
  loggingLevel: 'info',
  unmounted: [],
  mount: needsSession,
  unmount: needsSession,
  requestSampling: needsSession,
  requestElicitation: needsSession,
  waitForReady: needsSession,
  close: needsSession,
}
