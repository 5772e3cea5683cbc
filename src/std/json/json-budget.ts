/**
 * The budget that every parser of outside data shares. Bytes alone do not bound a parser: 20 MB of `[{},{},...]` become
 * 450 MB of objects. JSON text is therefore measured, in one pass, before anything is built. docs/reference/limits.md
 * describes the limits.
 */
import { ExactNumber, stringifyExact } from './exact-json.ts'
import { closeBrace, closeBracket, closingQuote, comma, openBrace, openBracket, quote } from './json-syntax.ts'

export type JsonBudget = {
  readonly bytes: number
  readonly values: number
  readonly depth: number
  /** Further levels for what wraps the user's value. An error does not count them. */
  readonly wrapperDepth?: number
}

export const jsonBudget: JsonBudget = { bytes: 32 * 1024 * 1024, values: 1_000_000, depth: 128 }

/** V8 hashes a string of over 16,383 characters by its length alone, so longer names would make lookups quadratic. */
export const nameLengthMax = 16_000

/** The message is a predicate, such as "exceeds the limit of 128 levels of nesting". The caller adds the subject. */
export class JsonLimitError extends Error {
  readonly limit: keyof typeof units
  readonly max: number

  constructor(limit: keyof typeof units, max: number) {
    super(`exceeds the limit of ${max} ${units[limit]}`)
    this.limit = limit
    this.max = max
  }
}

const units = {
  bytes: 'bytes',
  values: 'values',
  depth: 'levels of nesting',
  name: 'characters in a key',
  keys: 'keys in one object',
  exactNumbers: 'numbers that a 64-bit float cannot hold',
}

/** An ExactNumber takes about as much time and memory as this many other values. */
export const valuesPerExactNumber = 8
export const exactNumbersMax = jsonBudget.values / valuesPerExactNumber

/** Returns a function to call for each ExactNumber of one value. It throws JsonLimitError when there are too many. */
export function exactNumberLimit(): () => void {
  let count = 0
  return () => {
    if (++count > exactNumbersMax) throw new JsonLimitError('exactNumbers', exactNumbersMax)
  }
}

/** JSON.parse for outside data. Throws JsonLimitError or SyntaxError. */
export function parseJson(text: string, budget: JsonBudget = jsonBudget): unknown {
  checkJson(text, budget)
  return JSON.parse(text)
}

/** The limit that the text exceeds, or null. */
export function exceededLimit(text: string, budget: JsonBudget = jsonBudget): JsonLimitError | null {
  try {
    checkJson(text, budget)
    return null
  } catch (error) {
    if (error instanceof JsonLimitError) return error
    throw error
  }
}

/** Twice the budget, so that a text which is only just over it gets the error that names its field. */
const farOverBudget: JsonBudget = { bytes: Infinity, values: 2 * jsonBudget.values, depth: 100_000 }

/**
 * Checking the syntax of a text reads all of it. So call this before that: it throws JsonLimitError as soon as it has
 * counted far too many values.
 */
export function refuseFarTooManyValues(text: string): void {
  if (text.length >= 2 * farOverBudget.values && exceededLimit(text, farOverBudget)?.limit === 'values')
    throw new JsonLimitError('values', jsonBudget.values)
}

/** A character is at most one level, and never counts as this many bytes or values. */
const unitsPerCharacterMax = 16

/** Throws JsonLimitError. Most texts are too short to exceed any limit. */
function checkJson(text: string, budget: JsonBudget): void {
  const lengthMax = Math.min(budget.depth, nameLengthMax, Math.min(budget.bytes, budget.values) / unitsPerCharacterMax)
  if (text.length > lengthMax) measureJson(text, budget)
}

/**
 * Returns how many values the text counts as. Throws JsonLimitError. Text that is not JSON is measured as far as it can
 * be.
 */
export function measureJson(text: string, budget: JsonBudget = jsonBudget): number {
  if (text.length * 3 > budget.bytes && Buffer.byteLength(text) > budget.bytes)
    throw new JsonLimitError('bytes', budget.bytes)
  const layouts = new Layouts()
  /** Name hashes of the open objects, and where those of each open container begin. */
  const names: number[] = []
  const starts: number[] = []
  let values = 1
  let stringStart = 0
  let stringEnd = 0
  let previous = 0
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code <= 0x20) continue
    if (code === quote) {
      stringStart = at + 1
      at = stringEnd = closingQuote(text, stringStart)
    } else if (code === colon && previous === quote) {
      if (stringEnd - stringStart > nameLengthMax) throw new JsonLimitError('name', nameLengthMax)
      names.push(hashName(text, stringStart, stringEnd))
      if (names.length > budget.values) throw new JsonLimitError('values', budget.values)
    } else if (code === comma) values++
    else if (code === openBrace || code === openBracket) {
      if (starts.push(names.length) > budget.depth + (budget.wrapperDepth ?? 0))
        throw new JsonLimitError('depth', budget.depth)
    } else if (code === closeBrace || code === closeBracket) {
      const start = starts.pop() ?? 0
      if (previous !== openBrace && previous !== openBracket) values++
      if (names.length > start) values += layouts.surcharge(names, start)
      names.length = start
    }
    if (values > budget.values) throw new JsonLimitError('values', budget.values)
    previous = code
  }
  return values
}

const colon = 0x3a

/** Secret, so that nobody can choose different names that count as one. */
const seed = crypto.getRandomValues(new Int32Array(1))[0] ?? 0
/** The hash of every name that may be an array index. */
const indexName = 0

function mix(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x9e3779b1)
  return product ^ (product >>> 15)
}

function hashName(text: string, start: number, end: number): number {
  let hash = seed
  let isIndex = end > start
  for (let at = start; at < end; at++) {
    const code = text.charCodeAt(at)
    isIndex &&= code >= 0x30 && code <= 0x39
    hash = mix(hash, code)
  }
  return isIndex || text.startsWith('\\u003', start) ? indexName : hash
}

/** V8 stores an object with this many members as a hash table. */
const dictionaryMembers = 128
/** V8 remembers about 1,500 continuations of one layout, and builds any other anew each time. */
const branchesMax = 1000

/**
 * V8 builds a layout for each sequence of member names that it has not seen, at up to 800 bytes and 5 µs a member. Rows
 * of a table share their layouts and cost nothing extra.
 */
class Layouts {
  /** The number of known continuations, by the hash of a sequence of names. */
  #branches: Map<number, number> | undefined

  /** The values that an object counts as beyond its members. */
  surcharge(names: readonly number[], start: number): number {
    const members = names.length - start
    if (members >= dictionaryMembers) return 2 * members
    const branches = (this.#branches ??= new Map())
    let layout = mix(seed, members) >> 1
    let siblings = branches.get(layout) ?? 0
    let unseen = 0
    let hasIndex = false
    for (let at = start; at < names.length; at++) {
      const name = names[at] ?? indexName
      hasIndex ||= name === indexName
      if (name === indexName) continue
      const next = mix(mix(layout, name), at - start) >> 1
      const known = siblings === Infinity ? undefined : branches.get(next)
      if (known === undefined) unseen++
      if (known === undefined && siblings < branchesMax) branches.set(layout, siblings + 1).set(next, 0)
      siblings = known ?? (siblings < branchesMax ? 0 : Infinity)
      layout = next
    }
    return unseen * (4 + (members >> 3)) + (hasIndex ? 4 + members : 0)
  }
}

/**
 * JSON.stringify for a value that was put together in memory, where one large part may appear many times. Throws
 * JsonLimitError, before it builds the text if that would be too large.
 */
export function stringifyJson(value: unknown, budget: JsonBudget = jsonBudget): string {
  checkValue(value, budget)
  const text = stringifyExact(value)
  checkJson(text, budget)
  return text
}

/** Counts the values. Throws JsonLimitError as soon as it is certain that their JSON text would exceed the budget. */
export function checkValue(root: unknown, budget: JsonBudget = jsonBudget): number {
  let values = 0
  let bytes = 0
  const countExact = exactNumberLimit()
  function visit(value: unknown, depth: number): void {
    if (++values > budget.values) throw new JsonLimitError('values', budget.values)
    bytes += typeof value === 'string' ? quotedLength(value) : value instanceof ExactNumber ? value.text.length : 1
    if (bytes > budget.bytes) throw new JsonLimitError('bytes', budget.bytes)
    if (value instanceof ExactNumber) return countExact()
    if (typeof value !== 'object' || value === null) return
    if (depth === budget.depth + (budget.wrapperDepth ?? 0)) throw new JsonLimitError('depth', budget.depth)
    if (Array.isArray(value)) for (const element of value) visit(element, depth + 1)
    else
      for (const name of Object.keys(value)) {
        bytes += quotedLength(name)
        visit((value as Record<string, unknown>)[name], depth + 1)
      }
  }
  visit(root, 0)
  return values
}

// oxlint-disable-next-line no-control-regex
const longEscape = /[\0-\x07\x0b\x0e-\x1f\ud800-\udfff]/

/** A lower bound of the bytes of a string in JSON, and at least half of its characters there. */
function quotedLength(text: string): number {
  let length = text.length + 2
  const first = text.search(longEscape)
  for (let at = first === -1 ? text.length : first; at < text.length; at++) {
    const code = text.codePointAt(at) ?? 0
    if (code > 0xffff) at++
    else if (code < 8 || code === 0x0b || (code >= 0x0e && code < 0x20) || (code >= 0xd800 && code <= 0xdfff))
      length += 5
  }
  return length
}
