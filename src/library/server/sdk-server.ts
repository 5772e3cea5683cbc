import { randomBytes } from 'node:crypto'
import { Server } from '@modelcontextprotocol/sdk/server/index.js'
import * as mcp from '@modelcontextprotocol/sdk/types.js'
import { AjvJsonSchemaValidator } from '@modelcontextprotocol/sdk/validation/ajv'
import type { Log } from '../../std/log/log.ts'
import type { JsonObject } from '../content.ts'
import { toError } from '../emitter.ts'
import { ResourceError, UserError } from '../errors.ts'
import type { Awaitable, Session } from '../session.ts'
import { checkArguments, complete } from './arguments.ts'
import { makeContext, type Caller, type Extra } from './context.ts'
import type { Definition, Entry, Watcher } from './definition.ts'
import { readResource } from './resources.ts'
import { Rejection, RpcError } from './rpc-error.ts'
import { errorResult, mayUse, runTool } from './tools.ts'
import type { Context, ServerOptions } from './types.ts'
import { parseTraceparent } from '../../model/trace.ts'

/** Builds the SDK server for one connection to a definition. */
export function sdkServerFor(definition: Definition, host: Host): Server & { readonly watcher: Watcher } {
  const { instructions } = definition.options
  const server = new Server(definition.serverInfo, {
    capabilities,
    debouncedNotificationMethods,
    jsonSchemaValidator,
    ...(instructions !== undefined && { instructions }),
  })
  serveRequests(server, definition, host)
  const watcher = watcherFor(server)
  definition.watchers.add(watcher)
  return Object.assign(server, {
    watcher,
    onclose() {
      definition.watchers.delete(watcher)
      host.closed?.()
    },
  })
}

/** Registers the handlers that all protocol revisions share. */
export function serveRequests(server: Registrar, definition: Definition, host: Host): void {
  serveLists(server, definition, host)
  serveCalls(server, definition, host)
}

type Registrar = Pick<Server, 'setRequestHandler'>

/** What differs between a node and a standalone server. */
export type Host = {
  readonly log: Log
  callerOf(extra: Extra): Awaitable<Caller>
  /** Receives each error that was masked. */
  failed(error: Error, session: Session | undefined): void
  /** Whether lists omit the tools that `canAccess` refuses. A node shares one list among all callers. */
  readonly hidesTools: boolean
  closed?(): void
}

/** All are declared from the start, because entries can be added later. */
export const capabilities = {
  tools: { listChanged: true },
  resources: { listChanged: true, subscribe: true },
  prompts: { listChanged: true },
  completions: {},
  logging: {},
}
const debouncedNotificationMethods = ['tools', 'resources', 'prompts'].map(
  (list) => `notifications/${list}/list_changed`,
)
const subscriptionsMax = 100_000
const resourceNotFound = -32_002
/** By default, the SDK builds a validator for each connection, which costs more than a call. */
const jsonSchemaValidator: Pick<AjvJsonSchemaValidator, 'getValidator'> = {
  getValidator: (schema) => new AjvJsonSchemaValidator().getValidator(schema),
}

function serveLists(server: Registrar, definition: Definition, host: Host): void {
  const listed = (entries: ReadonlyMap<string, Entry<unknown>>): JsonObject[] =>
    Array.from(entries.values(), (entry) => entry.listed)
  server.setRequestHandler(mcp.ListToolsRequestSchema, async (_, extra) => {
    if (!host.hidesTools) return { tools: listed(definition.tools) }
    const caller = await host.callerOf(extra)
    const hide = (error: unknown): false => {
      host.failed(toError(error), caller.client)
      return false
    }
    const tools: JsonObject[] = []
    for (const tool of definition.tools.values()) if (await mayUse(tool, caller).catch(hide)) tools.push(tool.listed)
    return { tools }
  })
  server.setRequestHandler(mcp.ListResourcesRequestSchema, () => ({ resources: listed(definition.resources) }))
  server.setRequestHandler(mcp.ListResourceTemplatesRequestSchema, () => ({
    resourceTemplates: listed(definition.templates),
  }))
  server.setRequestHandler(mcp.ListPromptsRequestSchema, () => ({ prompts: listed(definition.prompts) }))
}

function serveCalls(server: Registrar, definition: Definition, host: Host): void {
  const { codes } = definition.dialect
  const find = <Item>(
    entries: ReadonlyMap<string, Entry<Item>>,
    kind: string,
    key: string,
    code = codes.unknownEntry,
  ): Entry<Item> => {
    const entry = entries.get(key)
    if (entry === undefined) throw new Rejection(code, `unknown ${kind} "${key}"`)
    return entry
  }
  /** Runs the user's code. Rejects only with an RpcError that the client may see. */
  const run = async <T>(
    kind: string,
    name: string,
    extra: Extra,
    work: (contextFor: (owner: Definition) => Context, caller: Caller) => Promise<T>,
  ): Promise<T> => {
    let client: Session | undefined
    try {
      const caller = await host.callerOf(extra)
      client = caller.client
      return await work(({ dialect }) => makeContext(extra, caller, name, dialect), caller)
    } catch (thrown) {
      if (thrown instanceof Rejection) throw thrown
      if (thrown instanceof ResourceError) throw new RpcError(resourceNotFound, thrown.message, thrown.extras)
      if (thrown instanceof UserError) throw new RpcError(codes.userError, thrown.message, thrown.extras)
      const traceId = parseTraceparent(extra._meta?.['traceparent'])?.slice(3, 35) ?? randomBytes(8).toString('hex')
      if (!extra.signal.aborted) {
        const error = toError(thrown)
        host.log.error('handler-failed', { [kind]: name, traceId, error, stack: error.stack })
        host.failed(error, client)
      }
      throw new RpcError(mcp.ErrorCode.InternalError, `${kind} "${name}" failed: internal error (trace ${traceId})`)
    }
  }
  server.setRequestHandler(mcp.CallToolRequestSchema, ({ params: { name, arguments: given = {} } }, extra) => {
    const tool = find(definition.tools, 'tool', name)
    const result = run('tool', name, extra, (contextFor, caller) =>
      runTool(tool, { server: definition, name, given, caller, context: contextFor(tool.owner) }),
    ).catch((error: RpcError) => {
      if (error instanceof Rejection) throw error
      return errorResult(tool.item, { message: error.message, extras: error.data })
    })
    const keepalive = definition.options.streamKeepalive ?? tool.owner.options.streamKeepalive
    return keepalive?.enabled ? result.finally(startKeepalive(keepalive, extra)) : result
  })
  server.setRequestHandler(mcp.ReadResourceRequestSchema, ({ params: { uri } }, extra) =>
    run('resource', uri, extra, async (contextFor) => {
      const contents = await readResource(definition, uri, contextFor)
      if (contents === undefined) throw new Rejection(codes.unknownResource, 'Resource not found', { uri })
      return { contents }
    }),
  )
  server.setRequestHandler(mcp.GetPromptRequestSchema, ({ params: { name, arguments: args = {} } }, extra) => {
    const { item: prompt, owner } = find(definition.prompts, 'prompt', name)
    return run('prompt', name, extra, async (contextFor, { data }) => {
      checkArguments(prompt, args, owner.dialect)
      const loaded = await prompt.load(args, data, contextFor(owner))
      const messages =
        typeof loaded === 'string' ? [{ role: 'user', content: { type: 'text', text: loaded } }] : loaded.messages
      return mcp.GetPromptResultSchema.parse({ description: prompt.description, messages })
    })
  })
  server.setRequestHandler(mcp.CompleteRequestSchema, ({ params: { ref, argument } }, extra) => {
    // "Method not found" would tell a client that the server has no completions.
    const code = mcp.ErrorCode.InvalidParams
    const { item } =
      ref.type === 'ref/prompt'
        ? find(definition.prompts, 'prompt', ref.name, code)
        : (definition.resources.get(ref.uri) ?? find(definition.templates, 'resource template', ref.uri, code))
    return run('completion', item.name, extra, async (_, { data }) => ({
      completion: await complete(item, argument, data),
    }))
  })
}

/** Writes to a call's response stream until the call ends or is cancelled. Returns the function that stops it. */
function startKeepalive(options: NonNullable<ServerOptions['streamKeepalive']>, extra: Extra): () => void {
  const { intervalMs = 0, logLevel: level = 'debug' } = options
  const params = { level, logger: 'fastmcp-keepalive', data: { message: 'the call is still running' } }
  const send = (): void => {
    if (extra.signal.aborted) return clearInterval(timer)
    extra.sendNotification({ method: 'notifications/message', params }).catch(() => undefined)
  }
  const timer = setInterval(send, intervalMs >= 1 ? Math.min(intervalMs, 86_400_000) : 20_000).unref()
  return () => clearInterval(timer)
}

function watcherFor(server: Server): Watcher {
  const subscribed = new Set<string>()
  server.setRequestHandler(mcp.SubscribeRequestSchema, ({ params }) => {
    if (subscribed.size >= subscriptionsMax)
      throw new RpcError(mcp.ErrorCode.InvalidRequest, `a connection is limited to ${subscriptionsMax} subscriptions`)
    subscribed.add(params.uri)
    return {}
  })
  server.setRequestHandler(mcp.UnsubscribeRequestSchema, ({ params }) => {
    subscribed.delete(params.uri)
    return {}
  })
  // Sending fails only on a connection that is not open, which has nobody to notify.
  const notify = (notification: mcp.Notification): Promise<void> =>
    server.notification(notification).catch(() => undefined)
  return {
    listChanged(list) {
      const isInitialized = server.getClientVersion() !== undefined
      if (isInitialized) void notify({ method: `notifications/${list}/list_changed` })
    },
    async resourceUpdated(uri) {
      if (subscribed.has(uri)) await notify({ method: 'notifications/resources/updated', params: { uri } })
    },
  }
}
