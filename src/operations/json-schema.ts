import { z } from 'zod'

/** JSON Schema (draft 2020-12) for OpenAPI and built-in tools. */
export type JsonSchema = z.core.JSONSchema.JSONSchema

export function jsonSchemaOf(schema: z.ZodType): JsonSchema {
  // Input mode also suits results: it leaves objects open, so that a later release can add fields.
  const { $schema: _, ...converted } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
  return converted
}
