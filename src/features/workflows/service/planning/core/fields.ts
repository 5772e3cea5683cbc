/** Reads the fields of a tool's input or output schema. A server's schema may be malformed, recursive or very large. */
import { isObject } from '../../../../../std/is-object.ts'

type Schema = Readonly<Record<string, unknown>>

export type Field = {
  readonly name: string
  readonly isRequired: boolean
  /** A copy without references that accepts at least what the original does. The tool checks the rest. */
  readonly schema: Schema
}

const jsonTypes: ReadonlySet<unknown> = new Set(['string', 'number', 'integer', 'boolean', 'object', 'array', 'null'])
/** Subschemas that are read for one field. */
const subschemasMax = 50
const depthMax = 4
const descriptionLengthMax = 200

export function fieldsOf(root: unknown): Field[] {
  if (!isObject(root)) return []
  const { properties, required } = resolved(root, root)
  const names = new Set(Array.isArray(required) ? required.filter((name) => typeof name === 'string') : [])
  const declared = new Map(Object.entries(isObject(properties) ? properties : {}))
  return Array.from(new Set([...declared.keys(), ...names]), (name) => {
    const copy = { left: subschemasMax, root, isSecret: false }
    const schema = simplified(declared.get(name), copy)
    return { name, isRequired: names.has(name), schema: copy.isSecret ? { ...schema, writeOnly: true } : schema }
  })
}

/** Whether every value of `output` has a type that `input` accepts. */
export function isAssignable(output: Field, input: Field): boolean {
  return agrees(output.schema, input.schema)
}

function agrees(given: unknown, wanted: unknown): boolean {
  const offered = typesOf(given)
  const accepted = typesOf(wanted)
  if (accepted.length === 0) return true
  const isAccepted = (type: unknown): boolean =>
    accepted.includes(type) || (type === 'integer' && accepted.includes('number'))
  if (offered.length === 0 || !offered.every(isAccepted) || !isObject(given) || !isObject(wanted)) return false
  return given['items'] === undefined || agrees(given['items'], wanted['items'])
}

function typesOf(schema: unknown): unknown[] {
  return isObject(schema) ? [schema['type']].flat().filter((type) => jsonTypes.has(type)) : []
}

type Copy = { left: number; readonly root: Schema; isSecret: boolean }

function simplified(given: unknown, copy: Copy, depth = 0): Schema {
  if (!isObject(given)) return {}
  const schema = resolved(given, copy.root)
  if (copy.left-- <= 0 || depth > depthMax) {
    copy.isSecret ||= JSON.stringify(schema).includes('"writeOnly":true')
    return {}
  }
  const { description, items, properties, required, enum: values, anyOf = schema['oneOf'] } = schema
  copy.isSecret ||= schema['writeOnly'] === true
  const branches = Array.isArray(anyOf) ? anyOf.map((branch) => typesOf(simplified(branch, copy, depth + 1))) : []
  const united = branches.every((each) => each.length > 0) ? branches.flat() : []
  const types = [...new Set(typesOf(schema).length > 0 ? typesOf(schema) : united)]
  if (types.length > 0 && schema['nullable'] === true && !types.includes('null')) types.push('null')
  const members = Object.entries(isObject(properties) ? properties : {})
  const fallback = schema['default']
  return {
    ...(types.length > 0 && { type: types.length === 1 ? types[0] : types }),
    ...(typeof description === 'string' && { description: description.slice(0, descriptionLengthMax) }),
    ...(Array.isArray(values) && values.length > 0 && { enum: [...new Set(values)] }),
    // Many servers write `default: null` for an argument that may be left out, whatever its type.
    ...(fallback !== undefined && fallback !== null && { default: fallback }),
    ...(isObject(items) && !('prefixItems' in schema) && { items: simplified(items, copy, depth + 1) }),
    ...(members.length > 0 && {
      properties: Object.fromEntries(members.map(([name, member]) => [name, simplified(member, copy, depth + 1)])),
    }),
    ...(Array.isArray(required) && { required: [...new Set(required.filter((name) => typeof name === 'string'))] }),
  }
}

/** Follows references within the schema. Keywords beside a reference win. */
function resolved(schema: Schema, root: Schema): Schema {
  let result = schema
  for (let hops = 0; hops < 8; hops++) {
    const { $ref: reference, allOf, ...rest } = result
    const path = typeof reference === 'string' && reference.startsWith('#') ? reference.split('/').slice(1) : null
    const target: unknown =
      path?.reduce<unknown>((at, key) => (isObject(at) && Object.hasOwn(at, key) ? at[key] : undefined), root) ??
      (Array.isArray(allOf) && allOf.length === 1 ? allOf[0] : undefined)
    if (!isObject(target)) break
    result = { ...target, ...rest }
  }
  return result
}
