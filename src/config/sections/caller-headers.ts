/** The `forwardHeaders` and `identityHeaders` keys of an HTTP server. */
import { z } from 'zod'
import { forwardedPairs, forwardsAuthorization, identityFields } from '../../model/identity/caller-headers.ts'
import { basicAuthorization } from '../../model/identity/url-credentials.ts'
import { structure } from '../keys.ts'
import type { Source } from '../source.ts'

const headersMax = 32

const forwardHeaders = z.union([
  z.array(z.string()).max(headersMax),
  z.record(z.string(), z.string()).refine((names) => Object.keys(names).length <= headersMax),
])

export const forwardHeadersKey = structure(forwardHeaders.nullable().default(null), {
  about: "headers of the client's request that are passed on to url",
  expected: `a list of at most ${headersMax} header names, for example [X-Tenant], or a map to the server's names, for example {X-Token: Authorization}`,
})

export const identityHeadersKey = structure(z.record(z.string(), z.enum(identityFields)).nullable().default(null), {
  about: 'headers that tell url who is calling',
  expected: `a map from header names to ${identityFields.join(' or ')}, for example {X-User: principal}`,
})

type HeaderKeys = {
  readonly url: string | null
  readonly endpoints: readonly { readonly url: string }[]
  readonly oauth: object | null
  readonly headers: Readonly<Record<string, string>>
  readonly forwardHeaders: z.output<typeof forwardHeadersKey>
  readonly identityHeaders: z.output<typeof identityHeadersKey>
}

/** Each header has one source, so that a client can replace neither an identity nor a configured value. */
export function checkCallerHeaders(path: readonly string[], server: HeaderKeys, source: Source): void {
  const sources = new Map(Object.keys(server.headers).map((name) => [canonical(name), 'headers']))
  if (forwardsAuthorization(server.forwardHeaders)) {
    if (server.oauth !== null) sources.set('authorization', 'oauth')
    const urls = [server.url ?? '', ...server.endpoints.map(({ url }) => url)]
    if (urls.some((url) => URL.canParse(url) && basicAuthorization(url))) sources.set('authorization', 'the URL')
  }
  const check = (key: string, step: string | number, from: string, to: string): void => {
    const usedIn = sources.get(canonical(to))
    const problem =
      nameProblem(from) ??
      (serverCredentialHeaders.test(canonical(to)) ? null : nameProblem(to)) ??
      (usedIn === undefined ? null : `${to} is already in ${usedIn}; keep one`)
    if (problem !== null) source.reject([...path, key, step], problem)
    sources.set(canonical(to), key)
  }
  for (const name of Object.keys(server.identityHeaders ?? {})) check('identityHeaders', name, name, name)
  for (const [index, [from, to]] of forwardedPairs(server.forwardHeaders).entries())
    check('forwardHeaders', Array.isArray(server.forwardHeaders) ? index : from, from, to)
}

function nameProblem(name: string): string | null {
  if (!/^[A-Za-z0-9][\w.-]{0,127}$/.test(name))
    return 'expected one header name of 1 to 128 letters, digits or . _ -, without wildcards'
  if (credentialHeaders.test(canonical(name)))
    return `${name} carries a client's own credential, which never reaches a server; use oauth.grant: token_exchange, \${personal:NAME}, or another header as in forwardHeaders: {X-Token: Authorization}`
  return transportHeaders.test(canonical(name))
    ? `${name} belongs to the HTTP or MCP transport; choose another header`
    : null
}

/** Servers behind CGI or WSGI cannot tell these separators apart. */
function canonical(name: string): string {
  return name.toLowerCase().replaceAll(/[_.]/g, '-')
}

const credentialHeaders = /^(?:(?:proxy-)?authorization|x-api-key|(?:set-)?cookie2?)$/
/** A client's header of another name may become one of these. */
const serverCredentialHeaders = /^(?:authorization|x-api-key)$/
const transportHeaders =
  /^(?:accept(?:-encoding)?|(?:proxy-)?connection|content-.*|expect|host|keep-alive|last-event-id|mcp-.*|te|trailer|transfer-encoding|upgrade)$/
