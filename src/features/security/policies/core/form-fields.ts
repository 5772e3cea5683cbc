/** Decodes a URL-encoded form for policies. Unlike a server's parser, it reports what parsers disagree on. */
import type { Arguments } from '../../../../mcp/upstream/api/tool.ts'
import { foldCase } from './ambiguity.ts'

type Field = { readonly name: string; readonly values: string[]; readonly members: Map<string, Field> }
type Choice = (values: readonly string[]) => unknown

const fieldsMax = 10_000
const depthMax = 32

const newField = (name: string): Field => ({ name, values: [], members: new Map() })
const allValues: Choice = (values) => (values.length === 1 ? values[0] : values)

/**
 * The fields, nested as their brackets say. A repeated name gives a list, and two further results with only the first
 * and the last value. A string says why the form has no clear fields.
 */
export function decodeForm(text: string): Arguments[] | string {
  if (text.split('&', fieldsMax + 1).length > fieldsMax) return `it has more than ${fieldsMax} fields`
  if (/;[^&;=]+=/.test(text)) return 'it has a ";", at which some servers begin a new field'
  const root = newField('')
  let hasRepeats = false
  for (const [name, value] of new URLSearchParams(text)) {
    const field = fieldAt(root, name)
    if (field === null) return `servers read the name ${JSON.stringify(name.slice(0, 100))} in different ways`
    field.values.push(value)
    hasRepeats ||= field.values.length > 1
  }
  const choices: Choice[] = hasRepeats ? [allValues, (values) => values[0], (values) => values.at(-1)] : [allValues]
  return choices.map((choose) => membersOf(root, choose))
}

/** Null if the name is malformed, differs from another only in case, or is both a value and a map. */
function fieldAt(root: Field, name: string): Field | null {
  const steps = name.replaceAll(']', '').split('[', depthMax + 1)
  if (steps.length > depthMax || /^[\s[]|\0/.test(name)) return null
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

function membersOf({ members }: Field, choose: Choice): Arguments {
  return Object.fromEntries(Array.from(members.values(), (member) => [member.name, valueOf(member, choose)]))
}

function valueOf(field: Field, choose: Choice): unknown {
  if (field.members.size === 0) return choose(field.values)
  const members = membersOf(field, choose)
  return Object.keys(members).every((key, index) => key === String(index)) ? Object.values(members) : members
}
