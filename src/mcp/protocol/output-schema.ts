import { isObject } from '../../std/is-object.ts'

/**
 * Predicts whether a client can compile a tool's `outputSchema`. The official client compiles every one when it lists
 * tools, and rejects the whole list if one fails. Compiling untrusted schemas on each node would block its event loop,
 * so this only checks keywords and references, in linear time.
 */
export type SchemaInspection = {
  readonly problem: string | null
  /** The `$id` values. Clients register them globally, so they must not clash between tools. */
  readonly ids: readonly string[]
}

type Schema = Record<string, unknown>
/** `base` is the nearest enclosing schema with an `$id`, against which pointers resolve. */
type Located = { readonly schema: unknown; readonly base: Schema }

export function inspectSchema(root: Schema): SchemaInspection {
  const named = new Map<string, Schema>()
  const visited = new Set<Schema>()
  const references = new Map<Schema, Schema>()
  const targets = new Map<unknown, unknown>()

  const visit = ({ schema, base: outer }: Located): string | null => {
    if (!isObject(schema) || visited.has(schema)) return null
    visited.add(schema)
    const invalid = Object.keys(schema).find((keyword) => keywords.get(keyword)?.(schema[keyword], schema) === false)
    if (invalid !== undefined) return `invalid "${invalid}"`
    const { $id, $anchor, $dynamicAnchor } = schema
    const id = isString($id) ? $id.replace(/#\/?$/, '') : ''
    if (isString($id) && id === '' && schema !== root) return 'empty "$id"'
    for (const name of [id, ...[$anchor, $dynamicAnchor].filter(isString).map((anchor) => `#${anchor}`)]) {
      if (named.has(name)) return 'duplicate "$id" or "$anchor"'
      if (name !== '') named.set(name, schema)
    }
    const base = id === '' || id.startsWith('#') ? outer : schema
    if ('$ref' in schema) references.set(schema, base)
    for (const child of subschemasOf(schema)) {
      const problem = visit({ schema: child, base })
      if (problem !== null) return problem
    }
    return null
  }

  let problem = visit({ schema: root, base: root })
  for (const [schema, base] of references) {
    const reference = String(schema['$ref'])
    const target = resolve(reference, base, named)
    problem ??= target === null ? `unresolvable $ref ${JSON.stringify(reference.slice(0, 100))}` : visit(target)
    targets.set(schema, target?.schema)
  }
  if ([...references.keys()].some((schema) => isCircular(schema, targets))) problem ??= 'circular $ref'
  return { problem, ids: [...named.keys()].filter((name) => !name.startsWith('#')) }
}

function resolve(reference: string, current: Schema, named: ReadonlyMap<string, Schema>): Located | null {
  const [id = '', fragment = ''] = reference.split('#')
  const base = id === '' ? current : named.get(id)
  if (base === undefined) return null
  const [anchor = '', ...steps] = fragment.split('/')
  let schema: unknown = anchor === '' ? base : named.get(`#${anchor}`)
  try {
    for (const step of steps) {
      const key = decodeURIComponent(step).replaceAll('~1', '/').replaceAll('~0', '~')
      schema = Object.getOwnPropertyDescriptor(schema ?? {}, key)?.value
    }
  } catch {
    return null
  }
  return isSchema(schema) ? { schema, base } : null
}

/** A chain of references that never reaches a schema without one. Recursion through properties or items is fine. */
function isCircular(start: Schema, targets: ReadonlyMap<unknown, unknown>): boolean {
  let schema: unknown = start
  for (let hops = 0; hops < 32 && schema !== undefined; hops += 1) schema = targets.get(schema)
  return schema !== undefined
}

const single = ['additionalProperties', 'additionalItems', 'contains', 'propertyNames', 'not', 'if', 'then', 'else']
const arrays = ['allOf', 'anyOf', 'oneOf', 'prefixItems']
const maps = ['properties', 'definitions', '$defs', 'dependentSchemas']

function subschemasOf(schema: Schema): unknown[] {
  return [
    ...[...single, ...arrays, 'items'].flatMap((keyword) => schema[keyword] ?? []),
    ...[...maps, 'patternProperties', 'dependencies'].flatMap((keyword) => Object.values(schema[keyword] ?? {})),
  ]
}

const isString = (value: unknown): value is string => typeof value === 'string'
const isSchema = (value: unknown): boolean => isObject(value) || typeof value === 'boolean'
const isSchemaArray = (value: unknown): boolean => Array.isArray(value) && value.every(isSchema)
const isSchemaMap = (value: unknown): value is Schema => isObject(value) && Object.values(value).every(isSchema)
const types: readonly unknown[] = ['string', 'number', 'integer', 'boolean', 'null', 'object', 'array']

function isPattern(value: unknown): boolean {
  try {
    return isString(value) && new RegExp(value, 'u').unicode
  } catch {
    return false
  }
}

function isNullable(value: unknown, { type }: Schema): boolean {
  const declared = [type ?? []].flat()
  return declared.length > 0 && (value === true || (value === false && !declared.includes('null')))
}

type Check = (value: unknown, schema: Schema) => boolean

const checks: readonly (readonly [readonly string[], Check])[] = [
  [single, isSchema],
  [arrays, isSchemaArray],
  [maps, isSchemaMap],
  [['items'], (value) => isSchema(value) || isSchemaArray(value)],
  [['patternProperties'], (value) => isSchemaMap(value) && Object.keys(value).every(isPattern)],
  [
    ['dependencies'],
    (value) => isObject(value) && Object.values(value).every((each) => isSchema(each) || Array.isArray(each)),
  ],
  [['type'], (value) => [value].flat().every((type) => types.includes(type))],
  [['pattern'], isPattern],
  [['enum'], (value) => Array.isArray(value) && value.length > 0],
  [['required'], (value) => Array.isArray(value) && value.every(isString)],
  [['nullable'], isNullable],
  [['uniqueItems'], (value) => typeof value === 'boolean'],
  [['$ref', '$id', '$schema', 'format'], isString],
  [['$anchor', '$dynamicAnchor'], (value) => isString(value) && /^[a-z_][\w.-]*$/i.test(value)],
  [['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf'], Number.isFinite],
  [['minLength', 'maxLength', 'minItems', 'maxItems', 'minProperties', 'maxProperties'], Number.isFinite],
  [
    ['formatMinimum', 'formatMaximum', 'formatExclusiveMinimum', 'formatExclusiveMaximum'],
    (value, { format }) => isString(value) && isString(format) && /^(?:date|time|date-time)$/.test(format),
  ],
  // `id` is the draft 4 spelling of `$id`, which the client's validator rejects.
  [['id', '$async'], () => false],
]

const keywords: ReadonlyMap<string, Check> = new Map(
  checks.flatMap(([names, check]) => names.map((name) => [name, check] as const)),
)
