/**
 * A mistyped name in a role or a policy matches nothing, and so silently protects nothing. This folder finds such
 * rules. `Subject` is the input of that search. It is filled from a running cluster, or from one configuration file.
 */
import type { Catalog, ServerCatalog } from '../../../../mcp/routing/catalog.ts'
import { isPlaceholder } from '../../../../mcp/routing/personal-servers.ts'
import type { JwtConfig } from '../../../../config/sections/auth.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import type { Role } from '../../access/core/grants.ts'

export type Subject = {
  /** A file lacks the servers, groups and keys of other files and of the API. */
  readonly origin: 'cluster' | 'file'
  /** The HTTP route of each built-in tool's operation, by the tool's own name. */
  readonly builtinRoutes?: ReadonlyMap<string, string>
  readonly catalog: Catalog
  /** Every defined server, also if it has no replica. */
  readonly servers: readonly Pick<ConfiguredServer, 'name' | 'deny' | 'sandbox'>[]
  /** Null if they are not known. */
  readonly workflows:
    | readonly { readonly name: string; readonly isScheduled: boolean; readonly hasWebhook?: boolean }[]
    | null
  readonly access: {
    readonly isEnabled: boolean
    /** Whether an embedding program authenticates callers too. */
    readonly hasHook: boolean
    readonly roles: ReadonlyMap<string, Role>
    /** The active ones. `id` is the principal, by default `key:NAME`. */
    readonly keys: readonly { readonly id?: string; readonly name: string; readonly roles: readonly string[] }[]
    readonly jwt: JwtConfig | null
  }
  /** Whether the path was missing when the server's sandbox was built, or would be now. */
  readonly isMissing: (server: string, path: string) => boolean
}

/** A server that is down, or that lists its tools only to each user, may have any tool. */
export function hasKnownTools(server: ServerCatalog | undefined): server is ServerCatalog {
  return server !== undefined && server.node !== null && !isPlaceholder(server)
}

/** Ends a sentence that says that something does not exist. */
export function placeOf({ origin }: Subject): string {
  return origin === 'file' ? ' in this file' : ''
}
