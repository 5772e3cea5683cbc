/** Helpers for `canAccess`. */
import { UserError } from '../errors.ts'
import type { FastMCPSessionAuth } from './types.ts'

type Check<Auth> = (auth: Auth) => boolean

// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- callers may pass a type argument
export function requireAuth<Auth extends FastMCPSessionAuth>(auth: Auth): boolean {
  return auth !== undefined && auth !== null
}

/** `auth.role` must be one of these. */
export function requireRole<Auth extends FastMCPSessionAuth>(...roles: string[]): Check<Auth> {
  return (auth) => roles.some((role) => role === auth?.['role'])
}

/** `auth.scopes`, an array or a set, must have all of these. */
export function requireScopes<Auth extends FastMCPSessionAuth>(...scopes: string[]): Check<Auth> {
  return (auth) => {
    const granted = auth?.['scopes']
    if (!Array.isArray(granted) && !(granted instanceof Set)) return false
    return scopes.every((scope) => [...(granted as Iterable<unknown>)].includes(scope))
  }
}

export function requireAll<Auth extends FastMCPSessionAuth>(...checks: (Check<Auth> | boolean)[]): Check<Auth> {
  return (auth) => checks.every((check) => passes(check, auth))
}

export function requireAny<Auth extends FastMCPSessionAuth>(...checks: (Check<Auth> | boolean)[]): Check<Auth> {
  return (auth) => checks.some((check) => passes(check, auth))
}

export type OAuthSession = {
  accessToken: string
  idToken?: string
  refreshToken?: string
  expiresAt?: number
  scopes?: string[]
  claims?: Record<string, unknown>
}
export type GoogleSession = OAuthSession & { email?: string }
export type GitHubSession = OAuthSession & { username?: string }
export type AzureSession = OAuthSession & { upn?: string }

/** Casts the session data, or throws if there is none. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the session's type
export function getAuthSession<Session extends OAuthSession = OAuthSession>(session: FastMCPSessionAuth): Session {
  if (!session) throw new UserError('the session is not authenticated')
  return session as Session
}

function passes<Auth>(check: Check<Auth> | boolean, auth: Auth): boolean {
  const answer: unknown = typeof check === 'function' ? check(auth) : check
  // A promise is truthy, and would admit everybody.
  if (answer instanceof Promise) throw new TypeError('requireAll and requireAny take only synchronous checks')
  return Boolean(answer)
}
