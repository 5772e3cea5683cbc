/** The `auth.authorizationServer` key: the cluster issues its own tokens to MCP clients. */
import { z } from 'zod'
import { accessNamePattern } from '../../model/principal.ts'
import { optionalFlag, optionalWholeNumber, requiredText, structure, textList, wholeNumber } from '../keys.ts'
import type { Source } from '../source.ts'
import type { AuthConfig } from './auth.ts'

const dayMs = 86_400_000
const lifetime = { unit: 'milliseconds', min: 1000 }

const client = z.strictObject({
  id: requiredText({
    about: 'the client_id that assertions name',
    expected: 'a client ID of 1 to 512 printable ASCII characters',
    test: (value) => /^[ -~]{1,512}$/.test(value),
  }),
  secret: requiredText({ about: "the client's secret", expected: 'a secret that is not empty', test: Boolean }),
})

const assertions = z.strictObject({
  clients: structure(z.array(client).max(1000).default([]), {
    about: 'the clients that may present assertions',
    expected: 'a list of at most 1000 entries {id, secret}',
  }),
  roles: textList({
    about: "roles beside those that an assertion's claims yield",
    expected: 'a list of role names, for example [client]',
    test: (value) => accessNamePattern.test(value),
  }),
})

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
  assertions: structure(assertions.nullable().default(null), {
    about: 'accept identity assertions (ID-JAG) of auth.jwt.issuer',
    expected: 'a map {clients, roles}',
  }),
})

type Written = z.output<typeof settings>

export type AuthorizationServerConfig = Omit<Written, 'clientDocuments' | 'refreshGraceMs' | 'assertions'> & {
  readonly assertions?: AssertionSettings
  readonly clientDocuments?: boolean
  readonly refreshGraceMs?: number
}

/** As it is replicated. `sealed` has a hash of each client's secret, in the order of `clients`. */
export type AssertionSettings = {
  readonly clients: readonly string[]
  readonly roles: readonly string[]
  readonly sealed?: string
}

/** Leaves out the newer keys unless they are set, so that an unchanged file declares what it did in earlier releases. */
export function declaredSettings(written: Written): AuthorizationServerConfig {
  const { clientDocuments, refreshGraceMs, assertions: given, ...older } = written
  return {
    ...older,
    ...(clientDocuments !== null && { clientDocuments }),
    ...(refreshGraceMs !== null && { refreshGraceMs }),
    ...(given && { assertions: { clients: given.clients.map(({ id }) => id), roles: given.roles } }),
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
  if (server.assertions?.clients.length === 0)
    source.reject([...path, 'assertions', 'clients'], 'expected at least one client {id, secret}')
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
