/** Finds JSON that a server could read differently from a policy. Each function returns the reason, or null. */
import { ExactNumber } from '../../../../std/exact-json.ts'
import { isObject } from '../../../../std/is-object.ts'
import { closeBrace, closingQuote, openBrace, quote, skipSpace } from '../../../../std/json-syntax.ts'

const colon = 0x3a
const shown = (key: string): string => JSON.stringify(key.slice(0, 100))

/** Go and .NET match keys regardless of case. The detour through upper case also folds the long s. */
export const foldCase = (key: string): string => key.toUpperCase().toLowerCase()

/** Repeated keys at any depth, keys that differ only in case, and text that parsers repair in different ways. */
export function textAmbiguity(text: string): string | null {
  const mayHaveSurrogates = /\\ud/i.test(text)
  const open: Map<string, string>[] = []
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at)
    if (code === openBrace) open.push(new Map())
    else if (code === closeBrace) open.pop()
    if (code !== quote) continue
    const start = at
    at = closingQuote(text, start + 1)
    const isKey = text.charCodeAt(skipSpace(text, at + 1)) === colon
    if (!isKey && !mayHaveSurrogates) continue
    const raw = text.slice(start + 1, at)
    const value = raw.includes('\\') ? (JSON.parse(`"${raw}"`) as string) : raw
    if (mayHaveSurrogates && /\p{Surrogate}/u.test(value)) return 'a string has half of a surrogate pair'
    if (!isKey) continue
    if (value.includes('\0')) return `the key ${shown(value)} contains a NUL character`
    const folded = foldCase(value)
    const earlier = open.at(-1)?.get(folded)
    if (earlier === value) return `the key ${shown(value)} is repeated`
    if (earlier !== undefined) return `the keys ${shown(earlier)} and ${shown(value)} differ only in case`
    open.at(-1)?.set(folded, value)
  }
  return null
}

/** A key of `object` that a server could take for one of the expected names. */
export function caseAmbiguity(object: object, expected: readonly string[]): string | null {
  for (const key of Object.keys(object)) {
    if (expected.includes(key)) continue
    const folded = foldCase(key)
    const meant = expected.find((name) => foldCase(name) === folded)
    if (meant !== undefined) return `the key ${shown(key)} differs only in case from ${shown(meant)}`
  }
  return null
}

/**
 * Examines the part of the arguments that an expression reads. A server may take `Force` for `force`, or convert `"true"` to
 * `true`, while the expression sees an absent key or an unequal value.
 */
export function readAmbiguity(value: unknown, path: readonly string[], inputSchema: unknown): string | null {
  function visit(part: unknown, name: string, rest: readonly string[], schemas: readonly unknown[]): string | null {
    const branches = schemas.flatMap((schema) => branchesOf(schema, inputSchema, 0))
    const types = branches.flatMap(({ type }) => (type === 'integer' ? 'number' : (type ?? [])))
    const type = typeOf(part)
    const isDeclared = types.includes(type) || (type === 'number' && types.includes('integer'))
    if (part !== null && types.length > 0 && !isDeclared && branches.every((each) => isTyped(each)))
      return `${shown(name)} has the type ${type}, but the tool expects ${[...new Set(types)].filter((each) => typeof each === 'string').join(' or ')}`
    const [next, ...further] = rest
    if (Array.isArray(part)) {
      const items = branches.flatMap((branch) => branch['items'] ?? [])
      return items.length === 0 ? null : firstOf(part, (item) => visit(item, name, [], items))
    }
    if (type !== 'object' || !isObject(part)) return null
    const properties = branches.map((branch) => branch['properties']).filter((each) => isObject(each))
    const names = next === undefined ? properties.flatMap((each) => Object.keys(each)) : [next]
    const visitMember = (key: string): string | null =>
      Object.hasOwn(part, key)
        ? visit(
            part[key],
            key,
            further,
            properties.flatMap((each) => (Object.hasOwn(each, key) ? [each[key]] : [])),
          )
        : null
    return caseAmbiguity(part, names) ?? firstOf(new Set(names), visitMember)
  }
  return visit(value, 'arguments', path, [inputSchema])
}

const combinators = ['anyOf', 'oneOf', 'allOf']
const referenceDepthMax = 3
const branchesMax = 16

/** A schema with its alternatives and the definitions that it refers to. */
function branchesOf(schema: unknown, root: unknown, depth: number): Record<string, unknown>[] {
  if (!isObject(schema) || depth > referenceDepthMax) return [{}]
  const { $ref } = schema
  const nested = combinators.flatMap((key) => schema[key] ?? [])
  if (typeof $ref === 'string')
    nested.push(
      $ref
        .split('/')
        .slice(1)
        .reduce<unknown>((at, key) => (isObject(at) ? at[key] : undefined), root) ?? {},
    )
  const below = nested.slice(0, branchesMax).flatMap((each) => branchesOf(each, root, depth + 1))
  return below.length > branchesMax || nested.length > branchesMax ? [schema, {}] : [schema, ...below]
}

/** An alternative without a type accepts every value. */
function isTyped(schema: Record<string, unknown>): boolean {
  return ['type', '$ref', ...combinators].some((key) => key in schema)
}

function typeOf(value: unknown): string {
  if (value instanceof ExactNumber) return 'number'
  return Array.isArray(value) ? 'array' : typeof value
}

function firstOf<Item>(items: Iterable<Item>, problemOf: (item: Item) => string | null): string | null {
  for (const item of items) {
    const problem = problemOf(item)
    if (problem !== null) return problem
  }
  return null
}

/**
 * The other values that a server may see in place of numbers that a double cannot hold: the nearest double, and for a
 * fraction the doubles around it, which enclose its exact value.
 */
export function numberReadings(value: unknown): unknown[] {
  const read = (part: unknown, direction: number): unknown => {
    if (part instanceof ExactNumber) {
      const nearest = part.approximation
      if (typeof part.computable === 'bigint') return nearest
      return nearest + direction * Math.max(Math.abs(nearest) * Number.EPSILON, Number.MIN_VALUE)
    }
    if (Array.isArray(part)) return part.map((item) => read(item, direction))
    if (!isObject(part)) return part
    return Object.fromEntries(Object.entries(part).map(([key, member]) => [key, read(member, direction)]))
  }
  return [-1, 0, 1].map((direction) => read(value, direction))
}
