/**
 * Converts a document's schemas to JSON Schema 2020-12 for a tool's input. A nested reference stays one, into `$defs`,
 * which keeps cycles finite. Only keywords that describe a request are kept, and only with valid values, because some
 * clients refuse all tools if one schema is invalid.
 */
import { allowedTypes } from '../../../../mcp/upstream/api/schema-facts.ts'
import { isObject } from '../../../../std/is-object.ts'
import { normalizedJson } from '../../../../std/json/json-normalize.ts'
import { claimName, listOf, membersOf, resolved, targetOf, type Members } from './references.ts'

type Definition = { readonly text: string; readonly references: ReadonlySet<string> }

export class Schemas {
  readonly #document: Members
  readonly #names = new Map<string, string>()
  readonly #taken = new Set<string>()
  readonly #definitions = new Map<string, Definition>()

  constructor(document: Members) {
    this.#document = document
  }

  /** The schema of an argument. Adds what it refers to to `references`. */
  argument(schema: unknown, references: Set<string>): Members {
    return membersOf(this.#convert(resolved(this.#document, schema), references))
  }

  /** Like `argument`, and states the type. Without one, some clients send an object as JSON text. */
  body(schema: unknown, references: Set<string>): Members {
    const converted = this.argument(schema, references)
    if (converted['type'] !== undefined) return converted
    const reached = this.reachedBy(references)
    const types = allowedTypes(converted, (name) => reached.get(name))
    return types === null ? converted : { ...converted, type: types.length === 1 ? types[0] : types }
  }

  /** The JSON text of every definition that the references reach, by name. */
  reachedBy(references: ReadonlySet<string>): Map<string, string> {
    const reached = new Map<string, string>()
    const pending = new Set(references)
    for (const reference of pending) {
      const definition = this.#definitionOf(reference)
      reached.set(this.#nameOf(reference), definition.text)
      for (const each of definition.references) pending.add(each)
    }
    return reached
  }

  /** The types that the schema or its alternatives name. */
  typesOf(schema: unknown, depth = 0): string[] {
    const { type, properties, anyOf, oneOf, allOf } = resolved(this.#document, schema)
    const parts = depth < 3 ? [anyOf, oneOf, allOf].flatMap(listOf) : []
    const own = knownTypes(type ?? (properties === undefined ? [] : 'object'))
    return [...new Set([...own, ...parts.flatMap((part) => this.typesOf(part, depth + 1))])]
  }

  #nameOf(reference: string): string {
    const name = this.#names.get(reference) ?? claimName(reference.slice(reference.lastIndexOf('/')), this.#taken)
    this.#names.set(reference, name)
    return name
  }

  #definitionOf(reference: string): Definition {
    let definition = this.#definitions.get(reference)
    if (definition === undefined) {
      const references = new Set<string>()
      definition = { text: JSON.stringify(this.#convert(targetOf(this.#document, reference), references)), references }
      this.#definitions.set(reference, definition)
    }
    return definition
  }

  #convert(given: unknown, references: Set<string>): unknown {
    if (!isObject(given)) return typeof given === 'boolean' ? given : {}
    const convert = (each: unknown): unknown => this.#convert(each, references)
    // The API sets a read-only property, even if it is required.
    const isSent = (name: string): boolean => membersOf(membersOf(given['properties'])[name])['readOnly'] !== true
    const schema: Record<string, unknown> = {}
    for (const [key, value] of Object.entries(given)) {
      if (isPlainKeyword(key, value)) schema[key] = key === 'enum' ? distinct(listOf(value)) : value
      else if (subschemaKeywords.has(key)) schema[key] = convert(value)
      else if (listKeywords.has(key) && listOf(value).length > 0) schema[key] = listOf(value).map(convert)
      else if (key === 'properties' || key === 'patternProperties') {
        const members = Object.entries(membersOf(value)).filter(([name]) => isSent(name))
        schema[key] = Object.fromEntries(members.map(([name, member]) => [name, convert(member)]))
      }
    }
    const { $ref, required, type, nullable } = given
    if (typeof $ref === 'string') {
      references.add($ref)
      schema['$ref'] = `#/$defs/${this.#nameOf($ref)}`
    }
    const needed = new Set(listOf(required).map(String).filter(isSent))
    if (needed.size > 0) schema['required'] = [...needed]
    const types = knownTypes(type)
    if (types.length > 0) schema['type'] = types.length === 1 ? types[0] : types
    if (types.includes('array')) schema['items'] ??= {}
    for (const [flag, bound] of exclusiveBounds) if (given[flag] === true) schema[flag] = schema[bound]
    return nullable === true ? orNull(schema, types) : schema
  }
}

/** Before OpenAPI 3.1, these were flags. */
const exclusiveBounds = [
  ['exclusiveMinimum', 'minimum'],
  ['exclusiveMaximum', 'maximum'],
] as const
const subschemaKeywords = new Set(['items', 'additionalProperties', 'propertyNames', 'not', 'if', 'then', 'else'])
const listKeywords = new Set(['allOf', 'anyOf', 'oneOf', 'prefixItems'])
const jsonTypes = ['string', 'integer', 'number', 'boolean', 'array', 'object', 'null']

function knownTypes(type: unknown): string[] {
  return jsonTypes.filter((each) => [type].flat().includes(each))
}

function distinct(values: readonly unknown[]): unknown[] {
  return [...new Map(values.map((value) => [normalizedJson(JSON.stringify(value)), value])).values()]
}

function isPlainKeyword(key: string, value: unknown): boolean {
  if (/^(?:description|format)$/.test(key)) return typeof value === 'string'
  if (/^(?:(?:m|exclusiveM)(?:in|ax)imum|multipleOf|(?:min|max)(?:Length|Items|Properties))$/.test(key))
    return Number.isFinite(value)
  if (key === 'uniqueItems' || key === 'deprecated') return value === true
  if (key === 'enum') return listOf(value).length > 0
  if (key === 'pattern') return typeof value === 'string' && isPattern(value)
  return key === 'const' || key === 'default'
}

/** Documents often have patterns in the syntax of Java or Python. */
function isPattern(pattern: string): boolean {
  try {
    return new RegExp(pattern, 'u').unicode
  } catch {
    return false
  }
}

function orNull(schema: Members, types: readonly string[]): Members {
  if (types.length === 0) return { anyOf: [schema, { type: 'null' }] }
  const values = listOf(schema['enum'])
  const type = [...new Set([...types, 'null'])]
  return { ...schema, type, ...(values.length > 0 && { enum: [...new Set([...values, null])] }) }
}
