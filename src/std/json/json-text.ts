import { backslash, closeBrace, closeBracket, comma, openBrace, openBracket, quote, skipSpace } from './json-syntax.ts'

/**
 * Reads and edits JSON as text, without parsing and reserializing it. Everything outside an edit is preserved byte for
 * byte: big integers, unknown members, member order and escapes.
 *
 * Every function requires valid JSON, which the edge checks once with `isJson`. None throws on valid JSON.
 */
declare const brand: unique symbol
export type JsonText = string & { readonly [brand]: 'JsonText' }

/** The position of a value in its text: [start, end). */
export type JsonRange = { readonly start: number; readonly end: number }

export type JsonEdit = JsonRange & { readonly text: string }

export function toJsonText(value: unknown): JsonText {
  return JSON.stringify(value) as JsonText
}

/** Brands text as JSON without validating it. */
export function asJsonText(text: string): JsonText {
  return text as JsonText
}

/**
 * The members of an object, optionally only those in `names`. Empty if the text is not an object. As in JSON.parse, the
 * last of duplicate names wins.
 */
export function jsonMembers(text: string, names?: ReadonlySet<string>, from = 0): Map<string, JsonRange> {
  const members = new Map<string, JsonRange>()
  eachMember(text, from, (raw, start, end) => {
    const name = nameOf(raw)
    if (names?.has(name) !== false) members.set(name, { start, end })
  })
  return members
}

/**
 * A quick test before a look-up. False only if the text cannot hold this word of ASCII letters and `_`, even with
 * escapes.
 */
export function mayContain(text: string, word: string | RegExp): boolean {
  return (typeof word === 'string' ? text.includes(word) : word.test(text)) || /\\u00[4-7]/.test(text)
}

/** Finds one member. Cheaper than `jsonMembers` on a large object. */
export function jsonMember(text: string, name: string, from = 0): JsonRange | undefined {
  let found: JsonRange | undefined
  eachMember(text, from, (raw, start, end) => {
    if (isNamed(raw, name)) found = { start, end }
  })
  return found
}

/** Every member whose name passes the test, including repeated ones. */
export function jsonMembersNamed(text: string, test: (name: string) => boolean): JsonRange[] {
  const found: JsonRange[] = []
  eachMember(text, 0, (raw, start, end) => {
    if (test(nameOf(raw))) found.push({ start, end })
  })
  return found
}

/**
 * Whether every JSON parser resolves the path to the same value, or to none. Parsers differ in which duplicate name
 * they use, and some match names case-insensitively.
 */
export function isUnambiguous(text: string, path: readonly string[]): boolean {
  let from = 0
  for (const name of path) {
    const found: number[] = []
    let isExact = true
    eachMember(text, from, (raw, start) => {
      const each = nameOf(raw)
      if (each.toLowerCase() !== name.toLowerCase()) return
      found.push(start)
      isExact &&= each === name
    })
    if (found.length > 1 || !isExact) return false
    from = found[0] ?? text.length
  }
  return true
}

function nameOf(raw: string): string {
  return raw.includes('\\') ? (JSON.parse(`"${raw}"`) as string) : raw
}

/** Escapes make a name up to six times longer, so the length alone rules out most candidates. */
function isNamed(raw: string, name: string): boolean {
  return raw.length >= name.length && raw.length <= 6 * name.length && nameOf(raw) === name
}

/** `raw` is the name with its escapes intact. */
function eachMember(text: string, from: number, member: (raw: string, start: number, end: number) => void): void {
  let at = skipSpace(text, from)
  if (text.charCodeAt(at) !== openBrace) return
  at = skipSpace(text, at + 1)
  while (at < text.length && text.charCodeAt(at) !== closeBrace) {
    const nameEnd = skipString(text, at)
    const raw = text.slice(at + 1, nameEnd - 1)
    const start = skipSpace(text, skipSpace(text, nameEnd) + 1)
    const end = skipValue(text, start)
    member(raw, start, end)
    at = skipSpace(text, end)
    if (text.charCodeAt(at) === comma) at = skipSpace(text, at + 1)
  }
}

/** Up to `max` elements of the array that starts at or after `from`. Empty if that value is not an array. */
export function jsonElements(text: string, from = 0, max = Infinity): JsonRange[] {
  const elements: JsonRange[] = []
  let at = skipSpace(text, from)
  if (text.charCodeAt(at) !== openBracket) return elements
  at = skipSpace(text, at + 1)
  while (elements.length < max && at < text.length && text.charCodeAt(at) !== closeBracket) {
    const end = skipValue(text, at)
    elements.push({ start: at, end })
    at = skipSpace(text, end)
    if (text.charCodeAt(at) === comma) at = skipSpace(text, at + 1)
  }
  return elements
}

/** Every string in the text, member names included, in order. */
export function* jsonStrings(text: string): Generator<JsonRange> {
  for (let start = text.indexOf('"'); start !== -1;) {
    const end = skipString(text, start)
    yield { start, end }
    start = text.indexOf('"', end)
  }
}

/** Counts the members or elements of the value at `from`, up to `max`. A scalar has none. */
export function jsonWidth(text: string, from: number, max: number): number {
  let at = skipSpace(text, from)
  const first = text.charCodeAt(at)
  if (first !== openBrace && first !== openBracket) return 0
  at = skipSpace(text, at + 1)
  if (text.charCodeAt(at) === closeBrace || text.charCodeAt(at) === closeBracket) return 0
  for (let width = 1; ; width += 1) {
    if (first === openBrace) at = skipSpace(text, skipSpace(text, skipString(text, at)) + 1)
    at = skipSpace(text, skipValue(text, at))
    if (width >= max || text.charCodeAt(at) !== comma) return width
    at = skipSpace(text, at + 1)
  }
}

export function sliceJson(text: string, range: JsonRange): JsonText {
  return text.slice(range.start, range.end) as JsonText
}

/** Copies a slice for long-term storage. V8 keeps the whole source string alive as long as a slice of it exists. */
export function detachJson(slice: JsonText): JsonText {
  return slice.length < slicedLength ? slice : (Buffer.from(slice).toString() as JsonText)
}

/** V8 copies shorter slices anyway. */
const slicedLength = 13

/**
 * Parses the scalar in `range`. Returns null for an object or array, so that no large value is ever built, and
 * undefined if there is no range.
 */
export function jsonScalar(text: string, range: JsonRange | undefined): JsonScalar {
  if (range === undefined) return undefined
  if (jsonKind(text, range.start) !== 'scalar') return null
  return JSON.parse(text.slice(range.start, range.end)) as JsonScalar
}

export type JsonScalar = string | number | boolean | null | undefined

/** The scalar at a path of member names. See `jsonScalar`. */
export function jsonScalarAt(text: string, ...path: readonly string[]): JsonScalar {
  return jsonScalar(text, jsonAt(text, path))
}

/** The range at a path of member names, starting from the value in `within`. */
export function jsonAt(
  text: string,
  path: readonly string[],
  within: JsonRange = { start: 0, end: text.length },
): JsonRange | undefined {
  let range: JsonRange | undefined = within
  for (const name of path) range = range && jsonMember(text, name, range.start)
  return range
}

/** The kind of the value that starts at or after `from`. */
export function jsonKind(text: string, from = 0): 'object' | 'array' | 'scalar' {
  const first = text.charCodeAt(skipSpace(text, from))
  if (first === openBrace) return 'object'
  return first === openBracket ? 'array' : 'scalar'
}

export function replaceJson(text: string, { start, end }: JsonRange, value: string): JsonText {
  return (text.slice(0, start) + value + text.slice(end)) as JsonText
}

/** Applies the edits, which must not overlap; their order does not matter. */
export function editJson(text: string, edits: readonly JsonEdit[]): JsonText {
  let result = ''
  let at = 0
  for (const edit of [...edits].sort((a, b) => a.start - b.start)) {
    result += text.slice(at, edit.start) + edit.text
    at = edit.end
  }
  return (result + text.slice(at)) as JsonText
}

/** Replaces a member's value in place, or appends the member. */
export function withJsonMember(object: JsonText, name: string, value: JsonText): JsonText {
  const range = jsonMember(object, name)
  if (range !== undefined) return replaceJson(object, range, value)
  const end = object.lastIndexOf('}')
  const isEmpty = skipSpace(object, skipSpace(object, 0) + 1) === end
  return editJson(object, [{ start: end, end, text: `${isEmpty ? '' : ','}${JSON.stringify(name)}:${value}` }])
}

/** Removes a member. The other members' values are unchanged. */
export function withoutJsonMember(object: JsonText, name: string): JsonText {
  const others = [...jsonMembers(object)].filter(([other]) => other !== name)
  return `{${others.map(([other, range]) => `${JSON.stringify(other)}:${sliceJson(object, range)}`).join(',')}}` as JsonText
}

/** Replaces line breaks with spaces. This is safe because JSON allows them only between tokens. */
export function jsonLine(text: string): string {
  if (!/[\r\n]/.test(text)) return text
  // A regular expression or `split` would take seconds on millions of line breaks.
  const bytes = Buffer.from(text)
  let end = 0
  let isBreak = false
  for (const byte of bytes) {
    const followsBreak = isBreak
    isBreak = byte === lineFeed || byte === carriageReturn
    if (isBreak && followsBreak) continue
    bytes[end] = isBreak ? space : byte
    end += 1
  }
  return bytes.toString('utf8', 0, end)
}

const lineFeed = 0x0a
const carriageReturn = 0x0d
const space = 0x20

/** `from` is at the opening quote. Returns the position after the closing quote. */
function skipString(text: string, from: number): number {
  let at = from + 1
  for (;;) {
    const end = text.indexOf('"', at)
    if (end === -1) return text.length
    let slashes = 0
    while (text.charCodeAt(end - 1 - slashes) === backslash) slashes += 1
    if (slashes % 2 === 0) return end + 1
    at = end + 1
  }
}

function skipValue(text: string, from: number): number {
  const first = text.charCodeAt(from)
  if (first === quote) return skipString(text, from)
  if (first !== openBrace && first !== openBracket) return skipScalar(text, from)
  let depth = 0
  let at = from
  while (at < text.length) {
    const code = text.charCodeAt(at)
    if (code === quote) {
      at = skipString(text, at)
      continue
    }
    if (code === openBrace || code === openBracket) depth += 1
    else if (code === closeBrace || code === closeBracket) depth -= 1
    at += 1
    if (depth === 0) return at
  }
  return text.length
}

function skipScalar(text: string, from: number): number {
  let at = from
  while (at < text.length) {
    const code = text.charCodeAt(at)
    if (code === comma || code === closeBrace || code === closeBracket || code <= 0x20) return at
    at += 1
  }
  return at
}
