/** Finds the inputs that their schema marks as `writeOnly`. */
import { redacted } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Definition } from './schema.ts'

type Schema = Readonly<Record<string, unknown>>

const known = new WeakMap<Definition, boolean>()

export function hasSecretInputs(definition: Definition): boolean {
  const has = known.get(definition) ?? JSON.stringify(definition.inputs ?? {}).includes('"writeOnly":true')
  known.set(definition, has)
  return has
}

/** A value is secret if any branch of the schema that could apply to it says so. */
export function splitSecrets(
  { inputs: root = {} }: Pick<Definition, 'inputs'>,
  inputs: unknown,
): { shown: unknown; secrets: unknown[] } {
  const secrets: unknown[] = []
  function visit(value: unknown, candidates: readonly unknown[]): unknown {
    const schemas = withBranches(root, candidates)
    if (schemas.length === 0) return value
    if (schemas.some(({ writeOnly }) => writeOnly === true)) {
      secrets.push(value)
      return redacted
    }
    if (Array.isArray(value))
      return value.map((item, at) =>
        visit(
          item,
          schemas.flatMap((each) => ofItem(each, at)),
        ),
      )
    if (!isObject(value)) return value
    return Object.fromEntries(
      Object.entries(value).map(([key, member]) => [
        key,
        visit(
          member,
          schemas.flatMap((each) => ofMember(each, key)),
        ),
      ]),
    )
  }
  return { shown: visit(inputs, [root]), secrets }
}

function withBranches(root: Schema, candidates: readonly unknown[]): Schema[] {
  const schemas = new Set(candidates.filter(isObject))
  for (const schema of schemas) {
    const dependent = Object.values(schema.dependentSchemas ?? schema.dependencies ?? {})
    const branches = [schema.allOf, schema.anyOf, schema.oneOf, schema.then, schema.else, dependent].flat()
    for (const branch of [...branches, ...referenced(root, schema.$ref ?? schema.$dynamicRef)])
      if (isObject(branch)) schemas.add(branch)
  }
  return [...schemas]
}

function referenced(root: Schema, reference: unknown): unknown[] {
  if (typeof reference !== 'string') return []
  if (!/^#(?:\/|$)/.test(reference)) {
    const name = reference.replace(/^#/, '')
    const definitions: unknown[] = Object.values(root.$defs ?? root.definitions ?? {})
    return definitions.filter(
      (each) =>
        isObject(each) && [each.$anchor, each.$dynamicAnchor, each.$id].some((id) => id === name || id === reference),
    )
  }
  const keys = reference
    .split('/')
    .slice(1)
    .map((key) => decodeURIComponent(key).replaceAll('~1', '/').replaceAll('~0', '~'))
  return [keys.reduce<unknown>((part, key) => (part as Schema | undefined)?.[key], root)]
}

function ofItem({ prefixItems, items, additionalItems, unevaluatedItems }: Schema, at: number): unknown[] {
  const tuple = [prefixItems, items].find(Array.isArray) as unknown[] | undefined
  return tuple !== undefined && at < tuple.length ? [tuple[at]] : [items, additionalItems, unevaluatedItems]
}

/** Patterns are not matched, so a secret pattern covers every property that the schema does not name. */
function ofMember(schema: Schema, key: string): unknown[] {
  const { properties, patternProperties = {}, additionalProperties, unevaluatedProperties } = schema
  if (isObject(properties) && Object.hasOwn(properties, key)) return [properties[key]]
  return [...Object.values(patternProperties as Schema), additionalProperties, unevaluatedProperties]
}
