/** Decodes a URL-encoded form for policies. Unlike a server's parser, it reports what parsers disagree on. */
import type { Arguments } from '../../../../mcp/upstream/api/tool.ts'
import { foldCase } from './ambiguity.ts'
import { unknown, type Decoding } from './decoding.ts'
import type { FieldUse, Path } from './field-use.ts'

export type Entry = readonly [name: string, value: string]

type Field = { readonly name: string; readonly values: string[]; readonly members: Map<string, Field> }
type Choice = (values: readonly string[]) => unknown
/** A lenient server takes `tags[1]=a` for a list of one, and `force=1` for true. */
type Habits = { readonly choose: Choice; readonly isLenient: boolean }

const fieldsMax = 10_000
const depthMax = 32

const newField = (name: string): Field => ({ name, values: [], members: new Map() })
const allValues: Choice = (values) => (values.length === 1 ? values[0] : values)
const asBoolean = (text: string): string =>
  /^(?:true|t|yes|y|on|1)$/i.test(text) ? 'true' : /^(?:false|f|no|n|off|0)$/i.test(text) ? 'false' : text

/** What is unclear about a field matters only if the condition can read that field. */
export function decodeForm(text: string, use: FieldUse): Decoding[] {
  const parts = text.split('&', 10 * fieldsMax)
  if (parts.length === 10 * fieldsMax) return [unknown(`it has more than ${fieldsMax} fields`)]
  const isRead = (part: string): boolean => entriesIn(part.replaceAll(';', '&')).some(([name]) => use.mayRead(name))
  const read = use.needsAllFields ? text : parts.filter(isRead).join('&')
  if (/;[^&;=]+=/.test(read)) return [unknown('it has a ";", at which some servers begin a new field')]
  return decodeEntries(entriesIn(read), use)
}

/** `URLSearchParams` would drop a leading question mark, as only some servers do. */
export const entriesIn = (text: string): Entry[] => [...new URLSearchParams(`&${text}`)]

export function decodeEntries(entries: readonly Entry[], use: FieldUse): Decoding[] {
  if (entries.length > fieldsMax) return [unknown(`it has more than ${fieldsMax} fields`)]
  if (!entries.some(([name]) => nestsByDots(name, use))) return decodeBrackets(entries, use)
  const bracketed = (name: string): string => (nestsByDots(name, use) ? dotsAsBrackets(name) : name)
  const withoutDots = entries.map(([name, value]): Entry => [bracketed(name), value])
  return [...decodeBrackets(entries, use), ...decodeBrackets(withoutDots, use)]
}

/** To Spring and ASP.NET, `to.account` is a member of `to`. */
export const nestsByDots = (name: string, use: FieldUse): boolean =>
  dotsAsBrackets(name) !== name && use.readsWithin(name.split(/[.[]/, 1).join(''))

/** A dot within brackets is part of a key. */
const dotsAsBrackets = (name: string): string =>
  name.replaceAll(/\[[^[\]]*\]|\./g, (part) => (part === '.' ? '[' : part))

/**
 * The fields, nested as their brackets say. A repeated name gives a list, and two further results with only the first
 * and the last value. What a lenient server reads differently gives further results.
 */
function decodeBrackets(entries: readonly Entry[], use: FieldUse): Decoding[] {
  const root = newField('')
  let hasRepeats = false
  for (const [name, value] of entries)
    for (const steps of placesOf(name, use)) {
      const field = /^[\s[?]|\0/.test(name) ? null : fieldAt(root, steps)
      if (field === null)
        return [unknown(`servers read the name ${JSON.stringify(name.slice(0, 100))} in different ways`)]
      field.values.push(value)
      hasRepeats ||= field.values.length > 1
    }
  let leniencyMatters = false

  function membersOf({ members }: Field, path: Path, habits: Habits): Arguments {
    const entryOf = (member: Field): [string, unknown] => [member.name, valueOf(member, [...path, member.name], habits)]
    return Object.fromEntries(Array.from(members.values(), entryOf))
  }

  function valueOf(field: Field, path: Path, habits: Habits): unknown {
    if (field.members.size === 0) {
      const lenient = use.usesAs('boolean', path) ? field.values.map(asBoolean) : field.values
      leniencyMatters ||= lenient.some((value, at) => value !== field.values[at])
      const values = habits.isLenient ? lenient : field.values
      const isList = use.usesAs('list', path) || (values.length > 1 && use.usesAs('size', path))
      return isList ? values : habits.choose(values)
    }
    const members = membersOf(field, path, habits)
    const keys = Object.keys(members)
    if (keys.every((key, index) => key === String(index))) return Object.values(members)
    const isListWithGaps = use.usesAs('list', path) && keys.every((key) => /^\d+$/.test(key))
    leniencyMatters ||= isListWithGaps
    return isListWithGaps && habits.isLenient ? Object.values(members) : members
  }

  const choices: Choice[] = hasRepeats ? [allValues, (values) => values[0], (values) => values.at(-1)] : [allValues]
  const values = choices.map((choose) => membersOf(root, [], { choose, isLenient: false }))
  if (leniencyMatters) values.push(...choices.map((choose) => membersOf(root, [], { choose, isLenient: true })))
  return values.map((value, at) => ({ kind: 'fields', value, isVariant: at > 0 }))
}

/** A name keeps its brackets for a condition that spells it so. One condition may read it in both ways. */
function placesOf(name: string, use: FieldUse): Path[] {
  const steps = name.replaceAll(']', '').split('[', depthMax + 1)
  if (!use.spellsOut(name)) return [steps]
  return use.paths.some(([first = '']) => foldCase(first) === foldCase(steps[0] ?? '')) ? [[name], steps] : [[name]]
}

/** Null if the field is too deep, differs from another only in case, or is both a value and a map. */
function fieldAt(root: Field, steps: Path): Field | null {
  if (steps.length > depthMax) return null
  let field = root
  for (const step of steps) {
    const key = step === '' ? String(field.members.size) : step
    const member = field.members.get(foldCase(key)) ?? newField(key)
    if (member.name !== key || field.values.length > 0) return null
    field.members.set(foldCase(key), member)
    field = member
  }
  return field.members.size === 0 ? field : null
}
