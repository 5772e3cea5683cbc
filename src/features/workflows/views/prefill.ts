/**
 * An approval step can prefill the approver's form. The approver agrees to the values that are shown, so the default of
 * the schema must never take the place of one. A secret is shown as the placeholder, which stands for the real value if the
 * approver leaves the field as it is.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'

/** `shown` is `real` with the placeholder for each secret. */
export type Prefill = { readonly real: unknown; readonly shown: unknown }

/** Puts the real value into each field that `given` has as it was shown. Throws `bad-request` for an edited placeholder. */
export function withPrefilledSecrets(given: unknown, prefill: Prefill): unknown {
  return replaceHidden('data', given, prefill, (path, value, { real, shown }) => {
    if (isSame(value, shown) || isSame(value, withoutNulls(shown))) return withoutNulls(real)
    if (!stringifyExact(value).includes(redacted)) return value
    throw new OperatingError(
      'bad-request',
      `${path} was changed, but still has ${redacted} in place of a secret; leave it as it was shown, or give its whole value`,
    )
  })
}

/** Hides each field that was prefilled with a secret. It does so whatever the field has now, so that it confirms no guess. */
export function withoutPrefilledSecrets(data: unknown, prefill: Prefill): unknown {
  return replaceHidden('data', data, prefill, () => redacted)
}

/** Calls `replace` for each field of `value` that masking has changed in the prefill. */
function replaceHidden(
  path: string,
  value: unknown,
  { real, shown }: Prefill,
  replace: (path: string, value: unknown, prefill: Prefill) => unknown,
): unknown {
  if (value === undefined || shown === undefined || isSame(real, shown)) return value
  const hasShownNames = isObject(real) && Object.keys(real).every((name) => memberOf(shown, name) !== undefined)
  if (!isObject(value) || !hasShownNames) return replace(path, value, { real, shown })
  const members = Object.entries(value).map(([name, member]) => {
    const prefill = { real: memberOf(real, name), shown: memberOf(shown, name) }
    return [name, replaceHidden(`${path}.${name}`, member, prefill, replace)] as const
  })
  return Object.fromEntries(members)
}

const isSame = (left: unknown, right: unknown): boolean =>
  stringifyExact(left ?? null) === stringifyExact(right ?? null)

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
