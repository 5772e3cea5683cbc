/**
 * An approval step can prefill the approver's form. The approver agrees to the values that are shown, so the default of
 * the schema must never take the place of one.
 */
import { isObject } from '../../../std/is-object.ts'

/**
 * Adds the prefilled value of each field that `given` leaves out, and that has a default. `withDefaults` is `given` with
 * the defaults of the schema. A field without a default stays out, because that is how an approver clears it.
 * `paths` names the fields that were added.
 */
export function withPrefill(
  prefill: unknown,
  given: unknown,
  withDefaults: unknown,
): { readonly data: unknown; readonly paths: readonly string[] } {
  const paths: string[] = []
  function fill(path: string, [shown, written, used]: readonly unknown[]): unknown {
    if (written === undefined) {
      if (used === undefined || shown === null) return undefined
      paths.push(path)
      return shown
    }
    if (!isObject(shown) || !isObject(written)) return written
    const members = Object.keys(shown).map((name) => {
      const values = [shown, written, used].map((value) => memberOf(value, name))
      return [name, fill(`${path}.${name}`, values)] as const
    })
    return { ...written, ...Object.fromEntries(members.filter(([, value]) => value !== undefined)) }
  }
  return { data: fill('data', [prefill, given, withDefaults]), paths }
}

/** A null in a prefill stands for a field that is left empty. */
export function withoutNulls(prefill: unknown): unknown {
  if (!isObject(prefill)) return prefill
  const members = Object.entries(prefill).filter(([, value]) => value !== null)
  return Object.fromEntries(members.map(([name, value]) => [name, withoutNulls(value)]))
}

function memberOf(value: unknown, name: string): unknown {
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined
}
