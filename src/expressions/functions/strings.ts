/**
 * CEL string functions. A _position_ counts code points, as `size()` does, so a substring never splits a character. An
 * _offset_ counts UTF-16 units, as JavaScript does.
 */
import { costPerCharacter, costPerElement, ValueError, type CostBudget } from '../budget.ts'
import { matches } from '../regexp.ts'
import { checkLength, toJson, toText } from '../value.ts'
import { define, type Numeric } from './definition.ts'

const surrogate = /[\ud800-\udbff]/
const widthAt = (text: string, offset: number): number => ((text.codePointAt(offset) ?? 0) > 0xffff ? 2 : 1)

function positionOf(text: string, offset: number): number {
  if (!surrogate.test(text)) return offset
  let position = 0
  for (let at = 0; at < offset; at += widthAt(text, at)) position++
  return position
}

/** A negative position counts from the end. */
function offsetOf(text: string, position: Numeric): number {
  if (position >= text.length) return text.length
  let left = Number(position) + (position < 0 ? positionOf(text, text.length) : 0)
  if (!surrogate.test(text)) return Math.max(0, Math.floor(left))
  let offset = 0
  for (; left >= 1 && offset < text.length; left--) offset += widthAt(text, offset)
  return offset
}

/**
 * Calls `found` with the offset of each occurrence of a non-empty part, also of overlapping ones, until it returns
 * false. This is Knuth-Morris-Pratt: the built-in searches take quadratic time on text that nearly matches.
 */
function scan(text: string, part: string, from: number, found: (offset: number) => boolean): void {
  if (part.length > text.length - from) return
  const fallback = new Int32Array(part.length)
  for (let at = 1; at < part.length; at++)
    fallback[at] = advance(part, fallback, fallback[at - 1] ?? 0, part.charCodeAt(at))
  const first = part.charCodeAt(0)
  for (let at = from, matched = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (matched === 0 && code !== first) continue
    matched = advance(part, fallback, matched, code)
    if (matched < part.length) continue
    if (!found(at + 1 - matched)) return
    matched = fallback[matched - 1] ?? 0
  }
}

/** How much of the part matches after one more character. */
function advance(part: string, fallback: Int32Array, matched: number, code: number): number {
  let length = matched
  while (length > 0 && part.charCodeAt(length) !== code) length = fallback[length - 1] ?? 0
  return part.charCodeAt(length) === code ? length + 1 : 0
}

function firstOffset(text: string, part: string, from: number): number {
  let first = part === '' ? from : -1
  if (part !== '') scan(text, part, from, (offset) => ((first = offset), false))
  return first
}

function lastOffset(text: string, part: string, upTo: number): number {
  let last = part === '' ? upTo : -1
  if (part !== '') scan(text.slice(0, upTo + part.length), part, 0, (offset) => ((last = offset), true))
  return last
}

const toPosition = (text: string, offset: number): bigint => BigInt(offset === -1 ? -1 : positionOf(text, offset))

function split(budget: CostBudget, text: string, separator: string, limit: Numeric = -1): string[] {
  const partsMax = limit < 0 ? Infinity : Math.trunc(Number(limit))
  if (partsMax === 0 || (text === '' && separator === '')) return []
  const parts: string[] = []
  let start = 0
  const cut = (offset: number): boolean => {
    if (parts.length + 1 >= partsMax) return false
    if (offset < start) return true
    budget.charge(1)
    parts.push(text.slice(start, offset))
    start = offset + separator.length
    return true
  }
  if (separator !== '') scan(text, separator, 0, cut)
  else while (start + widthAt(text, start) < text.length && cut(start + widthAt(text, start)));
  parts.push(text.slice(start))
  return parts
}

/** Checks the length of the result before it is built. */
export function joinText(budget: CostBudget, parts: readonly string[], separator = ''): string {
  const length = parts.reduce((sum, part) => sum + part.length + separator.length, -separator.length)
  checkLength(length)
  budget.charge(parts.length * costPerElement + Math.max(0, length) * costPerCharacter)
  return parts.join(separator)
}

/** A string as it is, and any other value as JSON. */
export function textOf(budget: CostBudget, value: unknown): string {
  if (typeof value === 'string') return value
  const json = toJson(value, budget)
  budget.charge(1)
  if (json === null && budget.host.refusesNull)
    throw new ValueError(
      'the text would contain "null"; leave that value out, or give it a default, as in x == null ? "" : x',
    )
  if (typeof json === 'string' || typeof json === 'number' || typeof json === 'boolean') return String(json)
  const text = toText(json)
  budget.charge(4 + text.length / 8)
  return text
}

const reading = (text: string): number => text.length * costPerCharacter
const searching = (text: string, part: string): number => 1 + (text.length + 2 * part.length) * 2 * costPerCharacter

export const stringFunctions = [
  define(2, ['size(string): int', 'string.size(): int'], reading, (_, text: string) => toPosition(text, text.length)),
  define(2, 'string.contains(string): bool', searching, (_, text: string, part: string) => {
    return firstOffset(text, part, 0) !== -1
  }),
  define(
    2,
    ['string.indexOf(string): int', 'string.indexOf(string, int): int'],
    searching,
    (_, text: string, part: string, from: Numeric = 0) =>
      toPosition(text, firstOffset(text, part, offsetOf(text, from))),
  ),
  define(
    2,
    ['string.lastIndexOf(string): int', 'string.lastIndexOf(string, int): int'],
    searching,
    (_, text: string, part: string, upTo: Numeric = Infinity) =>
      toPosition(text, lastOffset(text, part, offsetOf(text, upTo))),
  ),
  define(
    2,
    ['string.substring(int): string', 'string.substring(int, int): string'],
    (text: string) => 2 * reading(text),
    (_, text: string, start: Numeric, end: Numeric = Infinity) =>
      text.slice(offsetOf(text, start), offsetOf(text, end)),
  ),
  define(2, ['string.split(string): list', 'string.split(string, int): list'], searching, split),
  define(2, 'string.replace(string, string): string', searching, (budget, text: string, part: string, by: string) => {
    if (part === '') throw new ValueError('replace() needs a non-empty text to search for')
    return joinText(budget, split(budget, text, part), by)
  }),
  define(2, 'string.matches(string): bool', 0, (budget, text: string, pattern: string) =>
    matches(text, pattern, budget),
  ),
  define(
    2,
    ['list.join(): string', 'list.join(string): string'],
    (list: unknown[]) => list.length * costPerElement,
    (budget, list: unknown[], separator: string = '') =>
      joinText(
        budget,
        list.map((element) => textOf(budget, element)),
        separator,
      ),
  ),
].flat()
