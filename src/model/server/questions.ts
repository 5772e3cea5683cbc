/**
 * A server may put a question to its user (elicitation), or to the user's model (sampling). Careful servers confirm a
 * deletion that way, and skip the question if their client cannot answer. This file says which definitions let a server
 * ask. `mcp/upstream/server/answering-processes.ts` describes how a shared server does it.
 */
import type { ConfiguredServer } from './configured-server.ts'
import type { ServerPolicy } from './server-policy.ts'

type Definition = ServerPolicy | ConfiguredServer

export function isQuestion(method: string): boolean {
  return method === 'elicitation/create' || method === 'sampling/createMessage'
}

/** Whether clients that can answer share a further process of the server, until it first asks a question. */
export function sharesUntilAsked(server: Definition): boolean {
  return server.questions === true && server.isolation === 'shared' && isExternal(server) && !server.placement.exclusive
}

/** Whether all callers use one connection, which is told that its client cannot answer. */
export function cannotAsk(server: Definition): boolean {
  const isExclusiveCommand = transportOf(server) === 'stdio' && server.placement.exclusive
  const hasOneConnection = server.isolation === 'shared' || (server.isolation === 'auto' && isExclusiveCommand)
  return hasOneConnection && isExternal(server) && !sharesUntilAsked(server)
}

/**
 * Whether a client that can answer may see other tools than the cluster's catalog has, even before its first call. With
 * `isolation: principal`, the catalog itself has those tools.
 */
export function listsForAnsweringClients(server: Definition): boolean {
  const isAutomatic = server.isolation === 'auto' && isExternal(server) && !cannotAsk(server)
  return sharesUntilAsked(server) || (server.questions === true && isAutomatic)
}

/** The node cannot see what a process keeps in memory, so whoever lets a shared server ask must be told. */
export const secondProcessNote =
  'clients that can answer its questions get a second process, so if it does keep data in memory or in local files, use --set questions=false'

export const cannotAskEffect = 'cannot ask its users questions, and a tool may act without its usual confirmation'

/** One sentence on a server that `cannotAsk`, without its subject. */
export function cannotAskNote(server: Definition): string {
  const remedy = server.volume
    ? 'use --user-volumes'
    : server.placement.exclusive
      ? 'remove placement.exclusive'
      : 'set questions: true if it allows several connections or processes'
  return `cannot ask its users questions, because they share one connection, so a tool may act without its usual confirmation; ${remedy}, or protect such a tool with an approval policy`
}

/** An MCP server outside the node. An HTTP API never asks, and a server inside the node knows each call's client. */
function isExternal(server: Definition): boolean {
  return transportOf(server) !== 'in-process' && !server.api
}

function transportOf(server: Definition): ServerPolicy['transport'] {
  return 'link' in server ? server.link.kind : server.transport
}
