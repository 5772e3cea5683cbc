import { isServerName } from '../../model/ids.ts'
import { isObject } from '../../std/is-object.ts'
import type { ServerEntry } from '../config.ts'
import { Definition } from '../server/definition.ts'
import { nativeDialect } from '../server/dialect.ts'
import type { Remote } from '../server/remote.ts'
import { Rejection } from '../server/rpc-error.ts'
import { serverOver } from '../server/server.ts'
import type { Server, ServerOptions } from '../server/types.ts'
import type { JsonObject } from '../content.ts'
import type { ProxyConnection } from './proxy-connection.ts'
import type { ProxiedServers } from './types.ts'

/**
 * A server that stands for the one at a URL or behind a command, or for several. It connects when it is mounted or
 * started, and disconnects when nothing uses it any more.
 *
 * @example
 * // Offers a command over HTTP, without one of its tools.
 * const git = proxy({ command: 'uvx', args: ['mcp-server-git'], deny: { tools: ['git_reset'] } })
 * await git.start({ transportType: 'httpStream', httpStream: { port: 8080 } })
 */
export function proxy<Data extends object = JsonObject>(
  entry: ServerEntry | ProxiedServers,
  options: Partial<ServerOptions<Data>> = {},
): Server<Data> {
  if (!isObject(entry))
    throw new TypeError(
      'proxy takes an mcpServers entry, as in proxy({ url }) or proxy({ command, args }), or { mcpServers }',
    )
  const definition = new Definition({ name: 'proxy', ...options } as ServerOptions, nativeDialect)
  definition.remote = remoteOver(definition, entry)
  return serverOver(definition) as unknown as Server<Data>
}

/** The connections' code is loaded by the first `open`. */
function remoteOver(definition: Definition, entry: ServerEntry | ProxiedServers): Remote {
  const { name } = definition.options
  let opening: Promise<ProxyConnection> | undefined
  let closing: Promise<void> | undefined
  let open: ProxyConnection | undefined
  const connect = async (): Promise<ProxyConnection> => {
    // The server may allow only one process at a time.
    await closing
    const { ProxyConnection } = await import('./proxy-connection.ts')
    const connection = new ProxyConnection(definition, isServerName(name) ? name : 'proxy', entry)
    await connection.start()
    return (open = connection)
  }
  const current = (): Promise<ProxyConnection> =>
    opening ?? Promise.reject(new Rejection(-32_603, `the proxy "${name}" is stopped`))
  definition.events.listenable.on('disconnect', ({ session }) => open?.sessionEnded(session))
  definition.events.listenable.on('rootsChanged', ({ session }) => open?.rootsChanged(session))
  return {
    async open() {
      const attempt = (opening ??= connect())
      await attempt.catch((error: unknown) => {
        if (opening === attempt) opening = undefined
        throw error
      })
    },
    async close() {
      // A failed start is reported by `open`, and has left nothing behind.
      closing =
        opening?.then(
          (connection) => connection.stop(),
          () => undefined,
        ) ?? closing
      opening = undefined
      await closing
    },
    forward: async (...request) => (await current()).forward(...request),
    subscribe: async (uri) => (await current()).subscribe(uri),
    sessionEnded: (session) => open?.sessionEnded(session),
  }
}
