/** The headers that tell an HTTP server who is calling: `identityHeaders` and `forwardHeaders`. */
import type { ConfiguredServer } from '../server/configured-server.ts'
import type { Principal } from './principal.ts'

export const identityFields = ['principal', 'roles'] as const
export type IdentityField = (typeof identityFields)[number]

/** By lower-case name. */
export type HeaderValues = Readonly<Record<string, string>>

/** The names of a client's headers, or a map from each to the name under which the server receives it. */
export type ForwardHeaders = readonly string[] | Readonly<Record<string, string>>

/** Pairs of the client's name and the server's name. */
export function forwardedPairs(headers: ForwardHeaders | null | undefined): (readonly [from: string, to: string])[] {
  return Array.isArray(headers) ? headers.map((name: string) => [name, name]) : Object.entries(headers ?? {})
}

/** The names that clients send. */
export function forwardedNames(headers: ForwardHeaders | null | undefined): readonly string[] {
  return Array.isArray(headers) ? (headers as readonly string[]) : Object.keys(headers ?? {})
}

/** Whether each caller supplies the server's `Authorization` header. */
export function forwardsAuthorization(headers: ForwardHeaders | null | undefined): boolean {
  return forwardedPairs(headers).some(([, to]) => to.toLowerCase() === 'authorization')
}

/**
 * The caller's headers for one request to a server. The allow-list applies again here, because the node that received
 * the call may know another version of the definition.
 */
export function callerHeaders(
  { forwardHeaders, identityHeaders }: Pick<ConfiguredServer, 'forwardHeaders' | 'identityHeaders'>,
  principal: Principal | null | undefined,
  forwarded: HeaderValues | undefined,
): HeaderValues | undefined {
  if (!forwardHeaders && !identityHeaders) return undefined
  const headers: Record<string, string> = {}
  for (const [from, to] of forwardedPairs(forwardHeaders)) {
    const value = forwarded?.[from.toLowerCase()]
    if (typeof value === 'string') headers[to.toLowerCase()] = value
  }
  if (!principal) return headers
  for (const [name, field] of Object.entries(identityHeaders ?? {}))
    headers[name.toLowerCase()] = (field === 'principal' ? [principal.id] : principal.roles).map(headerText).join(',')
  return headers
}

export function pickHeaders(
  headers: Readonly<Record<string, unknown>>,
  names: Iterable<string>,
): Record<string, string> {
  const picked: Record<string, string> = {}
  for (const name of names) {
    const value = headers[name.toLowerCase()]
    if (typeof value === 'string') picked[name.toLowerCase()] = value
  }
  return picked
}

/** Percent-encodes `%`, `,` and everything but visible ASCII, so that different names never look alike. */
function headerText(text: string): string {
  return text.replaceAll(/[^!-~]+|[%,]/g, (run) =>
    Array.from(new TextEncoder().encode(run), (byte) => `%${byte.toString(16).toUpperCase().padStart(2, '0')}`).join(
      '',
    ),
  )
}
