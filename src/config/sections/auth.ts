/** The `auth` section: API keys, the JWT issuer and roles. */
import { z } from 'zod'
import { groupNamePattern } from '../../model/server/group.ts'
import { accessNamePattern, builtinRoleNames } from '../../model/identity/principal.ts'
import { isEditableClaim } from '../../model/identity/realm.ts'
import { suggestion } from '../../std/text/suggestion.ts'
import { filled, optionalText, optionalWholeNumber, requiredText, structure, text, textList } from '../keys.ts'
import type { Source } from '../source.ts'
import { authorizationServerKey, checkAuthorizationServer } from './authorization-server.ts'
import { authorizationParametersKey, clientAuthMethodKey, redirectUriKey, resourceKey } from './oauth.ts'
import { rateLimitKey } from './rate-limit.ts'
import { isSecureUrl, secureUrl } from './secure-url.ts'

const name = {
  expected: 'a name of 1 to 64 letters, digits, spaces or . _ @ : / -',
  test: (value: string) => accessNamePattern.test(value),
}
const roleNames = { ...name, expected: 'a list of role names, for example [client]' }
const patterns = (about: string, example: string): ReturnType<typeof textList> =>
  textList({ ...filled, about, expected: `a list of patterns, for example ["${example}"]` })

const claimsMax = 32
const mappedValuesMax = 2000

const roleMap = z
  .record(z.string().min(1).max(1024), textList({ ...roleNames, about: 'the roles of this value' }))
  .refine((map) => Object.keys(map).length <= mappedValuesMax)

const apiKey = z.strictObject({
  name: requiredText({ ...name, about: 'name of the key' }),
  key: optionalText({
    about: 'the secret that clients send',
    expected: 'a string of 1 to 1024 ASCII characters without spaces',
    test: (value) => /^[\x21-\x7e]{1,1024}$/.test(value.trim()),
  }),
  sha256: optionalText({
    about: 'hash of the key, instead of the key',
    expected: '64 hexadecimal digits',
    test: (value) => /^[0-9a-f]{64}$/i.test(value),
  }),
  roles: textList({ ...roleNames, about: 'roles of the key' }),
})

const jwt = z.strictObject({
  issuer: requiredText({ ...filled, about: 'the iss claim of accepted tokens' }),
  audience: z
    .union([z.string().min(1), z.array(z.string().min(1)).min(1)], {
      error: 'expected the aud claim of accepted tokens: a string or a list, for example https://mcp.example.org/mcp',
    })
    .describe('the aud claim of accepted tokens'),
  audienceClaim: optionalText({ ...filled, about: 'the claim that holds the audience; aud if omitted' }),
  jwksUrl: optionalText({ ...secureUrl, about: "the issuer's public keys; discovered if omitted" }),
  subjectClaim: structure(z.string().min(1).max(256).optional(), {
    about: 'the claim that identifies a person; sub, or else client_id, if omitted',
    expected: 'the name of a claim that users cannot edit, for example oid',
  }),
  rolesClaim: text({ ...filled, default: 'roles', about: 'the claim that lists roles' }),
  roleMap: structure(roleMap.optional(), {
    about: 'the roles that each value of rolesClaim gives; once it is set, any other value gives none',
    expected: `a map of at most ${mappedValuesMax} groups to lists of roles, for example {staff: [client]}`,
  }),
  nameClaim: structure(z.string().min(1).max(256).optional(), {
    about: "the claim that is shown as a user's name; name, email or preferred_username if omitted",
    expected: 'the name of a claim, for example email',
  }),
  defaultRoles: textList({ ...roleNames, about: 'roles of every valid token' }),
  scopes: textList({ ...filled, expected: 'a list of scopes', about: 'scopes that clients should request' }),
  claims: structure(z.array(z.string().min(1).max(256)).max(claimsMax).optional(), {
    about: 'claims that policies and groups read as principal.claims',
    expected: `a list of at most ${claimsMax} claim names, for example [tenant]`,
  }),
})

const login = z.strictObject({
  clientId: requiredText({ ...filled, about: 'ID of the client that is registered at auth.jwt.issuer' }),
  clientSecret: optionalText({ ...filled, about: 'secret of that client' }),
  clientAuthMethod: clientAuthMethodKey,
  scopes: textList({ ...filled, expected: 'a list of scopes', about: 'scopes to request' }),
  resource: resourceKey,
  authorizationParameters: authorizationParametersKey,
  redirectUri: redirectUriKey,
  authorizationUrl: optionalText({ ...secureUrl, about: 'authorization endpoint; discovered if omitted' }),
  tokenUrl: optionalText({ ...secureUrl, about: 'token endpoint; discovered if omitted' }),
  revocationUrl: optionalText({ ...secureUrl, about: 'token revocation endpoint; discovered if omitted' }),
})

const role = z.strictObject({
  tools: patterns('tools that the role may call', 'sql__*'),
  resources: patterns('resource URIs that the role may read', 'file:///reports/*'),
  prompts: patterns('prompts that the role may get', 'sql__*'),
  groups: structure(z.array(z.string().regex(groupNamePattern)).min(1).optional(), {
    about: 'the only endpoints through which the role reaches tools, resources and prompts',
    expected: 'a list of one or more group names without wildcards, for example [support]',
  }),
  operations: patterns('API operations that the role may invoke', 'kv.*'),
  rateLimit: rateLimitKey,
})

export const authSection = z.strictObject({
  apiKeys: structure(z.array(apiKey).max(5000).default([]), {
    about: 'API keys',
    expected: 'a list of at most 5000 entries {name, key, roles}',
  }),
  jwt: structure(jwt.nullable().default(null), { about: 'the token issuer', expected: 'a map {issuer, audience}' }),
  login: structure(login.nullable().default(null), {
    about: 'the client with which the dashboard and the CLI sign in',
    expected: 'a map {clientId, clientSecret}',
  }),
  authorizationServer: authorizationServerKey,
  roles: structure(z.record(z.string(), role).default({}), {
    about: 'custom roles',
    expected: 'a map of role names to {tools, resources, prompts, groups, operations, rateLimit}',
  }),
  staleMaxMs: optionalWholeNumber({
    about: 'how long a node serves requests without confirming its access rules with a quorum; 0 for no limit',
    unit: 'milliseconds',
    min: 0,
    max: 30 * 86_400_000,
  }),
})

export type AuthConfig = z.output<typeof authSection>
/** A replicated section has `audienceClaim` only if it is set. */
export type JwtConfig = Omit<z.output<typeof jwt>, 'audienceClaim'> & { readonly audienceClaim?: string | null }
export type LoginConfig = z.output<typeof login>

export function hasAuthentication(auth: AuthConfig): boolean {
  return auth.apiKeys.length > 0 || auth.jwt !== null
}

/** The lists of roles that the issuer's settings name, with their paths below `auth.jwt`. */
export function rolesGivenBy(
  jwt: Partial<Pick<JwtConfig, 'defaultRoles' | 'roleMap'>> | null | undefined,
): { readonly path: string[]; readonly roles: readonly string[] }[] {
  const mapped = Object.entries(jwt?.roleMap ?? {}).map(([value, roles]) => ({ path: ['roleMap', value], roles }))
  return [{ path: ['defaultRoles'], roles: jwt?.defaultRoles ?? [] }, ...mapped]
}

type Findings = Pick<Source, 'reject' | 'warn'>

export function checkAuth(auth: AuthConfig, source: Findings): void {
  const known = [...new Set([...builtinRoleNames, ...Object.keys(auth.roles)])]
  const checkRoles = (roles: readonly string[], path: (string | number)[]): void => {
    for (const each of roles.filter((role) => !known.includes(role)))
      source.warn(
        path,
        `the role "${each}" is not in this file, and grants nothing unless the cluster has it${suggestion(each, known)}`,
      )
  }
  if (auth.staleMaxMs !== null && auth.staleMaxMs > 0 && auth.staleMaxMs < 1000)
    source.reject(['auth', 'staleMaxMs'], 'expected at least 1000 milliseconds, or 0 for no limit')
  checkAuthorizationServer(auth, source)
  const secrets = new Set<string | null>()
  for (const [index, { key, sha256, roles }] of auth.apiKeys.entries()) {
    const path = ['auth', 'apiKeys', index]
    if ((key === null) === (sha256 === null)) source.reject(path, 'set exactly one of key and sha256')
    else if (secrets.has(key ?? sha256)) source.reject(path, 'an earlier entry has the same key; use a different one')
    secrets.add(key ?? sha256)
    if (key !== null && key.length < 16)
      source.warn([...path, 'key'], 'is short enough to guess; generate a key with: openssl rand -hex 32')
    if (roles.length === 0) source.warn(path, 'has no roles, so it can use nothing; add roles: [client]')
    checkRoles(roles, [...path, 'roles'])
  }
  for (const { path, roles } of rolesGivenBy(auth.jwt)) checkRoles(roles, ['auth', 'jwt', ...path])
  checkRoles(auth.authorizationServer?.assertions?.roles ?? [], ['auth', 'authorizationServer', 'assertions', 'roles'])
  for (const [scope, roles] of Object.entries(auth.authorizationServer?.assertions?.scopes ?? {}))
    checkRoles(roles, ['auth', 'authorizationServer', 'assertions', 'scopes', scope])
  if (auth.login !== null && auth.jwt === null)
    source.reject(['auth', 'login'], 'needs auth.jwt in the same file, which names the issuer')
  checkIssuer(auth, source)
  checkRoleDefinitions(auth.roles, source)
}

export function checkIssuer(
  { jwt, login }: { readonly jwt: JwtConfig | null; readonly login: LoginConfig | null },
  source: Findings,
): void {
  if (jwt?.subjectClaim !== undefined && isEditableClaim(jwt.subjectClaim))
    source.warn(
      ['auth', 'jwt', 'subjectClaim'],
      `a user who can change their ${jwt.subjectClaim} becomes another person; choose a fixed claim, such as oid or uid`,
    )
  if (jwt === null || isSecureUrl(jwt.issuer)) return
  if (jwt.jwksUrl === null)
    source.reject(['auth', 'jwt', 'issuer'], `expected ${secureUrl.expected}; otherwise set jwksUrl`)
  if (login !== null && !(login.authorizationUrl && login.tokenUrl))
    source.reject(['auth', 'login'], 'needs authorizationUrl and tokenUrl, because auth.jwt.issuer is not an https URL')
}

export function checkRoleDefinitions(roles: AuthConfig['roles'], source: Findings): void {
  for (const [each, { rateLimit: _, ...lists }] of Object.entries(roles)) {
    const path = ['auth', 'roles', each]
    if (!name.test(each)) source.reject(path, `expected ${name.expected}`)
    if (builtinRoleNames.includes(each) && Object.values(lists).flat().length > 0)
      source.reject(path, 'a built-in role accepts only rateLimit; choose another name for a custom role')
  }
}
