/** Converts and validates the schemas of tools. */
// The bundle's banner already imports the name `createRequire`.
import Module from 'node:module'
import { toJsonSchemaCompat } from '@modelcontextprotocol/sdk/server/zod-json-schema-compat.js'
import { toJsonSchema as valibotToJsonSchema } from '@valibot/to-json-schema'
import { z } from 'zod'
import { isObject } from '../../std/is-object.ts'
import type { JsonObject } from '../content.ts'
import type { Schema, SchemaIssue } from './types.ts'

/** Reads a user's schema through the Standard Schema interface, so that it may come from any copy of zod. */
export function jsonSchemaOf(schema: Schema, io: 'input' | 'output', label: string): JsonObject {
  const standard = (schema as Schema | null)?.['~standard'] as Standard | undefined
  const convert = converters.get(standard?.vendor ?? '')
  const json =
    standard?.jsonSchema?.[io]({ target: 'draft-07', libraryOptions: { unrepresentable: 'any' } }) ??
    convert?.(schema, io)
  if (json === undefined)
    throw new TypeError(
      `${label} must be a schema such as z.object({ ... }), from zod 3.24 or newer; wrap JSON Schema in jsonSchemaAdapter()`,
    )
  if ((json['type'] ?? 'object') !== 'object')
    throw new TypeError(`${label} must describe an object; wrap it in z.object({ ... })`)
  return { ...json, type: 'object' }
}

/**
 * Some clients refuse an output schema that declares draft-07, and others know only that dialect. A generated schema
 * means the same in 2020-12, which is MCP's default, unless it has a tuple. So it declares no dialect.
 */
export function outputSchemaOf(schema: Schema, label: string): JsonObject {
  const json = jsonSchemaOf(schema, 'output', label)
  const { $schema: _, ...undeclared } = json
  const isWritten = (schema['~standard'] as Standard).vendor === 'json-schema'
  return isWritten || JSON.stringify(json).includes('"items":[') ? json : undeclared
}

/** Forbids the properties that the schema does not name. A nested record or loose object stays open. */
export function closed(schema: JsonObject): JsonObject {
  if (!isObject(schema['properties'])) return schema
  const properties = Object.entries(schema['properties']).map(([name, value]) => [
    name,
    isObject(value) && value['additionalProperties'] === undefined ? closed(value) : value,
  ])
  return { ...schema, properties: Object.fromEntries(properties), additionalProperties: false }
}

/** Returns the parsed value, or throws the error that `fail` makes of the issues. */
export async function validate(
  schema: Schema,
  value: unknown,
  fail: (issues: readonly SchemaIssue[]) => Error,
): Promise<JsonObject> {
  const result = await (schema['~standard'] as Standard).validate(value)
  if (result.issues === undefined) return result.value
  throw fail(result.issues)
}

export function describeIssues(issues: readonly SchemaIssue[]): string {
  return issues.slice(0, issuesShownMax).map(issueText).join('; ')
}

/** For the libraries, or their releases, whose schemas do not convert themselves. */
const converters = new Map<string, (schema: Schema, io: 'input' | 'output') => JsonObject>([
  ['zod', convertZod],
  // A transformation or custom check has no JSON Schema, but still runs when the value is validated.
  ['valibot', (schema, io) => ({ ...valibotToJsonSchema(schema as never, { typeMode: io, errorMode: 'ignore' }) })],
  ['arktype', (schema) => (schema as Schema & { toJsonSchema(): JsonObject }).toJsonSchema()],
  ['effect', (schema) => usersPackage<{ JSONSchema: { make: Convert } }>('effect').JSONSchema.make(schema)],
  ['sury', (schema) => usersPackage<{ toJSONSchema: Convert }>('sury').toJSONSchema(schema)],
])

type Convert = (schema: Schema) => JsonObject

// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the type of the package
function usersPackage<Exports>(name: string): Exports {
  return Module.createRequire(import.meta.url)(name) as Exports
}

function convertZod(schema: Schema, io: 'input' | 'output'): JsonObject {
  if (!('_zod' in schema)) return toJsonSchemaCompat(schema as never, { pipeStrategy: io })
  return z.toJSONSchema(schema as z.ZodType, {
    io,
    target: 'draft-07',
    unrepresentable: 'any',
    // Early releases of zod 4 keep descriptions in a registry that only their own copy can read.
    override: ({ zodSchema, jsonSchema }) =>
      void Object.assign(jsonSchema, (zodSchema as { meta?(): object }).meta?.()),
  })
}

function issueText({ path = [], message }: SchemaIssue): string {
  const keys = path.map((step) => String(typeof step === 'object' ? step.key : step))
  return keys.length === 0 ? message : `${keys.join('.')}: ${message}`
}

const issuesShownMax = 20

type Validated = { value: JsonObject; issues?: SchemaIssue[] }
type Standard = {
  vendor: string
  validate(value: unknown): Validated | Promise<Validated>
  jsonSchema?: Record<'input' | 'output', (options: object) => JsonObject>
}
