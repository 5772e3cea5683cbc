/**
 * A server may put a question to its user (elicitation), or to the user's model (sampling). Careful servers confirm a
 * deletion that way, and skip the question if their client cannot answer. This file says which definitions let a server
 * ask. `mcp/upstream/server/shared-questions.ts` decides who gets the question of a shared server.
 */
import type { ConfiguredServer } from './configured-server.ts'
import { isExternal, sharingOf, type Entry } from './sharing.ts'

type Definition = Entry & Pick<ConfiguredServer, 'questions'>

export function isQuestion(method: string): boolean {
  return method === 'elicitation/create' || method === 'sampling/createMessage'
}

/** Whether all callers use one connection, which is told that its client can answer. */
export function asksOnOneConnection(server: Definition): boolean {
  return server.questions !== false && sharingOf(server).hasOneConnection && isExternal(server)
}

/**
 * Whether a client that can answer may see other tools than the cluster's catalog has, even before its first call. If
 * the process that supplies the catalog is told that its client can answer, the catalog itself has those tools.
 */
export function listsForAnsweringClients(server: Definition): boolean {
  const { isInferred, hasOneProcessPerUser } = sharingOf(server)
  return server.questions === true && isInferred && !hasOneProcessPerUser && isExternal(server)
}

/** The `details.limit` of a call that was running when a server's question got no answer. It is never repeated. */
export const questionLimit = 'question'

/** One sentence on a server with `questions: false`, without its subject. */
export const cannotAskNote =
  'has "questions: false", so it cannot ask its users, and a tool may act without its usual confirmation'
