/**
 * A form has no types, so `5` may be a number or a string. An operator fails on the wrong type, and the next typing is
 * tried. Only equality is silent, so a value first gets the type of what it may be compared with.
 */
import { comparisonsIn, type Comparison } from '../../../../expressions/comparisons.ts'
import { isMap } from '../../../../mcp/upstream/api/values.ts'
import { ExactNumber, parseExact, stringifyExact } from '../../../../std/exact-json.ts'

/** What the source of a condition shows of the types that it expects. */
export type TypeHints = {
  readonly comparisons: readonly Comparison[]
  readonly quoted: ReadonlySet<string>
  /** The words outside its strings, such as `true` and `100`. */
  readonly bare: ReadonlySet<string>
}

export function typeHintsIn(source: string): TypeHints {
  const code = source.replaceAll(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'/g, ' ')
  return {
    comparisons: comparisonsIn(source).filter(({ value }) => value !== null),
    quoted: quotedIn(source),
    bare: new Set(code.match(/-?[\w.]+/g)),
  }
}

type Setting = {
  /** The argument that will hold the fields. */
  readonly form: string
  readonly hints: TypeHints
  readonly caller: unknown
  /** The fields as the caller wrote them, if it used that argument. */
  readonly own: readonly unknown[]
}

/** The fields with their most likely types, and then as strings. */
export function typings(fields: unknown, { form, hints, caller, own }: Setting): unknown[] {
  const ofCaller = quotedIn(JSON.stringify(caller))
  const ownStrings = quotedIn(stringifyExact(own))
  const isString = (text: string, compared: readonly Comparison[]): boolean => {
    if (compared.some(({ value }) => typeof value !== 'string')) return compared.some(({ value }) => value === text)
    return hints.quoted.has(text) || ofCaller.has(text) || (ownStrings.has(text) && !hints.bare.has(text))
  }
  const typed: Change = (text, compared) =>
    jsonScalar.test(text) && !isString(text, compared) ? parseExact(text) : text
  const comparisons = within(within(hints.comparisons, 'arguments'), form)
  return [mapScalars(fields, comparisons, typed), mapScalars(fields, [], (text) => text)]
}

const jsonScalar = /^(?:true|false|-?(?:0|[1-9]\d{0,40})(?:\.\d{1,40})?(?:[eE][+-]?\d{1,2})?)$/

const quotedIn = (text: string): Set<string> => new Set(text.match(/(?<=["'])[\w.+-]+(?=["'])/g))

/** The comparisons of one member, with paths that start inside it. */
function within(comparisons: readonly Comparison[], name: string): Comparison[] {
  return comparisons.filter(({ path }) => path[0] === name).map((each) => ({ ...each, path: each.path.slice(1) }))
}

type Change = (text: string, compared: readonly Comparison[]) => unknown

function mapScalars(value: unknown, comparisons: readonly Comparison[], change: Change): unknown {
  if (Array.isArray(value)) return value.map((item) => mapScalars(item, comparisons, change))
  if (isMap(value))
    return Object.fromEntries(
      Object.entries(value).map(([name, member]) => [name, mapScalars(member, within(comparisons, name), change)]),
    )
  if (value instanceof ExactNumber) return change(value.text, comparisons)
  return value === null ? null : change(typeof value === 'string' ? value : JSON.stringify(value), comparisons)
}
