/** The headers that tell an HTTP server who is calling: `identityHeaders` and `forwardHeaders`. */
import type { ConfiguredServer } from './configured-server.ts'
import type { Principal } from './principal.ts'

export const identityFields = ['principal', 'roles'] as const
export type IdentityField = (typeof identityFields)[number]

/** By lower-case name. */
export type HeaderValues = Readonly<Record<string, string>>

/**
 * The caller's headers for one request to a server. The allow-list applies again here, because the node that received the call
 * may know another version of the definition.
 */
export function callerHeaders(
  { forwardHeaders, identityHeaders }: Pick<ConfiguredServer, 'forwardHeaders' | 'identityHeaders'>,
  principal: Principal | null | undefined,
  forwarded: HeaderValues | undefined,
): HeaderValues | undefined {
  if (!forwardHeaders && !identityHeaders) return undefined
  const headers = pickHeaders(forwarded ?? {}, forwardHeaders ?? [])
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
