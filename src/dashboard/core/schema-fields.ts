/** Turns a JSON Schema into form fields, and the entered text back into a value. The schema may be malformed. */
import { listOf, objectOf, parseField, printJson, stringOf, type JsonObject } from './json.ts'

export type SchemaField = {
  readonly name: string
  /** Unique in the form. */
  readonly id: string
  readonly label?: string
  /** `lines` is a list of texts, and `choices` a list of some of the choices. */
  readonly kind: 'text' | 'number' | 'choice' | 'group' | 'json' | 'lines' | 'choices'
  readonly type: string
  readonly isRequired: boolean
  readonly isNullable: boolean
  /** What is submitted while the control is empty. Without it, the field is left out and gets its default. */
  readonly whenEmpty?: unknown
  readonly schema: JsonObject
  readonly choices: readonly unknown[]
  readonly fields: readonly SchemaField[]
  /** For a field that is entered as JSON: a value of the right shape, or empty if the schema gives none. */
  readonly skeleton: string
}

/** The text of each control by field id. A choice holds its value as JSON. */
export type Entries = Readonly<Record<string, string>>

/** Deeper objects, and so recursive schemas, are entered as JSON. */
const groupDepthMax = 2
const referencesMax = 8
/** The members shown halve with each level, which bounds the skeleton of a recursive schema. */
const skeletonMembersMax = 32
const skeletonDepthMax = 3

export function fieldsOf(root: unknown, schema = resolve(root, root), path: readonly string[] = []): SchemaField[] {
  return Object.entries(objectOf(schema.properties)).map(([name, declared]) => {
    const own = resolve(root, declared)
    const type = typesOf(own).join(' | ')
    const choices = 'const' in own ? [own.const] : listOf(own.enum ?? (type === 'boolean' && [true, false]))
    const fields = path.length < groupDepthMax ? fieldsOf(root, own, [...path, name]) : []
    const kind = choices.length > 0 ? 'choice' : fields.length > 0 ? 'group' : kindOf(type)
    const isRequired = listOf(schema.required).includes(name)
    const shape = kind === 'json' ? skeletonOf(root, own) : null
    const skeleton = shape === null ? '' : printJson(shape)
    const id = JSON.stringify([...path, name])
    const isNullable = allowsNull(declared) || allowsNull(own)
    return { name, id, kind, type, isRequired, isNullable, schema: own, choices, fields, skeleton }
  })
}

/** For people who write no JSON: titles become labels, and simple lists get controls of their own. */
export function plainFieldsOf(
  root: unknown,
  prefill?: unknown,
  fields: readonly SchemaField[] = fieldsOf(root),
): SchemaField[] {
  return fields.map((each): SchemaField => {
    const given = memberOf(prefill, each.name)
    const field = {
      ...each,
      label: stringOf(each.schema.title) || each.name,
      fields: plainFieldsOf(root, given, each.fields),
    }
    if (field.kind !== 'json' || field.type !== 'array' || 'prefixItems' in field.schema) return field
    const items = resolve(root, field.schema.items)
    if (listOf(items.enum).length > 0) return { ...field, kind: 'choices', choices: listOf(items.enum), skeleton: '' }
    const fitsLines = listOf(given).every((item) => /^[^\r\n]+$/.test(stringOf(item)))
    return items.type === 'string' && fitsLines ? { ...field, kind: 'lines', skeleton: '' } : field
  })
}

/**
 * Adjusts the fields for a prefill, which is the values that a workflow step proposes, so that the form submits what it
 * shows. A field with a default would get its prefilled value back if it were left out.
 *
 * So a prefilled value that looks like an empty control is submitted too, if the schema allows it. If the user clears a
 * prefilled text or list that has a default, it is submitted as empty. Other prefilled controls with a default must be
 * filled.
 */
export function withoutFallbacks(fields: readonly SchemaField[], prefill: unknown): SchemaField[] {
  return fields.map((field): SchemaField => {
    const { name, kind } = field
    const given = memberOf(prefill, name)
    const { default: fallback, ...schema } = field.schema
    const hasDefault = (fallback ?? null) !== null
    if (given === undefined) return field
    if (given === null)
      return field.isNullable && !hasDefault ? { ...field, isRequired: false, whenEmpty: null } : field
    if (kind === 'group') return prefilledGroup({ ...field, isRequired: field.isRequired || hasDefault }, given)
    if (kind === 'choices') return hasDefault ? { ...field, whenEmpty: field.whenEmpty ?? [] } : field
    if (kind !== 'text' && kind !== 'lines') return hasDefault ? { ...field, schema, isRequired: true } : field
    const whenEmpty = kind === 'text' ? '' : []
    if (entryOf(field, given) === '' && allowsEmpty(schema)) return { ...field, schema, isRequired: false, whenEmpty }
    return hasDefault ? { ...field, schema, whenEmpty } : field
  })
}

function prefilledGroup(field: SchemaField, given: unknown): SchemaField {
  const group = { ...field, fields: withoutFallbacks(field.fields, given) }
  const isKept =
    !isFilled(group, entriesOf(group.fields, given)) &&
    !group.fields.some((member) => member.isRequired && !isList(member))
  return isKept ? { ...group, whenEmpty: valueOf(group.fields, {}) } : group
}

function allowsEmpty({ minLength, minItems, format, pattern }: JsonObject): boolean {
  if (Number(minLength) > 0 || Number(minItems) > 0 || format !== undefined) return false
  try {
    return new RegExp(stringOf(pattern), 'u').test('')
  } catch {
    return false
  }
}

function allowsNull(declared: unknown): boolean {
  const { type, anyOf, oneOf, enum: values } = objectOf(declared)
  if (values !== undefined) return listOf(values).includes(null)
  return [type, ...listOf(anyOf ?? oneOf).map((variant) => objectOf(variant).type)].flat().includes('null')
}

/** A value that its control cannot show is left out, so that nobody submits what they have not seen. */
export function entriesOf(fields: readonly SchemaField[], value: unknown): Entries {
  const entries = fields.flatMap((field): [string, string][] => {
    const member = memberOf(value, field.name)
    if (member === undefined || member === null) return []
    return field.kind === 'group'
      ? Object.entries(entriesOf(field.fields, member))
      : [[field.id, entryOf(field, member)]]
  })
  return Object.fromEntries(entries)
}

function entryOf({ kind, choices }: SchemaField, value: unknown): string {
  const text = typeof value === 'string' ? value : printJson(value)
  const isChoice = (item: unknown): boolean => choices.some((choice) => JSON.stringify(choice) === JSON.stringify(item))
  switch (kind) {
    case 'text':
      return text
    case 'number':
      return /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text) ? text : ''
    case 'choice':
      return isChoice(value) ? JSON.stringify(value) : ''
    case 'choices':
      return JSON.stringify(listOf(value).filter(isChoice))
    case 'lines':
      return listOf(value).join('\n')
    case 'group':
    case 'json':
      return printJson(value)
  }
}

function memberOf(value: unknown, name: string): unknown {
  return Object.hasOwn(objectOf(value), name) ? objectOf(value)[name] : undefined
}

/** Empty controls are usually left out, so that the server applies its defaults. */
export function valueOf(fields: readonly SchemaField[], entries: Entries): JsonObject {
  const members = fields.flatMap((field): [string, unknown][] => {
    const { name, kind, whenEmpty } = field
    if (whenEmpty !== undefined && !isFilled(field, entries)) return [[name, whenEmpty]]
    if (kind === 'group')
      return field.isRequired || isFilled(field, entries) ? [[name, valueOf(field.fields, entries)]] : []
    const text = entries[field.id] ?? ''
    if (text === '') return isList(field) && field.isRequired && !('default' in field.schema) ? [[name, []]] : []
    if (kind === 'lines') return [[name, text.split('\n').filter((line) => line !== '')]]
    if (kind === 'text') return [[name, text]]
    // Number inputs accept forms such as ".5" and "007", which JSON does not.
    return [[name, kind === 'number' && !/^-?[1-9]\d*$/.test(text) ? Number(text) : parseField(`"${name}"`, text)]]
  })
  return Object.fromEntries(members)
}

export const isList = ({ kind }: SchemaField): boolean => kind === 'lines' || kind === 'choices'

export function isFilled({ id, fields }: SchemaField, entries: Entries): boolean {
  return Boolean(entries[id]) || fields.some((field) => isFilled(field, entries))
}

/** The entries of a new form: each required JSON field starts with its skeleton. */
export function startingEntries(fields: readonly SchemaField[]): Entries {
  const entries = fields.flatMap((field): [string, string][] =>
    field.isRequired ? [[field.id, field.skeleton], ...Object.entries(startingEntries(field.fields))] : [],
  )
  return Object.fromEntries(entries)
}

function skeletonOf(root: unknown, declared: unknown, depth = 0): unknown {
  const schema = resolve(root, declared)
  const given = schema.default ?? schema.const ?? listOf(schema.enum)[0]
  if (given !== undefined) return given
  const [type = schema.properties ? 'object' : ''] = typesOf(schema)
  const isLast = depth === skeletonDepthMax
  if (type === 'array') {
    const item = isLast ? null : skeletonOf(root, schema.items, depth + 1)
    return item === null ? [] : [item]
  }
  if (type !== 'object')
    return type === 'string' ? '' : type === 'boolean' ? false : kindOf(type) === 'number' ? 0 : null
  // An optional member that is left as it is would override the server's default.
  const required = listOf(schema.required)
  const members = Object.entries(isLast ? {} : objectOf(schema.properties))
    .filter(([name]) => required.length === 0 || required.includes(name))
    .slice(0, skeletonMembersMax >> depth)
  return Object.fromEntries(members.map(([name, member]) => [name, skeletonOf(root, member, depth + 1)]))
}

function typesOf({ type }: JsonObject): string[] {
  return [type]
    .flat()
    .map(stringOf)
    .filter((each) => each !== '' && each !== 'null')
}

function kindOf(type: string): SchemaField['kind'] {
  if (type === 'string') return 'text'
  return type === 'number' || type === 'integer' ? 'number' : 'json'
}

/** Follows local references and unwraps "T or null", both of which Pydantic generates. */
function resolve(root: unknown, declared: unknown, depth = 0): JsonObject {
  const { $ref, anyOf, oneOf, allOf, ...schema } = objectOf(declared)
  const variants = listOf(anyOf ?? oneOf ?? allOf).filter((variant) => objectOf(variant).type !== 'null')
  const [start, ...pointer] = stringOf($ref).split('/')
  if (start === '#') variants.push(pointer.reduce((parent, key) => objectOf(parent)[key], root))
  return variants.length === 1 && depth < referencesMax
    ? { ...resolve(root, variants[0], depth + 1), ...schema }
    : schema
}
