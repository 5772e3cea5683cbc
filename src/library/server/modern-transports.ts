/** Serves MCP 2026-07-28 for a standalone server. Import it on first use: it loads the v2 SDK. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { getRequestListener } from '@hono/node-server'
import { createMcpHandler, type JSONRPCMessage, type Transport } from '@modelcontextprotocol/server'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import type { JsonObject } from '../content.ts'
import type { Definition, Watcher } from './definition.ts'
import { ModernServers } from './modern-server.ts'
import type { HttpOptions } from './types.ts'

export type ModernHttp = {
  serve(req: IncomingMessage, res: ServerResponse, request: AuthenticatedBody): Promise<void>
  close(): Promise<void>
}
type AuthenticatedBody = { readonly body: unknown; readonly owner: string; readonly data: JsonObject | undefined }

export type ModernStdio = { receive(message: object): void; close(): Promise<void> }

const maxSubscriptions = 10_000

export function modernHttp(definition: Definition, { enableJsonResponse }: HttpOptions): ModernHttp {
  const servers = new ModernServers(definition)
  const handler = createMcpHandler(() => servers.create(), {
    legacy: 'reject',
    responseMode: enableJsonResponse ? 'json' : 'auto',
    maxSubscriptions,
    logger: {},
  })
  const watcher: Watcher = {
    listChanged: (list) => handler.notify[`${list}Changed`](),
    resourceUpdated: async (uri) => handler.notify.resourceUpdated(uri),
  }
  definition.watchers.add(watcher)
  return {
    serve(req, res, { body: parsedBody, owner, data }) {
      const authInfo = { token: '', clientId: owner, scopes: [], ...(data && { extra: data }) }
      const listener = getRequestListener((request) => handler.fetch(request, { parsedBody, authInfo }), {
        overrideGlobalObjects: false,
      })
      return listener(req, res)
    },
    async close() {
      definition.watchers.delete(watcher)
      await handler.close()
      servers.stop()
    },
  }
}

export function modernStdio(
  definition: Definition,
  data: JsonObject | undefined,
  send: (message: object) => Promise<void>,
): ModernStdio {
  const servers = new ModernServers(definition, data)
  const server = servers.create()
  const transport: Transport = { send, start: async () => undefined, close: async () => undefined }
  const handle = serveStdio(() => server, { transport, legacy: 'reject', maxSubscriptions })
  // The SDK passes these only to the listen requests that asked for them. Sending fails only without a connection.
  const watcher: Watcher = {
    listChanged: (list) =>
      void server.notification({ method: `notifications/${list}/list_changed` }).catch(() => undefined),
    resourceUpdated: (uri) => server.sendResourceUpdated({ uri }).catch(() => undefined),
  }
  definition.watchers.add(watcher)
  return {
    receive: (message) => transport.onmessage?.(message as JSONRPCMessage),
    async close() {
      definition.watchers.delete(watcher)
      await handle.close()
      servers.stop()
    },
  }
}
