/** What a tool's schema says about a value, also through references and alternatives. */
import { isObject } from '../../../std/is-object.ts'

/** The JSON text of the schema `#/$defs/NAME`. */
export type Definitions = (name: string) => string | undefined

/** References may form cycles, and alternatives multiply. Beyond this many schemas, the rest count as open. */
const visitsMax = 500

/** The JSON types that the schema allows, or null if it does not say. One with `properties` means an object. */
export function allowedTypes(root: unknown, definitions: Definitions): readonly string[] | null {
  let visits = 0
  function typesOf(schema: unknown): readonly string[] | null {
    visits += 1
    if (!isObject(schema) || visits > visitsMax) return null
    if (schema['type'] !== undefined) return [schema['type']].flat().map(String)
    const alternatives = alternativesOf(schema).map(typesOf)
    if (alternatives.length > 0 && alternatives.every((types) => types !== null))
      return [...new Set(alternatives.flat())]
    for (const part of partsOf(schema, definitions)) {
      const types = typesOf(part)
      if (types !== null) return types
    }
    return schema['properties'] === undefined ? null : ['object']
  }
  return typesOf(root)
}

/** Whether the schema, or one of its parts or alternatives, sets one of these minimums above zero. */
export function hasMinimum(root: unknown, keywords: readonly string[], definitions: Definitions): boolean {
  return schemasIn(root, definitions).some((schema) => keywords.some((keyword) => Number(schema[keyword]) > 0))
}

type Schema = Readonly<Record<string, unknown>>

function schemasIn(root: unknown, definitions: Definitions): Schema[] {
  const found = [root]
  for (const schema of found)
    if (isObject(schema) && found.length < visitsMax)
      found.push(...alternativesOf(schema), ...partsOf(schema, definitions))
  return found.filter((each) => isObject(each))
}

function alternativesOf({ anyOf, oneOf }: Schema): unknown[] {
  return [anyOf ?? oneOf ?? []].flat()
}

function partsOf({ $ref, allOf = [] }: Schema, definitions: Definitions): unknown[] {
  const target = typeof $ref === 'string' ? definitions($ref.replace('#/$defs/', '')) : undefined
  return [target === undefined ? [] : (JSON.parse(target) as unknown), allOf].flat()
}
