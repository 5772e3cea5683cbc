/** Writes JSON values into queries, forms, paths and headers, in the styles of OpenAPI. Numbers keep their digits. */
import type { ValueStyle } from '../../../model/server/http-api.ts'
import { ExactNumber, stringifyExact } from '../../../std/json/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'
import { percentDecoded } from './paths.ts'
import { ArgumentError, quoted, type Arguments, type Pair } from './tool.ts'
import { checkValue } from '../../../std/json/json-budget.ts'

export function isMap(value: unknown): value is Arguments {
  return isObject(value) && !(value instanceof ExactNumber)
}

export function mapOf(name: string, value: unknown): Arguments {
  if (isMap(value)) return value
  throw new ArgumentError(`${name} must be a map of names to values`)
}

export function scalarText(name: string, value: unknown): string {
  if (typeof value === 'string') return value
  if (typeof value === 'number' || typeof value === 'boolean' || value instanceof ExactNumber) return String(value)
  throw new ArgumentError(`${quoted(name)} must be text, a number or a boolean`)
}

export function encode(text: string): string {
  if (/\p{Surrogate}/u.test(text)) throw new ArgumentError('an argument has half of a surrogate pair')
  return encodeURIComponent(text)
}

/** Decodes a name or value of a query. */
export function decode(text: string): string {
  const decoded = percentDecoded(text.replaceAll('+', ' '))
  if (decoded === null) throw new ArgumentError('its query is not valid UTF-8')
  return decoded
}

export function joinPairs(pairs: readonly Pair[]): string {
  return pairs.map(([name, value]) => `${name}=${value}`).join('&')
}

export function splitPairs(query: string): Pair[] {
  const parts = query.split('&').filter((part) => part !== '')
  return parts.map((part) => {
    const [name = '', ...value] = part.split('=')
    return [name, value.join('=')]
  })
}

/** The decoded values of each name. */
export function groupPairs(pairs: readonly Pair[]): Map<string, string[]> {
  const groups = new Map<string, string[]>()
  for (const [name, value] of pairs) {
    const values = groups.get(decode(name)) ?? []
    values.push(decode(value))
    groups.set(decode(name), values)
  }
  return groups
}

/** Without a style, a list of scalars repeats its name, and anything nested gets brackets. Null is left out. */
export function pairsOf(name: string, value: unknown, how?: ValueStyle): Pair[] {
  if (value === null) return []
  if (isCollection(value)) refuseLarge(value)
  if (isMap(value) && explodes(how)) return fieldsOf(value)
  if (how?.style === 'json') return [[encode(name), encode(stringifyExact(value))]]
  if (!isCollection(value) || how?.style === 'deepObject') return bracketed(name, value)
  if (how?.isImplied && (!Array.isArray(value) || value.some(isCollection))) return bracketed(name, value)
  if (how?.explode === false) {
    const items = itemsOf(name, value, false, encode)
    return items.length === 0 ? [] : [[encode(name), items.join(delimiters[how.style] ?? ',')]]
  }
  const isFlatList = Array.isArray(value) && !value.some(isCollection)
  return isFlatList ? value.flatMap((item) => bracketed(name, item)) : bracketed(name, value)
}

/** Whether the members of a map in this style become fields of their own, without the name of the map. */
export function explodes(how: ValueStyle | undefined): boolean {
  return how !== undefined && how.explode && !how.isImplied && how.style !== 'json' && how.style !== 'deepObject'
}

export function styleIn(styles: Readonly<Record<string, ValueStyle>>, name: string): ValueStyle | undefined {
  return Object.hasOwn(styles, name) ? styles[name] : undefined
}

/** The pairs of a whole query or form. */
export function fieldsOf(map: Arguments, styles: Readonly<Record<string, ValueStyle>> = {}): Pair[] {
  refuseLarge(map)
  return Object.entries(map).flatMap(([name, value]) => pairsOf(name, value, styleIn(styles, name)))
}

/** A value in a path or a header. */
export function inlineText(name: string, value: unknown, how: ValueStyle, escape: (text: string) => string): string {
  if (how.style === 'json') return escape(stringifyExact(value))
  if (how.style === 'matrix')
    return pairsOf(name, value, how)
      .map((pair) => `;${pair.join('=')}`)
      .join('')
  const items = itemsOf(name, value, how.explode, escape)
  return how.style === 'label' ? `.${items.join(how.explode ? '.' : ',')}` : items.join(',')
}

const delimiters: Readonly<Record<string, string>> = {
  spaceDelimited: '%20',
  pipeDelimited: '%7C',
  tabDelimited: '%09',
}

function isCollection(value: unknown): value is object {
  return Array.isArray(value) || isMap(value)
}

function bracketed(name: string, value: unknown): Pair[] {
  if (value === null) return []
  // Every member repeats the names above it, so their length multiplies the size of the request.
  if (name.length > nameLengthMax)
    throw new ArgumentError(`a name in a query or form is limited to ${nameLengthMax} characters`)
  if (!isCollection(value)) return [[encode(name), encode(scalarText(name, value))]]
  return Object.entries(value).flatMap(([key, member]) => bracketed(`${name}[${key}]`, member))
}

const nameLengthMax = 256
const valuesMax = 10_000

export function refuseLarge(collection: object): void {
  if (checkValue(collection) > valuesMax) throw new ArgumentError(`a query or form is limited to ${valuesMax} values`)
}

function itemsOf(name: string, value: unknown, explode: boolean, escape: (text: string) => string): string[] {
  const text = (item: unknown): string => escape(scalarText(name, item))
  if (!isMap(value)) return [value].flat().map(text)
  const members = Object.entries(value).map(([key, member]) => [escape(key), text(member)])
  return explode ? members.map((pair) => pair.join('=')) : members.flat()
}
