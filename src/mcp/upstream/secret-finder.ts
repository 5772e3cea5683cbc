/** Builds the search for a team's secrets in what a server sends. */
import { teamSecretLengthMin, teamSecretsOf } from '../../model/secrets.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import { isPersonal, withCredentialValues } from '../../model/server/credential-references.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { JsonSearch } from '../../std/json/json-search.ts'
import type { Json } from '../../std/json/large-json.ts'
import type { FoundSecret } from '../calls/blocked-secret.ts'
import type { TokenSource } from './http/token-source.ts'

export type FindSecret = (json: Json) => FoundSecret | null

/**
 * Returns the search for each connection to the server, or undefined if there is nothing to search for. The adapter of
 * an HTTP API masks its results instead. A program without a node has no team, and no `blocksSecrets`.
 */
export function secretFinders(
  server: ConfiguredServer,
  nodeEnv: Environment,
  blocksSecrets: ((server: string) => boolean) | undefined,
): (tokens: TokenSource | undefined) => FindSecret | undefined {
  if (blocksSecrets === undefined || server.api) return () => undefined
  // A personal server gets its values only when a user connects.
  const filled = isPersonal(server) ? withCredentialValues(server) : server
  const ofEntry = teamSecretsOf(filled, nodeEnv).map(({ value, source }) => ({ search: new JsonSearch(value), source }))
  const hasUsersTokens = server.credentials?.hasPersonalLogin ?? server.credentials?.hasTokenExchange ?? false
  return (tokens) => {
    const login = hasUsersTokens ? undefined : tokens
    if (ofEntry.length === 0 && login === undefined) return undefined
    return (json) => {
      if (!blocksSecrets(server.name)) return null
      const found = ofEntry.find(({ search }) => search.isIn(json))
      if (found !== undefined) return found.source
      return login && searchesFor(login.secrets()).some((search) => search.isIn(json)) ? 'login' : null
    }
  }
}

const searchesByTokens = new WeakMap<readonly string[], readonly JsonSearch[]>()

function searchesFor(tokens: readonly string[]): readonly JsonSearch[] {
  if (tokens.length === 0) return []
  let searches = searchesByTokens.get(tokens)
  if (searches === undefined) {
    searches = tokens.filter(({ length }) => length >= teamSecretLengthMin).map((token) => new JsonSearch(token))
    searchesByTokens.set(tokens, searches)
  }
  return searches
}
