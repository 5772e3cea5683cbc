/** Names the type of a JSON Schema in a few words. */
import type { JsonSchema } from '../../../src/operations/json-schema.ts'
import { code } from './markdown.ts'

export function typeOf(schema: JsonSchema | boolean): string {
  if (typeof schema === 'boolean') return 'any JSON'
  const { type, items, anyOf, oneOf } = schema
  const values = schema.enum ?? (schema.const === undefined ? undefined : [schema.const])
  if (values !== undefined) return values.map((value) => code(String(value))).join(' / ')
  const alternatives = anyOf ?? oneOf
  if (alternatives !== undefined) return [...new Set(alternatives.map(typeOf))].join(' or ')
  if (type === 'array' && typeof items === 'object' && !Array.isArray(items)) return `list of ${typeOf(items)}`
  return type === undefined ? 'any JSON' : [type].flat().join(' or ')
}
