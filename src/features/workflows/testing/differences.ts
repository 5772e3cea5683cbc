/** Compares what a test expects with what its run did. */
import { keyText, type Path } from '../../../config/document/tree.ts'
import { redacted } from '../../../model/secrets.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'

const shownLengthMax = 300

/** One line for each place at which the values differ. */
export function* differences(expected: unknown, actual: unknown, path: Path): Generator<string> {
  if (isObject(expected) && isObject(actual)) {
    for (const key of Object.keys({ ...expected, ...actual }))
      yield* differences(expected[key], actual[key], [...path, key])
  } else if (Array.isArray(expected) && Array.isArray(actual)) {
    for (let index = 0; index < Math.max(expected.length, actual.length); index++)
      yield* differences(expected[index], actual[index], [...path, index])
  } else if (!matchesMasked(expected, actual)) {
    const wanted = textOf(expected)
    const found = textOf(actual)
    if (wanted !== found) yield `${keyText(path)}: expected ${excerpt(wanted, found)}, got ${excerpt(found, wanted)}`
  }
}

const textOf = (value: unknown): string => (value === undefined ? 'nothing' : stringifyExact(value))

/** Of a long text, the part around its first difference from the other. */
function excerpt(text: string, other: string): string {
  let common = 0
  while (common < text.length && text[common] === other[common]) common++
  const start = common < shownLengthMax ? 0 : common - shownLengthMax / 2
  const end = start + shownLengthMax
  return `${start > 0 ? '...' : ''}${text.slice(start, end)}${end < text.length ? '...' : ''}`
}

/** A recorded test cannot say what a secret or a signal's URL was, so `[redacted]` stands for any value or text. */
function matchesMasked(expected: unknown, actual: unknown): boolean {
  if (expected === redacted) return actual !== undefined
  if (typeof expected !== 'string' || typeof actual !== 'string' || !expected.includes(redacted)) return false
  const [first = '', ...parts] = expected
    .replaceAll(/https?:\/\/[^\s"'=]+(?=\/v1\/signals\/)/g, redacted)
    .split(redacted)
  const last = parts.pop() ?? ''
  let matched = first.length
  for (const part of parts) {
    const at = actual.indexOf(part, matched)
    if (at === -1) return false
    matched = at + part.length
  }
  return actual.startsWith(first) && actual.slice(matched).endsWith(last)
}
