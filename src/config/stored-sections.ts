/** Reads a section that arrives through the API, with the rules of a file. It expands no variable and reads no file. */
import type { SettingSection } from '../model/cluster/settings.ts'
import type { AddressGuard } from '../std/os/address-guard.ts'
import { isObject } from '../std/is-object.ts'
import { treeOf } from './document/parse.ts'
import type { Config } from './schema.ts'
import {
  checkIssuer,
  checkRoleDefinitions,
  type AuthConfig,
  type JwtConfig,
  type LoginConfig,
} from './sections/auth.ts'
import { checkPolicies, type PolicyConfig } from './sections/policies.ts'
import { Source } from './source.ts'
import { validateSettings } from './validate.ts'
import { setAt, valueAt } from './values.ts'

/** With their defaults. */
export type SectionValues = {
  readonly 'auth.roles': AuthConfig['roles']
  readonly 'auth.jwt': JwtConfig
  readonly 'auth.login': LoginConfig
  readonly policies: readonly PolicyConfig[]
  readonly alerts: Config['alerts']
  readonly llm: Config['llm']
  readonly 'audit.arguments': boolean
}

/** The stored sections, as the features that put them into force see them. */
export type StoredSections = {
  /** Undefined if it is not stored, or if this node cannot use it. It is the same object until it changes. */
  get<Section extends SettingSection>(section: Section): SectionValues[Section] | undefined
  /** The issuer for which `auth.login` was stored. Its secret goes to no other. */
  readonly loginIssuer: string | undefined
  /** The log index of the last change, or 0. */
  readonly revision: number
  /** Every request to a stored address must pass it. */
  readonly guard: AddressGuard
  onChanged(sections: readonly SettingSection[], listener: () => void): void
}

export type ReadSections = {
  /** Has the problems and warnings, and takes further ones. */
  readonly source: Source
  /** As given, without the keys that have no value. */
  readonly written: Partial<Record<SettingSection, unknown>>
  /** Empty if the source has a problem. */
  readonly values: Partial<SectionValues>
}

export function readSections(given: Partial<Record<SettingSection, unknown>>): ReadSections {
  const source = new Source({ kind: 'object' }, { env: {} })
  const document = {}
  for (const [section, value] of Object.entries(given)) setAt(document, section.split('.'), literal(value))
  const isWellFormed = source.read(treeOf(document), () => undefined)
  const partsOf = (whole: unknown): object =>
    Object.fromEntries(Object.keys(given).map((section) => [section, valueAt(whole, section.split('.'))]))
  const written = partsOf(structuredClone(source.values))
  const parsed = isWellFormed ? validateSettings(source) : null
  if (parsed !== null) {
    checkRoleDefinitions(parsed.auth.roles, source)
    checkIssuer(parsed.auth, source)
    checkPolicies(parsed.policies ?? [], null, source)
  }
  return { source, written, values: source.problems.size === 0 ? partsOf(parsed) : {} }
}

function literal(value: unknown): unknown {
  if (typeof value === 'string') return value.replaceAll(/\$\{[^}]*\}?/g, (reference) => `$${reference}`)
  if (Array.isArray(value)) return value.map(literal)
  return isObject(value) ? Object.fromEntries(Object.entries(value).map(([key, each]) => [key, literal(each)])) : value
}
