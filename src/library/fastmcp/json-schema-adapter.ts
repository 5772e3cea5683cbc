/** Plain JSON Schema as a tool's `parameters` or `outputSchema`. */
import type { ErrorObject, ValidateFunction } from 'ajv'
import type { SchemaIssue } from '../server/types.ts'
import type { ToolParameters } from './types.ts'

export type JsonSchemaObject = {
  type: string
  $schema?: string
  properties?: Record<string, unknown>
  required?: string[]
  additionalProperties?: boolean
  [keyword: string]: unknown
}

export type JsonSchemaStandardSchema = ToolParameters & {
  readonly '~standard': { readonly jsonSchema: Record<'input' | 'output', () => JsonSchemaObject> }
}

/** Validates as draft-07, or as 2020-12 if `$schema` says so. The validator is loaded by the first call. */
export function jsonSchemaAdapter(schema: JsonSchemaObject): JsonSchemaStandardSchema {
  let compiled: Promise<ValidateFunction> | undefined
  return {
    '~standard': {
      version: 1,
      vendor: 'json-schema',
      jsonSchema: { input: () => schema, output: () => schema },
      async validate(value) {
        const isValid = await (compiled ??= compile(schema))
        return isValid(value) ? { value } : { issues: (isValid.errors ?? []).map(issueOf) }
      },
    },
  }
}

async function compile({ $schema, ...schema }: JsonSchemaObject): Promise<ValidateFunction> {
  const { makeAjv } = await import('./ajv.ts')
  return makeAjv($schema ?? '').compile(schema)
}

function issueOf({ instancePath, message = 'is invalid', params }: ErrorObject): SchemaIssue {
  const steps = instancePath.split('/').slice(1)
  const path = steps.map((step) =>
    /^\d+$/.test(step) ? Number(step) : step.replaceAll('~1', '/').replaceAll('~0', '~'),
  )
  const property: unknown = params['missingProperty'] ?? params['additionalProperty']
  return { message, path: typeof property === 'string' ? [...path, property] : path }
}
