/**
 * Validates sections of settings before the cluster stores them. Each must pass the same schema as in a node's file,
 * and the change must not leave the cluster without an admin.
 */
import { rolesGivenBy } from '../../config/sections/auth.ts'
import { problemsShownMax, problemText } from '../../config/source.ts'
import { readSections, type SectionValues } from '../../config/stored-sections.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { systemContext, type Principal } from '../../model/identity/principal.ts'
import { keptSecret, settingSections, type SettingSection } from '../../model/cluster/settings.ts'
import { isObject } from '../../std/is-object.ts'
import { sameValue } from '../../std/same-value.ts'
import { knownAdmins } from '../security/access/core/admins.ts'
import { principalOf, type Policy, type StoredAccess } from '../security/access/core/policy.ts'
import { misnamedKeys } from '../security/policies/core/misnamed-keys.ts'
import { keysWithVariables, withSecrets } from './core/secrets.ts'
import { addressesIn, isStorableAt, sectionRules, settingsIn } from './core/sections.ts'
import { sectionBytesMax } from './operations.ts'
import type { SettingsPorts } from './ports.ts'

/** Null deletes a section. */
export type GivenSections = Partial<Record<SettingSection, unknown>>

export type Checked = {
  /** Undefined `written` and `value` delete the section. */
  readonly sections: readonly { readonly section: SettingSection; readonly written: unknown; readonly value: unknown }[]
  /** The issuer for which the sign-in client is stored. */
  readonly loginIssuer: string | undefined
  /** The access rules after the change. */
  readonly policy: Policy
  readonly warnings: readonly string[]
}

/** `without` are files that end with the change. */
export function checkSections(
  ports: Pick<SettingsPorts, 'stored' | 'access'>,
  given: GivenSections,
  without: readonly string[] = [],
): Checked {
  const { stored, access } = ports
  const names = settingSections.filter((section) => given[section] !== undefined)
  const restored = new Map(
    names
      .filter((section) => !isEmpty(section, given[section]))
      .map((section) => [section, restore(ports, section, given[section])]),
  )
  const tooNew = restored.keys().find((section) => !isStorableAt(section, stored.state.featureLevel))
  if (tooNew !== undefined)
    throw new OperatingError(
      'upgrade-required',
      `${tooNew} can be stored from feature level ${sectionRules[tooNew].level}; upgrade every node first, or set it in each node's file`,
    )
  if (!access.current.isEnabled && [...restored.keys()].some((section) => section.startsWith('auth.')))
    throw new OperatingError(
      'conflict',
      'authentication is off, and a stored setting cannot turn it on; add a key to auth.apiKeys in a node\'s file first, or run "quorate init"',
    )
  const { source, written, values } = readSections(
    Object.fromEntries([...restored].map(([section, each]) => [section, each.written])),
  )
  if (source.problems.size > 0) throw invalid([...source.problems.values()].map((problem) => problemText(problem)))

  const loginIssuer = access.supposing(accessOf(names, values), without).jwt?.issuer
  const isLoginGiven = names.includes('auth.login')
  const policy = access.supposing({ ...accessOf(names, values), ...(isLoginGiven && { loginIssuer }) }, without)
  const problems = [...restored].flatMap(([section, { kept }]) => {
    const value = values[section] as SectionValues[typeof section]
    const hasMoved = (): boolean =>
      !sameValue(addressesIn(section, value), addressesIn(section, stored.read(section).value as typeof value)) ||
      (section === 'auth.login' && loginIssuer !== stored.loginIssuer)
    if (kept.length > 0 && hasMoved())
      return `${kept.join(', ')}: ${keptSecret} cannot keep a secret whose destination changes; give the value again`
    return stored.refusalOf(section, value) ?? []
  })
  if (values['auth.login'] !== undefined && policy.jwt === null)
    problems.push('auth.login: needs auth.jwt, which names the issuer')
  for (const { path, roles } of rolesGivenBy(values['auth.jwt']))
    for (const role of roles.filter((each) => !policy.roles.has(each)))
      problems.push(
        `auth.jwt.${path.join('.')}: unknown role "${role}"; expected one of ${[...policy.roles.keys()].join(', ')}`,
      )
  if (problems.length === 0) problems.push(...misnamedInPolicies(ports, values.policies ?? []))
  if (problems.length > 0) throw invalid(problems)

  const variables = [...restored.keys()].flatMap((section) => keysWithVariables(section, written[section]))
  const isLoginStranded = !isLoginGiven && access.current.storedLogin !== undefined && policy.storedLogin === undefined
  return {
    sections: names.map((section) => ({ section, written: written[section], value: values[section] })),
    loginIssuer,
    policy,
    warnings: [
      ...source.warnings,
      ...variables.map((key) => `${key}: a node never expands a variable in a stored setting, so it is used as text`),
      ...(isLoginStranded
        ? ['the stored auth.login belongs to the previous issuer, so sign-in ends; store it again']
        : []),
    ],
  }
}

/**
 * Throws if nobody would be known to be an admin afterwards. Which tokens an issuer gives out is known only for the
 * caller.
 */
export function requireAdmin({ access }: SettingsPorts, after: Policy, caller: Principal | null): void {
  const before = access.current
  if (!before.isEnabled || access.hasHook || caller?.id === systemContext.principal?.id) return
  if (knownAdmins(after, caller === null ? [] : [caller], before).length === 0)
    throw new OperatingError(
      'conflict',
      'this change could leave the cluster without an admin; first create an admin key with "quorate key create NAME --role admin"',
    )
}

/** A stored condition may have lost its key since, and must not stand in the way of other changes. */
function misnamedInPolicies(
  { stored, access }: Pick<SettingsPorts, 'stored' | 'access'>,
  policies: SectionValues['policies'],
): string[] {
  const earlier = stored.read('policies').value as SectionValues['policies'] | undefined
  const before = new Map(earlier?.map(({ name, when }) => [name, when]))
  const active = access.current.keys.flatMap((key) => (key.status === 'active' ? principalOf(key).id : []))
  const ids = [...active, ...access.invitedFreshKeys().map((name) => `key:${name}#`)]
  return policies.flatMap(({ name, when }) =>
    when === null || when === before.get(name)
      ? []
      : misnamedKeys(when, ids).map((problem) => `policy "${name}": ${problem}`),
  )
}

function restore(
  { stored }: Pick<SettingsPorts, 'stored'>,
  section: SettingSection,
  given: unknown,
): ReturnType<typeof withSecrets> {
  if (Buffer.byteLength(JSON.stringify(given)) > sectionBytesMax)
    throw new OperatingError('too-large', `${section} exceeds the limit of ${sectionBytesMax} bytes`)
  if (!sectionRules[section].isSealed) return { written: given, kept: [], missing: [] }
  const restored = withSecrets(section, given, stored.read(section).written)
  if (restored.missing.length === 0) return restored
  throw invalid(
    restored.missing.map(
      (key) =>
        `${key}: is a placeholder, and the cluster has no secret to keep; give the value, or ${keptSecret} alone for one that is stored`,
    ),
  )
}

function isEmpty(section: SettingSection, given: unknown): boolean {
  const hasShape =
    section === 'policies' ? sameValue(given, []) && Array.isArray(given) : section === 'auth.roles' && isObject(given)
  return given === null || (hasShape && settingsIn(section, given).length === 0)
}

function accessOf(names: readonly SettingSection[], values: Partial<SectionValues>): StoredAccess {
  const sections = names.filter((section) => section.startsWith('auth.'))
  return Object.fromEntries(sections.map((section) => [section.slice('auth.'.length), values[section]]))
}

function invalid(problems: readonly string[]): OperatingError {
  const shown = problems.slice(0, problemsShownMax)
  return new OperatingError('bad-request', `invalid settings: ${shown.join('\n')}`, { details: { problems: shown } })
}
