/** Describes the registered operations as an OpenAPI 3.1 document. */
import { z } from 'zod'
import { toJsonText } from '../../std/json/json-text.ts'
import { jsonSchemaOf } from '../../operations/json-schema.ts'
import type { JsonSchema } from '../../operations/json-schema.ts'
import { defineOperation, timeoutDefaultMs } from '../../operations/operation.ts'
import type { Operation } from '../../operations/operation.ts'
import { RawJson, rawJsonObject } from '../../operations/raw-json.ts'
import type { OperationRegistry } from '../../operations/registry.ts'
import { byteStream, eventStream } from '../../operations/streams.ts'
import { hasBody, locationOf } from './field-location.ts'
import { timeoutMaxMs } from './request-input.ts'

export const apiDescribe = defineOperation({
  name: 'api.describe',
  summary: 'Describe this API in OpenAPI 3.1',
  method: 'GET',
  path: '/v1/openapi.json',
  input: z.strictObject({}),
  output: rawJsonObject,
  permission: 'discover',
  mutates: false,
  ignoresQuery: true,
})

export function handleOpenApi(operations: OperationRegistry, version: string): void {
  let cached: { readonly size: number; readonly document: RawJson } | undefined
  operations.register(apiDescribe, () => {
    if (cached?.size !== operations.size)
      cached = { size: operations.size, document: new RawJson(toJsonText(openApiDocument(operations.list(), version))) }
    return cached.document
  })
}

export function openApiDocument(operations: readonly Operation[], version: string): object {
  const schemas: Components = { Error: jsonSchemaOf(errorBody()) }
  const paths: Record<string, Record<string, object>> = {}
  for (const operation of operations) {
    const sharing = operations.filter(({ method, path }) => method === operation.method && path === operation.path)
    const main = sharing.find(({ selectedBy }) => selectedBy === undefined) ?? operation
    if (operation !== main) continue
    const route = describeRoute(
      main,
      sharing.filter((other) => other !== main),
      schemas,
    )
    paths[main.path] = { ...paths[main.path], [main.method.toLowerCase()]: route }
  }
  return {
    openapi: '3.1.0',
    info: { title: 'Quorate', version, description: 'The HTTP API that every node of a cluster serves.' },
    servers: [{ url: '/', description: 'The node that serves this document.' }],
    // The empty alternative applies while authentication is off.
    security: [{ bearer: [] }, { apiKey: [] }, {}],
    paths,
    components: {
      schemas,
      responses: {
        Timeout: { description: 'The request did not arrive in time. This response has no body.' },
        Error: {
          description: 'An error. 503 means that nothing was applied; `outcome-unknown` means that it may have been.',
          content: { 'application/json': { schema: { $ref: '#/components/schemas/Error' } } },
        },
      },
      securitySchemes: {
        bearer: { type: 'http', scheme: 'bearer' },
        apiKey: { type: 'apiKey', in: 'header', name: 'X-API-Key' },
      },
    },
  }
}

type Components = Record<string, JsonSchema>
type Media = { readonly schema: object }
type Parameter = { name: string; in: string; required?: boolean; description?: string | undefined; schema: unknown }

function errorBody(): z.ZodType {
  return z.object({
    error: z.object({
      code: z.string(),
      message: z.string(),
      retry: z.enum(['never', 'elsewhere', 'after', 'outcome-unknown']),
      retryAfterMs: z.number().optional(),
      details: z.record(z.string(), z.unknown()).optional(),
      traceId: z.string(),
    }),
  })
}

/**
 * OpenAPI allows one operation per method and path, so the variants that a query parameter selects are merged into it.
 */
function describeRoute(main: Operation, variants: readonly Operation[], schemas: Components): object {
  const inputOf = ({ name, input }: Operation): JsonSchema => embedded(input, `${name}.input`, schemas)
  const input = inputOf(main)
  const parameters = parametersOf(main, input)
  for (const parameter of variants.flatMap((variant) => parametersOf(variant, inputOf(variant))))
    if (!parameters.some(({ name }) => name === parameter.name)) parameters.push({ ...parameter, required: false })
  const notes = variants.map((it) => `With \`${it.selectedBy}\`: ${it.summary}. ${it.description ?? ''}`)
  const content: Record<string, Media> = {}
  for (const [type, media] of [main, ...variants].map((operation) => responseOf(operation, schemas))) {
    const other = content[type]
    content[type] = other === undefined ? media : { schema: { anyOf: [other.schema, media.schema] } }
  }
  const success = { description: 'Success.', ...(main.status === 204 ? {} : { content }) }
  return {
    operationId: main.name,
    tags: main.name.split('.', 1),
    summary: main.summary,
    description: [main.description ?? '', ...notes].join('\n\n').trim() || undefined,
    'x-permission': main.permission,
    security: main.permission === 'public' ? [] : undefined,
    parameters,
    requestBody: hasBody(main) ? requestBodyOf(main, input) : undefined,
    responses: {
      [main.status ?? 200]: success,
      '2XX': main.statusOf === undefined ? undefined : success,
      ...(main.failingStatus !== undefined && { [main.failingStatus]: resultOrError(content) }),
      408: { $ref: '#/components/responses/Timeout' },
      default: { $ref: '#/components/responses/Error' },
    },
  }
}

function resultOrError(content: Record<string, Media>): object {
  const schema = { anyOf: [content['application/json']?.schema, { $ref: '#/components/schemas/Error' }] }
  return { description: 'A negative result, or an error.', content: { 'application/json': { schema } } }
}

function parametersOf(operation: Operation, { properties = {}, required = [] }: JsonSchema): Parameter[] {
  const parameters: Parameter[] = []
  for (const [field, schema] of Object.entries(properties)) {
    const location = locationOf(operation, field)
    if (location === 'body') continue
    const name = operation.headers?.[field] ?? field
    parameters.push({
      name,
      in: location,
      required: location === 'path' || required.includes(field),
      description: typeof schema === 'object' ? schema.description : undefined,
      schema: name === 'If-Match' ? { type: 'string', pattern: '^"[0-9]+"$' } : schema,
    })
  }
  if (operation.idempotencyKey === true)
    parameters.push({ name: 'Idempotency-Key', in: 'header', schema: { type: 'string', minLength: 1, maxLength: 255 } })
  if (operation.deadline === true) {
    const schema = { type: 'integer', minimum: 1, maximum: timeoutMaxMs, default: timeoutDefaultMs }
    parameters.push({ name: 'X-Request-Timeout-Ms', in: 'header', schema })
  }
  return parameters
}

function requestBodyOf(operation: Operation, input: JsonSchema): object {
  const { body, bodyRequired = false } = operation
  if (body?.format === 'bytes')
    return { required: true, content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } } }
  if (body?.format === 'raw')
    return {
      content: {
        'application/json': { schema: {} },
        'application/x-www-form-urlencoded': { schema: { type: 'object' } },
      },
    }
  if (body?.format === 'text') return { required: true, content: { 'text/plain': { schema: { type: 'string' } } } }
  if (body !== undefined)
    return { required: true, content: { 'application/json': { schema: input.properties?.[body.field] } } }
  const inBody = (field: string): boolean => locationOf(operation, field) === 'body'
  const properties = Object.fromEntries(Object.entries(input.properties ?? {}).filter(([field]) => inBody(field)))
  const required = (input.required ?? []).filter(inBody)
  return {
    required: bodyRequired || required.length > 0,
    content: { 'application/json': { schema: { ...input, properties, required } } },
  }
}

function responseOf({ name, output, contentType }: Operation, schemas: Components): [type: string, media: Media] {
  if (output === eventStream) return ['text/event-stream', { schema: { type: 'string' } }]
  if (output === byteStream) return ['application/octet-stream', { schema: { type: 'string', format: 'binary' } }]
  return [contentType ?? 'application/json', { schema: embedded(output, `${name}.output`, schemas) }]
}

/**
 * Inside a larger document, the references of a recursive schema would dangle. This moves their targets to `schemas`.
 */
function embedded(schema: z.ZodType, name: string, schemas: Components): JsonSchema {
  let refersToItself = false
  const { $defs = {}, ...root } = JSON.parse(JSON.stringify(jsonSchemaOf(schema)), (key, value: unknown) => {
    if (key !== '$ref' || typeof value !== 'string') return value
    refersToItself ||= value === '#'
    return `#/components/schemas/${name}${value === '#' ? '' : value.replace('#/$defs/', '.')}`
  }) as JsonSchema
  for (const [id, definition] of Object.entries($defs)) schemas[`${name}.${id}`] = definition
  if (refersToItself) schemas[name] = root
  return root
}
