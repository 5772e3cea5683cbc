/** A form of JSON text in which equal values compare equal. */
import { exceededLimit } from './json-budget.ts'
import { jsonElements, jsonKind, jsonMembers, sliceJson } from './json-text.ts'

/** Bounds the cost of normalizing. Deeper values are compared as written. */
const depthMax = 16
/** A larger value is compared as written too. */
const budget = { bytes: Infinity, values: 200_000, depth: 100_000 }

/**
 * Ignores whitespace, escapes and member order. Unlike RFC 8785 it keeps numbers as written, so 64-bit ids stay
 * distinct.
 */
export function normalizedJson(text: string, depth = 0): string {
  if (depth === 0 && text.length > budget.values && exceededLimit(text, budget) !== null) return text
  const kind = jsonKind(text)
  if (kind === 'scalar' || depth >= depthMax) return text.startsWith('"') ? JSON.stringify(JSON.parse(text)) : text
  if (kind === 'array')
    return `[${jsonElements(text)
      .map((range) => normalizedJson(sliceJson(text, range), depth + 1))
      .join()}]`
  const members = [...jsonMembers(text)].map(
    ([name, range]) => `${JSON.stringify(name)}:${normalizedJson(sliceJson(text, range), depth + 1)}`,
  )
  return `{${members.sort().join()}}`
}
