/**
 * Rewrites a tool's input schema into the subset of JSON Schema that all common model providers accept. One keyword
 * that a provider refuses would fail every query that offers the tool. Constraints outside the subset move into the
 * description, so the model still learns them. Arguments are validated against the original schema.
 */
import { isObject } from '../../../../std/is-object.ts'

type Schema = Readonly<Record<string, unknown>>
type Walk = { readonly root: Schema; nodesLeft: number }

export function portableSchema(root: Schema): Schema {
  const walk: Walk = { root, nodesLeft: nodesMax }
  const { anyOf, ...converted } = convert(root, walk, [root])
  // Providers refuse alternatives at the root, so their properties are offered side by side.
  const branches = (anyOf ?? []) as Schema[]
  const common = listOf(branches[0]?.['required']).filter((name) =>
    branches.every((branch) => listOf(branch['required']).includes(name)),
  )
  const properties = sideBySide([converted, ...branches])
  const required = [...new Set([...listOf(converted['required']), ...common])]
  const forms = listOf(root['anyOf'] ?? root['oneOf']).map((branch) => namesOf(expand(branch, walk, [root]).schema))
  const description = [
    converted['description'],
    forms.some(Boolean) && `Give one of these sets: ${[...new Set(forms)].map((names) => `(${names})`).join(', ')}.`,
  ]
    .filter(Boolean)
    .join(' ')
  return { type: 'object', ...(description && { description }), properties, ...(required.length > 0 && { required }) }
}

/** Bound the expansion of references, which can be exponential. Parts beyond them accept any value. */
const nodesMax = 2000
const depthMax = 16
const noteCharsMax = 400

const types = new Set<unknown>(['object', 'array', 'string', 'number', 'integer', 'boolean', 'null'])
const bounds = ['minimum', 'maximum', 'minLength', 'maxLength', 'minItems', 'maxItems']
const notedKeywords = [
  'const default format pattern exclusiveMinimum exclusiveMaximum multipleOf uniqueItems',
  'prefixItems additionalProperties patternProperties dependentRequired not if then else',
].flatMap((line) => line.split(' '))

/** `parents`: the schemas being converted around this one. */
function convert(given: unknown, walk: Walk, parents: readonly unknown[]): Schema {
  const { schema, expanded } = expand(given, walk, parents)
  const inner = (child: unknown): Schema => convert(child, walk, expanded)
  const declared = [schema['type']].flat().filter((type) => types.has(type))
  const named = declared.length > 1 ? declared.filter((type) => type !== 'null') : declared
  const values = 'const' in schema ? [schema['const']] : listOf(schema['enum'])
  const isTextEnum = values.length > 0 && values.every((value) => typeof value === 'string' && value !== '')
  const type = named.length > 1 ? undefined : (named[0] ?? impliedType(schema, isTextEnum))
  const description = describe(schema, {
    ...(named.length < declared.length && { nullable: true }),
    ...(!isTextEnum && schema['enum'] !== undefined && { enum: schema['enum'] }),
    ...(isTextEnum && { const: undefined }),
    ...(Array.isArray(schema['items']) && { prefixItems: schema['items'] }),
  })
  const described = description === '' ? {} : { description }
  if (named.length > 1) {
    const structure = Object.fromEntries(
      ['properties', 'required', 'items', ...bounds].map((key) => [key, schema[key]]),
    )
    return { ...described, anyOf: named.map((each) => inner({ ...structure, type: each })) }
  }
  const alternatives = listOf(schema['anyOf'] ?? schema['oneOf']).map((branch) =>
    inner(isObject(branch) && type !== undefined && !('$ref' in branch) ? { type, ...branch } : branch),
  )
  return {
    ...(type !== undefined && { type }),
    ...described,
    ...(isTextEnum && { enum: values }),
    ...Object.fromEntries(bounds.filter((key) => typeof schema[key] === 'number').map((key) => [key, schema[key]])),
    ...(type === 'array' && { items: inner(schema['items']) }),
    ...(type === 'object' && membersOf(schema, inner)),
    ...(alternatives.length > 0 && { anyOf: alternatives }),
  }
}

/** Replaces `$ref` and `allOf` with what they stand for. A recursive reference keeps only its type. */
function expand(
  given: unknown,
  walk: Walk,
  parents: readonly unknown[],
): { readonly schema: Schema; readonly expanded: readonly unknown[] } {
  if (!isObject(given) || (walk.nodesLeft -= 1) < 0 || parents.length > depthMax)
    return { schema: {}, expanded: parents }
  const { $ref, allOf, ...own } = given
  const target = typeof $ref === 'string' ? resolve(walk.root, $ref) : undefined
  const referenced = isObject(target) && parents.includes(target) ? { type: target['type'] } : target
  const expanded = [...parents, target ?? given]
  const parts = [referenced, ...listOf(allOf)].filter(isObject).map((part) => expand(part, walk, expanded).schema)
  if (parts.length === 0) return { schema: own, expanded }
  const all = [...parts, own]
  const schema = Object.fromEntries(all.flatMap((part) => Object.entries(part)))
  const properties = all.flatMap((part) => (isObject(part['properties']) ? Object.entries(part['properties']) : []))
  if (properties.length > 0) schema['properties'] = Object.fromEntries(properties)
  schema['required'] = all.flatMap((part) => listOf(part['required']))
  return { schema, expanded }
}

function resolve(root: Schema, reference: string): unknown {
  if (reference !== '#' && !reference.startsWith('#/')) return undefined
  let node: unknown = root
  for (const segment of reference.split('/').slice(1)) {
    const key = segment.replaceAll('~1', '/').replaceAll('~0', '~')
    node = typeof node === 'object' && node !== null && Object.hasOwn(node, key) ? Reflect.get(node, key) : undefined
  }
  return node
}

function impliedType(schema: Schema, isTextEnum: boolean): string | undefined {
  if (isTextEnum) return 'string'
  if (schema['properties'] !== undefined) return 'object'
  return (schema['items'] ?? schema['prefixItems']) === undefined ? undefined : 'array'
}

function membersOf(schema: Schema, inner: (child: unknown) => Schema): Schema {
  const entries = isObject(schema['properties']) ? Object.entries(schema['properties']) : []
  const properties = Object.fromEntries(
    entries.filter(([, child]) => child !== false).map(([name, child]) => [name, inner(child)]),
  )
  // Gemini refuses a required name that is not a property.
  const required = [...new Set(listOf(schema['required']))].filter(
    (name) => typeof name === 'string' && Object.hasOwn(properties, name),
  )
  return { ...(entries.length > 0 && { properties }), ...(required.length > 0 && { required }) }
}

function describe(schema: Schema, more: Schema): string {
  const noted = notedKeywords
    .filter((key) => key !== 'additionalProperties' || isObject(schema[key]))
    .map((key) => [key, schema[key]] as const)
  const note = JSON.stringify({ ...Object.fromEntries(noted), ...more })
  const text = schema['description'] ?? schema['title']
  return [typeof text === 'string' && text, note !== '{}' && note.slice(0, noteCharsMax)].filter(Boolean).join(' ')
}

/** A property that the schemas define differently accepts each of the definitions. */
function sideBySide(schemas: readonly Schema[]): Schema {
  const variants = new Map<string, Map<string, unknown>>()
  for (const { properties } of schemas)
    for (const [name, child] of isObject(properties) ? Object.entries(properties) : [])
      variants.set(name, (variants.get(name) ?? new Map<string, unknown>()).set(JSON.stringify(child), child))
  return Object.fromEntries(
    [...variants].map(([name, distinct]) => {
      const all = [...distinct.values()]
      return [name, all.length === 1 ? all[0] : { anyOf: all }]
    }),
  )
}

function namesOf({ required, properties }: Schema): string {
  const names = listOf(required).filter((name) => typeof name === 'string')
  return (names.length > 0 || !isObject(properties) ? names : Object.keys(properties)).join(', ')
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : []
}
