/** Decodes a URL-encoded form for policies. Unlike a server's parser, it reports what parsers disagree on. */
import type { Arguments } from '../../../../mcp/upstream/api/tool.ts'
import { foldCase } from './ambiguity.ts'
import { unknown, type Decoding } from './decoding.ts'
import type { FieldUse, Path } from './field-use.ts'

export type Entry = readonly [name: string, value: string]

type Field = { readonly name: string; readonly values: string[]; readonly members: Map<string, Field> }
type Choice = (values: readonly string[]) => unknown

const fieldsMax = 10_000
const depthMax = 32

const newField = (name: string): Field => ({ name, values: [], members: new Map() })
const allValues: Choice = (values) => (values.length === 1 ? values[0] : values)

/** What is unclear about a field matters only if the condition can read that field. */
export function decodeForm(text: string, use: FieldUse): Decoding[] {
  const parts = text.split('&', 10 * fieldsMax)
  if (parts.length === 10 * fieldsMax) return [unknown(`it has more than ${fieldsMax} fields`)]
  const isRead = (part: string): boolean => entriesIn(part.replaceAll(';', '&')).some(([name]) => use.mayRead(name))
  const read = use.readsOnlyFields ? parts.filter(isRead).join('&') : text
  if (/;[^&;=]+=/.test(read)) return [unknown('it has a ";", at which some servers begin a new field')]
  return decodeEntries(entriesIn(read), use)
}

/** `URLSearchParams` would drop a leading question mark, as only some servers do. */
export const entriesIn = (text: string): Entry[] => [...new URLSearchParams(`&${text}`)]

/**
 * The fields, nested as their brackets say. A repeated name gives a list, and two further results with only the first
 * and the last value.
 */
export function decodeEntries(entries: readonly Entry[], use: FieldUse): Decoding[] {
  if (entries.length > fieldsMax) return [unknown(`it has more than ${fieldsMax} fields`)]
  const root = newField('')
  let hasRepeats = false
  for (const [name, value] of entries) {
    const field = fieldAt(root, name)
    if (field === null)
      return [unknown(`servers read the name ${JSON.stringify(name.slice(0, 100))} in different ways`)]
    field.values.push(value)
    hasRepeats ||= field.values.length > 1
  }

  function membersOf({ members }: Field, path: Path, choose: Choice): Arguments {
    const entryOf = (member: Field): [string, unknown] => [member.name, valueOf(member, [...path, member.name], choose)]
    return Object.fromEntries(Array.from(members.values(), entryOf))
  }

  function valueOf(field: Field, path: Path, choose: Choice): unknown {
    const { values } = field
    if (field.members.size === 0) {
      const isList = use.usesAs('list', path) || (values.length > 1 && use.usesAs('size', path))
      return isList ? values : choose(values)
    }
    const members = membersOf(field, path, choose)
    return Object.keys(members).every((key, index) => key === String(index)) ? Object.values(members) : members
  }

  const choices: Choice[] = hasRepeats ? [allValues, (values) => values[0], (values) => values.at(-1)] : [allValues]
  return choices.map((choose, at) => ({ kind: 'fields', value: membersOf(root, [], choose), isVariant: at > 0 }))
}

/** Null if the name is malformed, differs from another only in case, or is both a value and a map. */
function fieldAt(root: Field, name: string): Field | null {
  const steps = name.replaceAll(']', '').split('[', depthMax + 1)
  if (steps.length > depthMax || /^[\s[?]|\0/.test(name)) return null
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
