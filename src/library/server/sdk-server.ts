import { randomBytes } from 'node:crypto'
import { Server } from '@modelcontextprotocol/sdk/server/index.js'
import * as mcp from '@modelcontextprotocol/sdk/types.js'
import type { Log } from '../../std/log/log.ts'
import type { JsonObject } from '../content.ts'
import { toError } from '../emitter.ts'
import { ResourceError, UserError } from '../errors.ts'
import type { Awaitable, Session } from '../session.ts'
import { checkArguments, complete } from './arguments.ts'
import { makeContext, type Caller, type Extra } from './context.ts'
import type { Definition, Entry, Watcher } from './definition.ts'
import { readResource } from './resources.ts'
import { errorResult, runTool } from './tools.ts'
import type { Context, Tool } from './types.ts'
import { parseTraceparent } from '../../model/trace.ts'

/** Builds the SDK server for one connection to a definition. */
export function sdkServerFor(definition: Definition, host: Host): Server {
  const { name, version = '1.0.0', title, instructions } = definition.options
  const server = new Server(
    { name, version, title },
    { capabilities, debouncedNotificationMethods, ...(instructions !== undefined && { instructions }) },
  )
  serveRequests(server, definition, host)
  const watcher = watcherFor(server)
  definition.watchers.add(watcher)
  return Object.assign(server, {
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
  /** Default: every tool is listed. */
  lists?(tool: Tool, extra: Extra): Awaitable<boolean>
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

/** The SDK sends `code`, `message` and `data`. Its own McpError would repeat the code in the message. */
export class RpcError extends Error {
  readonly code: number
  readonly data: JsonObject | undefined

  constructor(code: number, message: string, data?: JsonObject) {
    super(message)
    this.code = code
    this.data = data
  }
}

function serveLists(server: Registrar, { tools, resources, templates, prompts }: Definition, host: Host): void {
  const listed = (entries: Map<string, Entry<unknown>>): JsonObject[] =>
    Array.from(entries.values(), (entry) => entry.listed)
  server.setRequestHandler(mcp.ListToolsRequestSchema, async (_, extra) => {
    const shown: JsonObject[] = []
    for (const tool of tools.values()) if (await (host.lists?.(tool.item, extra) ?? true)) shown.push(tool.listed)
    return { tools: shown }
  })
  server.setRequestHandler(mcp.ListResourcesRequestSchema, () => ({ resources: listed(resources) }))
  server.setRequestHandler(mcp.ListResourceTemplatesRequestSchema, () => ({ resourceTemplates: listed(templates) }))
  server.setRequestHandler(mcp.ListPromptsRequestSchema, () => ({ prompts: listed(prompts) }))
}

function serveCalls(server: Registrar, definition: Definition, host: Host): void {
  /** Runs the user's code. Rejects only with an RpcError that the client may see. */
  const run = async <T>(
    kind: string,
    name: string,
    extra: Extra,
    work: (context: Context) => Promise<T>,
  ): Promise<T> => {
    let caller: Caller | undefined
    try {
      caller = await host.callerOf(extra)
      return await work(makeContext(extra, caller, name))
    } catch (thrown) {
      if (thrown instanceof ResourceError) throw new RpcError(resourceNotFound, thrown.message, thrown.extras)
      if (thrown instanceof UserError) throw new RpcError(mcp.ErrorCode.InvalidParams, thrown.message, thrown.extras)
      const traceId = parseTraceparent(extra._meta?.['traceparent'])?.slice(3, 35) ?? randomBytes(8).toString('hex')
      if (!extra.signal.aborted) {
        const error = toError(thrown)
        host.log.error('handler-failed', { [kind]: name, traceId, error, stack: error.stack })
        host.failed(error, caller?.client)
      }
      throw new RpcError(mcp.ErrorCode.InternalError, `${kind} "${name}" failed: internal error (trace ${traceId})`)
    }
  }
  server.setRequestHandler(mcp.CallToolRequestSchema, ({ params: { name, arguments: args = {} } }, extra) => {
    const tool = find(definition.tools, 'tool', name)
    return run('tool', name, extra, (context) => runTool(tool, args, context)).catch(({ message, data }: RpcError) =>
      errorResult(tool, { message, extras: data }),
    )
  })
  server.setRequestHandler(mcp.ReadResourceRequestSchema, ({ params: { uri } }, extra) =>
    run('resource', uri, extra, async (context) => ({ contents: await readResource(definition, uri, context) })),
  )
  server.setRequestHandler(mcp.GetPromptRequestSchema, ({ params: { name, arguments: args = {} } }, extra) => {
    const prompt = find(definition.prompts, 'prompt', name)
    return run('prompt', name, extra, async (context) => {
      checkArguments(prompt, args)
      const loaded = await prompt.load(args, context.session, context)
      const messages =
        typeof loaded === 'string' ? [{ role: 'user', content: { type: 'text', text: loaded } }] : loaded.messages
      return mcp.GetPromptResultSchema.parse({ description: prompt.description, messages })
    })
  })
  server.setRequestHandler(mcp.CompleteRequestSchema, ({ params: { ref, argument } }, extra) => {
    const owner =
      ref.type === 'ref/prompt'
        ? find(definition.prompts, 'prompt', ref.name)
        : (definition.resources.get(ref.uri)?.item ?? find(definition.templates, 'resource template', ref.uri))
    return run('completion', owner.name, extra, async ({ session }) => ({
      completion: await complete(owner, argument, session),
    }))
  })
}

function find<Item>(entries: Map<string, Entry<Item>>, kind: string, key: string): Item {
  const entry = entries.get(key)
  if (entry === undefined) throw new RpcError(mcp.ErrorCode.InvalidParams, `unknown ${kind} "${key}"`)
  return entry.item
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
