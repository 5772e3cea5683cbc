/**
 * The cluster can store some sections of the configuration, such as roles, policies and alerts. This file has the few
 * rules in which those sections differ, and splits a section into single settings, such as one role, and joins them
 * again.
 */
import type { SectionValues } from '../../../config/stored-sections.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import type { SettingSection } from '../../../model/cluster/settings.ts'
import { isObject } from '../../../std/is-object.ts'

type SectionRule<Value> = {
  /** It may hold secrets. */
  readonly isSealed: boolean
  /** The feature level from which it can be stored, if a node of the previous release would ignore it. */
  readonly level?: number
  /** The places that nodes send requests to, by key. Its secrets stay valid only while all of them stay the same. */
  readonly addresses: (value: Value) => Readonly<Record<string, string | null>>
}

const plain = { isSealed: false, addresses: () => ({}) }

export const sectionRules: { readonly [Section in SettingSection]: SectionRule<SectionValues[Section]> } = {
  'auth.roles': plain,
  policies: plain,
  // With `jwksUrl`, the issuer may be a mere name.
  'auth.jwt': { isSealed: false, addresses: ({ issuer, jwksUrl }) => (jwksUrl === null ? { issuer } : { jwksUrl }) },
  'auth.login': {
    isSealed: true,
    addresses: ({ authorizationUrl, tokenUrl, revocationUrl }) => ({ authorizationUrl, tokenUrl, revocationUrl }),
  },
  alerts: { isSealed: true, addresses: ({ webhook }) => ({ 'webhook.url': webhook.url }) },
  llm: { isSealed: true, addresses: ({ baseUrl }) => ({ baseUrl }) },
  'audit.arguments': { ...plain, level: levelOf.storedAuditArguments },
}

export const isStorableAt = (section: SettingSection, featureLevel: number): boolean =>
  (sectionRules[section].level ?? 0) <= featureLevel

export function addressesIn<Section extends SettingSection>(
  section: Section,
  value: SectionValues[Section],
): (readonly [key: string, url: string])[] {
  const addresses = Object.entries(sectionRules[section].addresses(value))
  return addresses.flatMap(([key, url]) =>
    url !== null && URL.canParse(url) ? [[`${section}.${key}`, url] as const] : [],
  )
}

/** One role or policy, or a whole section, whose `name` is null. */
export type Setting = {
  readonly section: string
  readonly name: string | null
  /** Null if it cannot be decrypted. */
  readonly value: unknown
  /** A file's sign-in client, as it is replicated. */
  readonly sealed?: string
}

/** `file` is a node's id, or the name of a lost file. */
export type DeclaredFile = { readonly file: string; readonly settings: readonly Setting[] }

export const keyOf = ({ section, name }: Pick<Setting, 'section' | 'name'>): string =>
  name === null ? section : `${section}.${name}`

/** A replicated `auth` section has further keys, which only a file can set. */
export const isStorable = ({ section }: Setting): boolean => Object.hasOwn(sectionRules, section)

/** By key, the files that have the setting. The last one is in force. */
export function filesByKey(files: readonly DeclaredFile[]): Map<string, (Setting & { readonly file: string })[]> {
  const byKey = new Map<string, (Setting & { readonly file: string })[]>()
  for (const { file, settings } of files)
    for (const setting of settings)
      byKey.set(keyOf(setting), [...(byKey.get(keyOf(setting)) ?? []), { ...setting, file }])
  return byKey
}

/** The parts of a section, as it is written or with its defaults. None if it is undefined. */
export function settingsIn(section: string, value: unknown): Setting[] {
  if (value === undefined || value === null) return []
  if (section === 'auth.roles') return Object.entries(value).map(([name, role]) => ({ section, name, value: role }))
  if (!Array.isArray(value)) return [{ section, name: null, value }]
  return value.filter(isObject).map((policy) => ({ section, name: String(policy['name']), value: policy }))
}

/** The section that consists of the settings. Of two with one name, the later counts. Null if there are none. */
export function sectionOf(section: string, settings: readonly Setting[]): unknown {
  const byName = new Map(settings.filter((each) => each.section === section).map(({ name, value }) => [name, value]))
  if (byName.size === 0) return null
  if (section === 'auth.roles') return Object.fromEntries(byName)
  return section === 'policies' ? [...byName.values()] : byName.get(null)
}

/** A value without what a person would leave out: nulls, empty lists, and whatever equals `defaults`. */
export function withoutDefaults(value: unknown, defaults?: unknown): unknown {
  if (!isObject(value)) return value
  const members = Object.entries(value).flatMap(([key, member]): [string, unknown][] => {
    const usual = isObject(defaults) ? defaults[key] : undefined
    if (usual === undefined) return member === null || JSON.stringify(member) === '[]' ? [] : [[key, member]]
    if (JSON.stringify(member) === JSON.stringify(usual)) return []
    // A map whose default is empty has the user's own keys.
    return [[key, isObject(usual) && Object.keys(usual).length > 0 ? withoutDefaults(member, usual) : member]]
  })
  return Object.fromEntries(members)
}
