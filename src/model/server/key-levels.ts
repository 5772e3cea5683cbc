/** The feature level that a server's definition needs, so that no older node ignores one of its keys. */
import { isObject } from '../../std/is-object.ts'
import { keyPaths } from './server-keys.ts'

type NewKey = {
  readonly level: number
  readonly name: string
  /** Where a definition has the value. */
  readonly path: readonly string[]
  /** Null if every value is new. */
  readonly isNew: ((value: unknown) => boolean) | null
}

const newKeys = keyPaths.flatMap(({ path: written, own: { level = 1, newerValues } }): NewKey[] => {
  const key = {
    name: written.join('.'),
    path: ['oauth', 'tls', 'args', 'env'].includes(written[0] ?? '') ? ['link', ...written] : written,
  }
  return [
    ...(level > 1 ? [{ ...key, level, isNew: null }] : []),
    ...(newerValues ? [{ ...key, level: newerValues.level, isNew: newerValues.match }] : []),
  ]
})

/** The feature level that a definition needs and the keys that need it, or null if every release understands it. */
export function levelNeededBy(definition: object): { readonly level: number; readonly keys: string[] } | null {
  const used = newKeys.filter(({ path, isNew }) => {
    const value = valueOf(definition, path) ?? null
    return value !== null && (isNew?.(value) ?? true)
  })
  if (used.length === 0) return null
  const level = Math.max(...used.map((key) => key.level))
  return { level, keys: used.filter((key) => key.level === level).map(({ name }) => name) }
}

/** Drops the new keys that are null, so that the result equals what an older node derives from the same entry. */
export function withoutUnsetNewKeys<Definition extends object>(definition: Definition): Definition {
  return newKeys.reduce((rest, { path, isNew }) => (isNew === null ? withoutNull(rest, path) : rest), definition)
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
