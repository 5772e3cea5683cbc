/** The `auth.authorizationServer` key: the cluster issues its own tokens to MCP clients. */
import { z } from 'zod'
import { optionalFlag, optionalWholeNumber, structure, textList, wholeNumber } from '../keys.ts'
import type { Source } from '../source.ts'
import { assertionsKey, checkAssertions, declaredAssertions, type AssertionSettings } from './assertions.ts'
import type { AuthConfig } from './auth.ts'

const dayMs = 86_400_000
const lifetime = { unit: 'milliseconds', min: 1000 }

const settings = z.strictObject({
  accessTokenMs: wholeNumber({ ...lifetime, default: 3_600_000, max: 30 * dayMs, about: 'life of an access token' }),
  refreshTokenMs: wholeNumber({
    ...lifetime,
    default: 30 * dayMs,
    max: 3650 * dayMs,
    about: 'how long a grant lasts without a refresh',
  }),
  allowRedirects: textList({
    about: 'where clients may receive codes; empty allows any',
    expected:
      'a list of hosts or URIs, for example [localhost, claude.ai, "https://app.example.org/oauth/*", "cursor://*"]',
    test: isRedirectPattern,
  }),
  clientDocuments: optionalFlag('accept the URL of a metadata document as a client ID; unset means true'),
  refreshGraceMs: optionalWholeNumber({
    ...lifetime,
    min: 0,
    max: dayMs,
    about: "how long a used refresh token still yields the grant's current tokens; unset means an hour",
  }),
  assertions: assertionsKey,
})

type Written = z.output<typeof settings>

export type AuthorizationServerConfig = Omit<Written, 'clientDocuments' | 'refreshGraceMs' | 'assertions'> & {
  readonly assertions?: AssertionSettings
  readonly clientDocuments?: boolean
  readonly refreshGraceMs?: number
}

/**
 * Leaves out the newer keys unless they are set, so that an unchanged file declares what it did in earlier releases.
 */
export function declaredSettings(written: Written): AuthorizationServerConfig {
  const { clientDocuments, refreshGraceMs, assertions: given, ...older } = written
  return {
    ...older,
    ...(clientDocuments !== null && { clientDocuments }),
    ...(refreshGraceMs !== null && { refreshGraceMs }),
    ...(given && { assertions: declaredAssertions(given) }),
  }
}

export const refreshGraceDefaultMs = 3_600_000

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const authorizationServerKey = structure(z.preprocess(fromFlag, settings.nullable()).default(null), {
  about: 'issue tokens to MCP clients, whose users sign in with a key or at auth.login',
  expected:
    'true, false or a map {accessTokenMs, refreshTokenMs, refreshGraceMs, allowRedirects, clientDocuments, assertions}',
})

export function checkAuthorizationServer(auth: AuthConfig, source: Pick<Source, 'reject' | 'warn'>): void {
  const { authorizationServer: server, jwt, login } = auth
  const path = ['auth', 'authorizationServer']
  if (server === null) return
  if (server.refreshTokenMs < server.accessTokenMs)
    source.reject([...path, 'refreshTokenMs'], `expected at least accessTokenMs (${server.accessTokenMs})`)
  if (server.assertions !== null) checkAssertions(server.assertions, source)
  if (jwt !== null && login === null && server.assertions === null)
    source.warn(path, 'asks the users of MCP clients for an API key; add auth.login to let them sign in at the issuer')
}

/** A final `*` must not extend the host, or `https://example.org*` would also match `https://example.org.evil.test`. */
function isRedirectPattern(pattern: string): boolean {
  if (!pattern.includes(':/')) return /^(?:\*\.)?(?:[\w.-]+|\[[\da-f:]+\])(?::\d+)?$/i.test(pattern)
  if (/\s|\*./.test(pattern)) return false
  if (!pattern.endsWith('*')) return URL.canParse(pattern)
  return !/^https?:/i.test(pattern) || /^https?:\/\/[^/]+\//.test(pattern)
}
