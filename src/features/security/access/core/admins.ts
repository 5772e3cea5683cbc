/**
 * Says who is an admin under a policy. Every guard against losing the last admin asks here.
 *
 * A key's roles are known. A user's roles come with each token, so the cluster has only what their last token showed,
 * and checks that again with the policy's mapping.
 */
import type { JwtConfig } from '../../../../config/sections/auth.ts'
import { isMachineKey } from '../../../../model/identity/machine-key.ts'
import { keyNameOf } from '../../../../model/identity/principal.ts'
import { isInRealm } from '../../../../model/identity/realm.ts'
import type { Admin } from '../state.ts'
import { readingOf, rolesOfClaim, type RoleGrounds } from './claims.ts'
import type { Policy } from './policy.ts'

export type SeenUser = {
  readonly id: string
  readonly issuer?: string | null | undefined
  readonly roles: readonly string[]
  readonly grounds?: RoleGrounds | undefined
}

/** The keys and the users that are admins under `policy`. `present` is the policy in force, if that is another one. */
export function knownAdmins(policy: Policy, users: readonly SeenUser[] = [], present = policy): Admin[] {
  const keys = [...policy.activeKeys.values()].filter(
    (key) => policy.grantsOf(key).has('admin') && !isMachineKey(keyNameOf(key.id)),
  )
  return [...keys, ...users.filter((user) => isAdminUser(user, policy, present))].map(({ id, roles }) => ({
    id,
    roles,
  }))
}

/**
 * Whether some token of the issuer would make its user an admin. With `roleMap`, only the roles that it names can be
 * had.
 */
export function issuerMakesAdmins(policy: Policy): boolean {
  const { jwt } = policy
  if (jwt?.roleMap === undefined) return jwt !== null
  return givesAdmin(policy, Object.keys(jwt.roleMap))
}

function isAdminUser(user: SeenUser, policy: Policy, present: Policy): boolean {
  const { jwt } = policy
  const earlier = present.jwt
  if (jwt === null || earlier === null || !user.id.startsWith('jwt:')) return false
  if (policy.isBarred(user.id) || !isInRealm(user, jwt) || !acceptsSameTokens(earlier, jwt)) return false
  const { grounds, roles } = user
  if (grounds !== undefined) return givesAdmin(policy, grounds.reading === readingOf(jwt) ? grounds.values : [])
  if (earlier.roleMap === undefined)
    return givesAdmin(
      policy,
      roles.filter((role) => !earlier.defaultRoles.includes(role)),
    )
  // The user's groups are not known, so each group that may have made them an admin must still do so.
  const possibleGroups = Object.entries(earlier.roleMap)
    .filter(([group, given]) => givesAdmin(present, [group]) && given.every((role) => roles.includes(role)))
    .map(([group]) => group)
  const isInOne = possibleGroups.length > 0 && !givesAdmin(present, [])
  return isInOne ? possibleGroups.every((group) => givesAdmin(policy, [group])) : givesAdmin(policy, [])
}

/** `values` are those of a token's claim of roles. */
function givesAdmin(policy: Policy, values: readonly string[]): boolean {
  const { jwt } = policy
  const roles = jwt === null ? [] : [...rolesOfClaim(values, jwt), ...jwt.defaultRoles]
  return policy.grantsOf({ id: '', roles }).has('admin')
}

function acceptsSameTokens(before: JwtConfig, after: JwtConfig): boolean {
  const keepsAudiences = [before.audience].flat().every((audience) => [after.audience].flat().includes(audience))
  return keepsAudiences && before.jwksUrl === after.jwksUrl && readingOf(before) === readingOf(after)
}
