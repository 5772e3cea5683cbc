import { randomUUID } from 'node:crypto'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
import type { JSONRPCMessage } from '@modelcontextprotocol/sdk/types.js'
import { isObject } from '../../std/is-object.ts'
import type { JsonObject } from '../content.ts'
import { toError } from '../emitter.ts'
import type { Session } from '../session.ts'
import type { Definition } from './definition.ts'
import type { ModernStdio } from './modern-transports.ts'
import { checkStartOptions } from './options.ts'
import { connectSession, isModernMessage, pingIntervalOf, type StandaloneServer } from './standalone-session.ts'
import type { StartOptions } from './types.ts'

/** A server that runs without a node. */
export type Standalone = { readonly url?: string; stop(): Promise<void> }

export async function startStandalone(
  definition: Definition,
  sessions: Set<Session>,
  options: StartOptions,
): Promise<Standalone> {
  const { httpStream, transportType = httpStream ? 'httpStream' : 'stdio' } = options
  checkStartOptions(options, definition.log)
  // An invalid interval must fail the start, not each session.
  pingIntervalOf(definition, false)
  const eras = erasOf(definition, transportType === 'httpStream' && httpStream?.stateless)
  const shared = { definition, sessions, eras }
  if (transportType === 'httpStream') return (await import('./http/listener.ts')).serveHttp(shared, httpStream ?? {})
  if (transportType !== 'stdio')
    throw new TypeError(`unknown transportType ${JSON.stringify(transportType)}; use "stdio" or "httpStream"`)

  // The SDK's transport does not notice that the client has closed the pipe. Calls in flight may still answer, except
  // with `FastMCP`.
  const { hasFastMcpStdio } = definition.dialect
  const onEnd = (): void => {
    if (hasFastMcpStdio) void stop()
    else connection.end()
    // A proxy's process would keep this one alive. The last requests reach it first.
    setImmediate(() => void definition.release(sessions))
  }
  const data = hasFastMcpStdio ? await authenticateProcess(definition) : undefined
  const transport = new StdioServerTransport()
  const connection = await connectSession(shared, {
    transport,
    sessionId: randomUUID(),
    data,
    fixedData: data,
    local: definition.options.authenticate ? 'authenticated' : 'trusted',
    closed: () => process.stdin.off('end', onEnd),
  })
  process.stdin.once('end', onEnd)
  const closeModern = eras.includes('modern') ? divertModern(definition, transport, data) : undefined
  const stop = async (): Promise<void> => {
    await closeModern?.()
    await connection.close()
  }
  return { stop }
}

export function erasOf({ dialect, options }: Definition, isStateless = false): StandaloneServer['eras'] {
  return options.eras ?? (dialect.expectsSessions && !isStateless ? ['legacy'] : ['legacy', 'modern'])
}

/**
 * A fastmcp program reads the user of a stdio session from its environment. After a failure, the session has no data.
 */
async function authenticateProcess({ options, log }: Definition): Promise<JsonObject | undefined> {
  try {
    const data: unknown = await options.authenticate?.(undefined as never)
    return isObject(data) && !(data instanceof Response) && data['authenticated'] !== false ? data : undefined
  } catch (error) {
    log.error('authenticate-failed', { transport: 'stdio', error: toError(error) })
    return undefined
  }
}

/** Takes the MCP 2026-07-28 messages from a connected transport. Returns the function that ends their calls. */
function divertModern(
  definition: Definition,
  transport: StdioServerTransport,
  data: JsonObject | undefined,
): () => Promise<void> {
  const toSession = transport.onmessage
  let modern: Promise<ModernStdio> | undefined
  const load = async (): Promise<ModernStdio> => {
    const { modernStdio } = await import('./modern-transports.ts')
    return modernStdio(definition, data, (message) => transport.send(message as JSONRPCMessage))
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
