/** The `forwardHeaders` and `identityHeaders` keys of an HTTP server. */
import { z } from 'zod'
import { identityFields } from '../../model/caller-headers.ts'
import { structure } from '../keys.ts'
import type { Source } from '../source.ts'

const headersMax = 32

export const forwardHeadersKey = structure(z.array(z.string()).max(headersMax).nullable().default(null), {
  about: "headers of the client's request that are passed on to url",
  expected: `a list of at most ${headersMax} header names, for example [X-Tenant]`,
})

export const identityHeadersKey = structure(z.record(z.string(), z.enum(identityFields)).nullable().default(null), {
  about: 'headers that tell url who is calling',
  expected: `a map from header names to ${identityFields.join(' or ')}, for example {X-User: principal}`,
})

type HeaderKeys = {
  readonly headers: Readonly<Record<string, string>>
  readonly forwardHeaders: z.output<typeof forwardHeadersKey>
  readonly identityHeaders: z.output<typeof identityHeadersKey>
}

/** Each header has one source, so that a client can replace neither an identity nor a configured value. */
export function checkCallerHeaders(path: readonly string[], server: HeaderKeys, source: Source): void {
  const sources = new Map(Object.keys(server.headers).map((name) => [canonical(name), 'headers']))
  const check = (key: string, step: string | number, name: string): void => {
    const problem = nameProblem(name, sources.get(canonical(name)))
    if (problem !== null) source.reject([...path, key, step], problem)
    sources.set(canonical(name), key)
  }
  for (const name of Object.keys(server.identityHeaders ?? {})) check('identityHeaders', name, name)
  for (const [index, name] of (server.forwardHeaders ?? []).entries()) check('forwardHeaders', index, name)
}

function nameProblem(name: string, usedIn: string | undefined): string | null {
  if (!/^[A-Za-z0-9][\w.-]{0,127}$/.test(name))
    return 'expected one header name of 1 to 128 letters, digits or . _ -, without wildcards'
  if (credentialHeaders.test(canonical(name)))
    return `${name} carries a client's own credential, which never reaches a server; use oauth.grant: token_exchange or \${personal:NAME}`
  if (transportHeaders.test(canonical(name)))
    return `${name} belongs to the HTTP or MCP transport; choose another header`
  return usedIn === undefined ? null : `${name} is already in ${usedIn}; keep one`
}

/** Servers behind CGI or WSGI cannot tell these separators apart. */
function canonical(name: string): string {
  return name.toLowerCase().replaceAll(/[_.]/g, '-')
}

const credentialHeaders = /^(?:(?:proxy-)?authorization|x-api-key|(?:set-)?cookie2?)$/
const transportHeaders =
  /^(?:accept(?:-encoding)?|(?:proxy-)?connection|content-.*|expect|host|keep-alive|last-event-id|mcp-.*|te|trailer|transfer-encoding|upgrade)$/
