/** Finds and replaces text in the values of a run, where the placeholder of a masked value may stand. */
import { redacted } from '../../../model/secrets.ts'
import { stringifyExact } from '../../../std/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'

/** An expression may have encoded the placeholder, or changed its case. */
const placeholders = new KnownSecrets([redacted, redacted.toUpperCase()])

export const hasPlaceholder = (value: unknown): boolean => placeholders.find(stringifyExact(value)).length > 0

/** Replaces each text and each name of a field. A number that `replace` changes becomes text, as in a masked result. */
export function withTexts(value: unknown, replace: (text: string) => string): unknown {
  if (typeof value === 'string') return replace(value)
  if (Array.isArray(value)) return value.map((each) => withTexts(each, replace))
  if (isObject(value))
    return Object.fromEntries(Object.entries(value).map(([name, each]) => [replace(name), withTexts(each, replace)]))
  const text = stringifyExact(value)
  return replace(text) === text ? value : redacted
}
