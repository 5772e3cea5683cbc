/**
 * What a client has chosen of the servers that it may use. It travels in the query of `/mcp` or of a group's endpoint,
 * as in `/mcp?servers=files,git&discovery=search`. It only narrows what the client is shown and can reach, and grants
 * nothing.
 */
import { isServerName } from '../ids.ts'
import { builtinServerName } from './builtin-server.ts'

export type ToolChoice = {
  /** Null stands for all servers. */
  readonly servers: readonly string[] | null
  /** Whether the client gets only the tools that search for the others and call them. */
  readonly search: boolean
}

/** A node sets it on the responses to which it has applied a choice. Nodes up to 0.5.0 ignore the query. */
export const choiceHeader = 'quorate-choice'

/** Their names fit into the head of a request. */
export const chosenServersMax = 100

/** Empty, or the query with its question mark. */
export function queryOf({ servers, search }: ToolChoice): string {
  const parts = [...(servers === null ? [] : [`servers=${servers.join()}`]), ...(search ? ['discovery=search'] : [])]
  return parts.length === 0 ? '' : `?${parts.join('&')}`
}

/** Undefined if the query chooses nothing. A string says what is wrong with it. */
export function choiceIn(query: string): ToolChoice | string | undefined {
  const parameters = new URLSearchParams(query)
  const discovery = parameters.get('discovery')
  const servers = parameters.has('servers') ? parameters.getAll('servers').join().split(',') : null
  if (discovery !== null && discovery !== 'search') return 'discovery must be "search", or be omitted'
  if (servers === null && discovery === null) return undefined
  return (servers && problemOfServers(servers)) ?? { servers, search: discovery !== null }
}

export function problemOfServers(servers: readonly string[]): string | undefined {
  if (servers.length > chosenServersMax) return `choose at most ${chosenServersMax} servers, or use a group`
  const wrong = servers.find((name) => name !== builtinServerName && !isServerName(name))
  return wrong === undefined ? undefined : `${JSON.stringify(wrong.slice(0, 80))} is not the name of a server`
}
