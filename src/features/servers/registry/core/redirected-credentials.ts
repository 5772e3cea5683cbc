import { isObject } from '../../../../std/is-object.ts'

/**
 * The stored credentials that a merge patch would send to a new recipient without supplying or removing them. Whoever
 * may update a server cannot read its credentials, and must not obtain them this way. Both entries are normalized.
 */
export function redirectedCredentials(stored: Entry, updated: Entry, patch: Entry): string[] {
  const hasNew = (recipients: (entry: Entry) => string[]): boolean =>
    recipients(updated).some((recipient) => !recipients(stored).includes(recipient))
  const kept = (key: string): string[] =>
    Object.entries(section(stored, key))
      .filter(([name, value]) => value !== null && patch[key] !== null && section(patch, key)[name] === undefined)
      .map(([name]) => `${key}.${name}`)
  const clientSecret = kept('oauth').filter((field) => field === 'oauth.clientSecret')
  // A server receives the tokens that the client secret yields.
  if (hasNew(serverOrigins) || hasNew(apiScopes)) return [...kept('headers'), ...clientSecret]
  return hasNew(issuerUrls) ? clientSecret : []
}

type Entry = Readonly<Record<string, unknown>>

function serverUrls(entry: Entry): string[] {
  return [entry['url'], entry['endpoints']]
    .flat()
    .map((endpoint) => (isObject(endpoint) ? endpoint['url'] : endpoint))
    .filter((url) => typeof url === 'string')
}

/** A Host header can select another server behind the same address, and a CA can vouch for another. */
function serverOrigins(entry: Entry): string[] {
  const hosts = Object.entries(section(entry, 'headers')).filter(([name]) => name.toLowerCase() === 'host')
  return serverUrls(entry).map((url) => JSON.stringify([originOf(url), hosts, section(entry, 'tls')['ca'] ?? null]))
}

/** Callers of an API reach the paths below its URL: those of its document, or without one, all of them. */
function apiScopes(entry: Entry): string[] {
  if (!entry['api']) return []
  const { openapi, digest } = section(entry, 'api')
  const scopes = (openapi ?? digest) ? ['operations'] : ['operations', 'all']
  return serverUrls(entry).flatMap((url) => scopes.map((scope) => `${scope} ${url}`))
}

/** Whole URLs count, because the tenants of an issuer often differ only by path. */
function issuerUrls(entry: Entry): string[] {
  const { issuer, tokenUrl, revocationUrl } = section(entry, 'oauth')
  return [issuer, tokenUrl, revocationUrl].filter((url) => typeof url === 'string')
}

/** Each node expands variables differently, so a URL with one before its path equals only itself. */
function originOf(url: string): string {
  const [authority = ''] = /^https?:\/\/[^/?#]+/i.exec(url) ?? []
  return !authority.includes('$') && URL.canParse(authority) ? new URL(authority).origin : url
}

function section(entry: Entry, key: string): Entry {
  const value = entry[key]
  return isObject(value) ? value : {}
}
