/** Compares two versions of a section, and finds whom each difference affects. */
import type { JwtConfig } from '../../../config/sections/auth.ts'
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { keyNameOf, type Principal } from '../../../model/identity/principal.ts'
import { isObject } from '../../../std/is-object.ts'
import { sameValue } from '../../../std/same-value.ts'
import { wildcardMatcher } from '../../../std/text/wildcard.ts'
import type { Grants } from '../../security/access/core/grants.ts'
import type { Policy } from '../../security/access/core/policy.ts'
import { settingsIn, type Setting } from './sections.ts'

export type Difference = Pick<Setting, 'section' | 'name'> & {
  readonly action: 'add' | 'change' | 'remove' | 'reorder'
  readonly keys: readonly string[]
  /** Before and after, as far as they exist. */
  readonly values: readonly unknown[]
}

export function differencesIn(section: string, before: unknown, after: unknown): Difference[] {
  const byName = (value: unknown): Map<string | null, unknown> =>
    new Map(settingsIn(section, value).map((setting) => [setting.name, setting.value]))
  const old = byName(before)
  const next = byName(after)
  const differences = [...new Set([...next.keys(), ...old.keys()])].flatMap((name): Difference[] => {
    const was = old.get(name)
    const is = next.get(name)
    if (was === undefined) return [{ section, name, action: 'add', keys: [], values: [is] }]
    if (is === undefined) return [{ section, name, action: 'remove', keys: [], values: [was] }]
    const keys = differingKeys(was, is)
    // A setting that is a single value has no keys to name.
    return keys.length === 0 ? [] : [{ section, name, action: 'change', keys: keys.filter(Boolean), values: [was, is] }]
  })
  const order = (of: typeof old, other: typeof old): unknown[] => [...of.keys()].filter((name) => other.has(name))
  if (section !== 'policies' || sameValue(order(old, next), order(next, old))) return differences
  return [...differences, { section, name: null, action: 'reorder', keys: [], values: [...next.values()] }]
}

function differingKeys(before: unknown, after: unknown, path: readonly string[] = []): string[] {
  if (!isObject(before) || !isObject(after)) return sameValue(before ?? null, after ?? null) ? [] : [path.join('.')]
  const names = new Set([...Object.keys(before), ...Object.keys(after)])
  return [...names].flatMap((name) => differingKeys(before[name], after[name], [...path, name]))
}

export type Affected = { readonly keys: readonly string[]; readonly tokens: boolean }

/** `policies` are the access rules before and after the change. */
export function affectedBy(difference: Difference, policies: readonly Policy[], catalog: Catalog): Affected {
  const { section, name, values } = difference
  const principals = [...(policies[0]?.activeKeys.values() ?? [])]
  const jwts = policies.flatMap(({ jwt }): JwtConfig[] => (jwt === null ? [] : [jwt]))
  const keysWith = (test: (principal: Principal) => boolean): string[] => [
    ...new Set(principals.filter(test).flatMap(({ id }) => keyNameOf(id) ?? [])),
  ]
  if (section === 'auth.roles')
    return { keys: keysWith(({ roles }) => roles.includes(name ?? '')), tokens: jwts.length > 0 }
  if (section !== 'policies') return { keys: [], tokens: section.startsWith('auth.') }
  const matchers = (values as PolicyConfig[]).flatMap(({ tools }) => tools.map((pattern) => wildcardMatcher(pattern)))
  const tools = [...catalog.servers.values()]
    .flatMap((server) => server.tools.entries)
    .filter(({ server, own }) => matchers.some((matches) => matches(`${server}__${own}`) || matches(own)))
  const known = new Map<Grants, boolean>()
  const reaches = (grants: Grants): boolean => {
    const mayCall = (): boolean =>
      grants.groups.length > 0 || tools.some(({ server, own }) => grants.allowsName('tools', server, own, true))
    if (!known.has(grants)) known.set(grants, tools.length > 0 && mayCall())
    return known.get(grants) === true
  }
  return {
    keys: keysWith((principal) => policies.some((policy) => reaches(policy.grantsOf(principal)))),
    tokens: jwts.length > 0 && tools.length > 0,
  }
}
