/**
 * The library's public API. It shares its bundle with the CLI and uses no `import()`: each one would split the shared code
 * into more files, which slows `quorate start`.
 */
import type { JsonObject } from './library/content.ts'
import type { CreateNodeOptions, QuorateNode } from './library/node/types.ts'
import { startEmbeddedNode } from './library/node/create-node.ts'

export { connect } from './library/cluster/connect.ts'
export { defineServer } from './library/server/define-server.ts'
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

/** Starts a node in this process. Resolves when it can serve calls. */
export function createNode<Data extends object = JsonObject>(
  options: CreateNodeOptions<Data> = {},
): Promise<QuorateNode<Data>> {
  return startEmbeddedNode(options as CreateNodeOptions) as Promise<unknown> as Promise<QuorateNode<Data>>
}
