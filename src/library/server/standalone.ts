import { randomUUID } from 'node:crypto'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
import type { JSONRPCMessage } from '@modelcontextprotocol/sdk/types.js'
import { pingInterval, type Session } from '../session.ts'
import type { Definition } from './definition.ts'
import type { ModernStdio } from './modern-transports.ts'
import { connectSession, isModernMessage } from './standalone-session.ts'
import type { StartOptions } from './types.ts'
import { serveHttp } from './standalone-http.ts'

/** A server that runs without a node. */
export type Standalone = { readonly url?: string; readonly sessions: ReadonlySet<Session>; stop(): Promise<void> }

export async function startStandalone(definition: Definition, options: StartOptions): Promise<Standalone> {
  const { httpStream, transportType = httpStream ? 'httpStream' : 'stdio' } = options
  const sessions = new Set<Session>()
  const shared = { definition, sessions, pingMs: pingInterval(definition.options.ping) }
  if (transportType === 'httpStream') return { sessions, ...(await serveHttp(shared, httpStream ?? {})) }
  if (transportType !== 'stdio')
    throw new TypeError(`unknown transportType ${JSON.stringify(transportType)}; use "stdio" or "httpStream"`)

  // The SDK's transport does not notice that the client has closed the pipe. Calls in flight may still answer.
  const onEnd = (): void => connection.end()
  const transport = new StdioServerTransport()
  const connection = await connectSession(shared, {
    transport,
    sessionId: randomUUID(),
    data: undefined,
    closed: () => process.stdin.off('end', onEnd),
  })
  process.stdin.once('end', onEnd)
  const closeModern = divertModern(definition, transport)
  return { sessions, stop: () => closeModern().then(() => connection.close()) }
}

/** Takes the MCP 2026-07-28 messages from a connected transport. Returns the function that ends their calls. */
function divertModern(definition: Definition, transport: StdioServerTransport): () => Promise<void> {
  const toSession = transport.onmessage
  let modern: Promise<ModernStdio> | undefined
  const load = async (): Promise<ModernStdio> => {
    const { modernStdio } = await import('./modern-transports.ts')
    return modernStdio(definition, (message) => transport.send(message as JSONRPCMessage))
  }
  Object.assign(transport, {
    onmessage(message: JSONRPCMessage) {
      const isModern = isModernMessage(message)
      if (isModern) modern ??= load()
      else toSession?.(message)
      // A cancellation need not name its revision.
      if (isModern || ('method' in message && message.method === 'notifications/cancelled'))
        modern
          ?.then((server) => server.receive(message))
          .catch((error: unknown) => definition.log.error('stdio-request-failed', { error }))
    },
  })
  return async () => (await modern)?.close()
}
