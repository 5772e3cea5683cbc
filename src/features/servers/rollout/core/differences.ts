import { isObject } from '../../../../std/is-object.ts'
import { sameValue } from '../../../../std/same-value.ts'

/** The paths at which two entries differ. A list counts as one value. */
export function changedPaths(before: unknown, after: unknown): string[][] {
  if (sameValue(before, after)) return []
  const [a = {}, b = {}] = [before, after]
  const keys = isObject(a) && isObject(b) ? Object.keys({ ...a, ...b }) : []
  if (keys.length === 0) return [[]]
  return keys.flatMap((key) => changedPaths(valueAt(a, [key]), valueAt(b, [key])).map((path) => [key, ...path]))
}

export function valueAt(entry: unknown, path: readonly string[]): unknown {
  return path.reduce((value, key) => (isObject(value) && Object.hasOwn(value, key) ? value[key] : undefined), entry)
}
