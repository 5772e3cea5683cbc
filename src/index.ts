/**
 * The library's public API. A node and the connections to other servers load on first use, so a lone server pays for
 * neither.
 */
import './library/check-node-version.ts'
import type { JsonObject } from './library/content.ts'
import type { CreateNodeOptions, QuorateNode } from './library/node/types.ts'
import type { ConnectServersOptions, ServersClient } from './library/remote/types.ts'

export { connect } from './library/cluster/connect.ts'
export { defineServer } from './library/server/define-server.ts'
export { proxy } from './library/remote/proxy.ts'
export { ResourceError } from './library/errors.ts'
export * from './library/fastmcp/index.ts'
// fastmcp has types with the same names. `quorate/fastmcp` exports those.
export type { Content } from './library/content.ts'
export type {
  Context,
  Logger,
  Prompt,
  Resource,
  ResourceTemplate,
  ServerOptions,
  Tool,
} from './library/server/types.ts'
export type { EventStore, OAuthDiscovery } from './library/server/http/types.ts'
export { OperatingError as QuorateError, type ErrorCode } from './model/operating-error.ts'
export type * from './features/clients/query/model.ts'
export type * from './library/cluster/types.ts'
export type * from './library/config.ts'
export type * from './library/content.ts'
export type * from './library/node/types.ts'
export type * from './library/remote/types.ts'
export type * from './library/server/middleware.ts'
export type * from './library/server/types.ts'
export type {
  Authenticate,
  ClientInfo,
  PingOptions,
  RequestOptions,
  ServerEvents,
  Session,
  SessionEvents,
} from './library/session.ts'

/**
 * Starts a node in this process. Resolves when it can serve calls.
 *
 * @example
 * const node = await createNode({ config: 'cluster.yaml' })
 * await node.mount('search', 'https://search.example.org/mcp')
 * console.log(`MCP clients connect to ${node.urls.mcp}`)
 * await node.close()
 */
export async function createNode<Data extends object = JsonObject>(
  options: CreateNodeOptions<Data> = {},
): Promise<QuorateNode<Data>> {
  const { startEmbeddedNode } = await import('./library/node/create-node.ts')
  return startEmbeddedNode(options as CreateNodeOptions) as Promise<unknown> as Promise<QuorateNode<Data>>
}

/**
 * Connects to every server of an `mcpServers` object, without a node, a port or a data directory.
 *
 * @example
 * const client = await connectServers({ mcpServers: { git: { command: 'uvx', args: ['mcp-server-git'] } } })
 * const { content } = await client.callTool('git__git_status', { repo_path: '.' })
 * await client.close()
 */
export async function connectServers(options: ConnectServersOptions): Promise<ServersClient> {
  return (await import('./library/remote/connect-servers.ts')).openServers(options)
}
