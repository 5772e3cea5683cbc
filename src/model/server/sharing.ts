/** What a server's definition says about which callers share a process or a session of the server. */
import type { ConfiguredServer } from './configured-server.ts'
import { isPersonal } from './credential-references.ts'
import type { ServerPolicy } from './server-policy.ts'

export type Definition = ServerPolicy | ConfiguredServer

/** Whether the entry asks for one connection for all callers. A personal server then has one for each account. */
export function hasOneConnection(server: Definition): boolean {
  const isExclusiveCommand = transportOf(server) === 'stdio' && server.placement.exclusive
  return server.isolation === 'shared' || (server.isolation === 'auto' && isExclusiveCommand)
}

/**
 * Under `isolation: auto`, two credentials never share a process or a session. A caller who needs no connection of its
 * own uses that of its credential. `hasSessions` says whether a URL issues sessions; one without them stays shared.
 */
export function separatesCredentials(server: Definition, { hasSessions }: { readonly hasSessions: boolean }): boolean {
  if (server.isolation !== 'auto' || !isExternal(server) || hasOneConnection(server) || isPersonal(server)) return false
  return transportOf(server) === 'stdio' || hasSessions
}

/** An MCP server outside the node. An HTTP API never asks, and a server inside the node knows each call's client. */
export function isExternal(server: Definition): boolean {
  return transportOf(server) !== 'in-process' && !server.api
}

export function transportOf(server: Definition): ServerPolicy['transport'] {
  return 'link' in server ? server.link.kind : server.transport
}
