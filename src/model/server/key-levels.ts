/** The keys of a server's definition that releases after the first have added. */
import { isObject } from '../../std/is-object.ts'
import { lowestFeatureLevel } from '../cluster/feature-level.ts'
import { keyPaths } from './server-keys.ts'

type NewKey = {
  readonly level: number
  readonly name: string
  /** Where a definition has the value. */
  readonly path: readonly string[]
}

const newKeys = keyPaths.flatMap(({ path: written, own: { level = 1 } }): NewKey[] => {
  const path = ['oauth', 'tls'].includes(written[0] ?? '') ? ['link', ...written] : written
  return level > 1 ? [{ level, name: written.join('.'), path }] : []
})

/** The feature level that a definition needs and the keys that need it, or null if every node understands it. */
export function levelNeededBy(definition: object): { readonly level: number; readonly keys: string[] } | null {
  const used = newKeys.filter(
    ({ level, path }) => level > lowestFeatureLevel && (valueOf(definition, path) ?? null) !== null,
  )
  if (used.length === 0) return null
  const level = Math.max(...used.map((key) => key.level))
  return { level, keys: used.filter((key) => key.level === level).map(({ name }) => name) }
}

/** Drops the new keys that are null, so that the result equals what an earlier release has stored for the same entry. */
export function withoutUnsetNewKeys<Definition extends object>(definition: Definition): Definition {
  return newKeys.reduce((rest, { path }) => withoutNull(rest, path), definition)
}

function valueOf(definition: unknown, path: readonly string[]): unknown {
  return path.reduce((value, key) => (isObject(value) ? value[key] : undefined), definition)
}

function withoutNull<Value>(value: Value, [key = '', ...path]: readonly string[]): Value {
  if (!isObject(value) || !(key in value)) return value
  const { [key]: member, ...rest } = value
  if (path.length > 0) return { ...value, [key]: withoutNull(member, path) }
  return (member ?? null) === null ? (rest as Value) : value
}
