/** Reads a person from the claims of a token that was verified. */
import type { JwtConfig } from '../../../../config/sections/auth.ts'
import type { Principal } from '../../../../model/principal.ts'
import { isObject } from '../../../../std/is-object.ts'

type Claims = Readonly<Record<string, unknown>>

/** What the list of people shows. It gives no right, and does not travel with calls. */
export type Profile = { readonly name: string | null; readonly issuedAt: number }

const usualNameClaims = ['name', 'email', 'preferred_username']
const nameLengthMax = 256

export function principalOfClaims(claims: Claims, config: JwtConfig): Principal {
  const { issuer, rolesClaim, defaultRoles } = config
  const roles = [...new Set([...rolesOfClaim(claimAt(claims, rolesClaim), config), ...defaultRoles])]
  return {
    id: idOfClaims(claims),
    issuer,
    roles,
    expiresAt: Number(claims['exp'] ?? 0) * 1000,
    ...(config.claims && { claims: chosenClaims(claims, config.claims) }),
    ...(isOmitted(claims, rolesClaim) && { omittedClaim: rolesClaim }),
  }
}

export function idOfClaims(claims: Claims): string {
  return `jwt:${String(claims['sub'] ?? claims['client_id'])}`
}

/** The claims of a JWT that was verified earlier, or that came straight from the issuer. */
export function claimsIn(token: string): Claims {
  return JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString()) as Claims
}

/** Users often choose their own names, so characters that could disguise the text around a name are dropped. */
export function profileOfClaims(claims: Claims, { nameClaim }: JwtConfig): Profile {
  const name = (nameClaim === undefined ? usualNameClaims : [nameClaim])
    .map((claim) => claimAt(claims, claim))
    .map((value) => (typeof value === 'string' ? value.slice(0, nameLengthMax) : ''))
    .map((text) => text.replaceAll(/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]+/gu, ' ').trim())
    .find(Boolean)
  return { name: name ?? null, issuedAt: typeof claims['iat'] === 'number' ? claims['iat'] * 1000 : 0 }
}

export function hasRolesClaim(claims: Claims, { rolesClaim }: JwtConfig): boolean {
  return claimAt(claims, rolesClaim) !== null
}

/** The value is a list or a space-separated string. A string that the map has as a whole is one group with spaces in its name. */
export function rolesOfClaim(value: unknown, { roleMap }: Pick<JwtConfig, 'roleMap'>): string[] {
  const isMapped = (each: string): boolean => roleMap !== undefined && Object.hasOwn(roleMap, each)
  const listed: unknown = typeof value === 'string' ? (isMapped(value) ? [value] : value.split(' ')) : value
  const values = Array.isArray(listed) ? listed.filter((each): each is string => typeof each === 'string') : []
  if (roleMap === undefined) return values.filter(Boolean)
  return values.filter(isMapped).flatMap((each) => roleMap[each] ?? [])
}

/** OpenID Connect lists a claim that is held elsewhere in `_claim_names`. In some flows, Microsoft Entra sends `hasgroups` instead. */
function isOmitted(claims: Claims, claim: string): boolean {
  if (claimAt(claims, claim) !== null) return false
  return memberOf(claims['_claim_names'], claim) !== null || (claim === 'groups' && claims['hasgroups'] === true)
}

function memberOf(at: unknown, name: string): unknown {
  return isObject(at) && Object.hasOwn(at, name) ? at[name] : null
}

/** `claim` is a name, which may contain dots, or else a dotted path. */
function claimAt(claims: Claims, claim: string): unknown {
  return memberOf(claims, claim) ?? claim.split('.').reduce(memberOf, claims)
}

/** Each keeps the name under which it is listed. One that the token lacks is absent, so a condition that reads it denies. */
function chosenClaims(claims: Claims, names: readonly string[]): Record<string, unknown> {
  return Object.fromEntries(
    names.map((name) => [name, claimAt(claims, name)] as const).filter(([, each]) => each !== null),
  )
}
