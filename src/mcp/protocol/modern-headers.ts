import { isUtf8 } from 'node:buffer'
import { isObject } from '../../std/is-object.ts'
import { jsonMembers, jsonScalar, jsonScalarAt, type JsonRange, type JsonText } from '../../std/json/json-text.ts'
import { parseObject } from './json-rpc.ts'
import { taskMethods } from './modern.ts'
import { modernRevision } from './revisions.ts'
import { isSubscriptionMethod } from './events.ts'

/** The HTTP headers that mirror parts of a modern request's body. */
export type MirrorHeaders = Readonly<Record<string, string>>

export const paramHeaderPrefix = 'mcp-param-'

/** The member of the params that `Mcp-Name` mirrors. */
export function nameMemberOf(method: string): string | undefined {
  if (method === 'tools/call' || method === 'prompts/get') return 'name'
  if (method === 'resources/read') return 'uri'
  return taskMethods.has(method) ? 'taskId' : undefined
}

export function standardHeaders(method: string, params: JsonText, revision = modernRevision): MirrorHeaders {
  const member = nameMemberOf(method) ?? (isSubscriptionMethod(method) ? 'name' : undefined)
  const name = member === undefined ? undefined : jsonScalarAt(params, member)
  return {
    'mcp-protocol-version': encodeHeader(revision),
    'mcp-method': encodeHeader(method),
    ...(typeof name === 'string' && { 'mcp-name': encodeHeader(name) }),
  }
}

const isEncoded = (value: string): boolean => value.startsWith('=?base64?') && value.endsWith('?=')

export function encodeHeader(value: string): string {
  const isPlain = /^[\x20-\x7e]+$/.test(value) && value === value.trim() && !isEncoded(value)
  return isPlain ? value : `=?base64?${Buffer.from(value).toString('base64')}?=`
}

/** Undefined if the header is absent or badly encoded. */
export function decodeHeader(header: unknown): string | undefined {
  if (typeof header !== 'string') return undefined
  if (!isEncoded(header)) return header
  const base64 = header.slice('=?base64?'.length, -2)
  const bytes = Buffer.from(base64, 'base64')
  return bytes.toString('base64') === base64 && isUtf8(bytes) ? bytes.toString() : undefined
}

/** An argument that a tool's schema marks with `x-mcp-header`. */
export type HeaderParam = { readonly header: string; readonly path: readonly string[] }

export function headerParamsOf(tool: JsonText): readonly HeaderParam[] {
  return tool.includes('x-mcp-header') ? collect(parseObject(tool)?.['inputSchema'], []) : []
}

const depthMax = 32
const headerToken = /^[\w!#$%&'*+.^`|~-]+$/

/** Why a client must ignore the tool; null if its `x-mcp-header` annotations are valid. */
export function headerParamProblem(tool: JsonText): string | null {
  if (!tool.includes('x-mcp-header')) return null
  const seen = new Set<string>()
  for (const { schema, isArgument } of annotated(parseObject(tool)?.['inputSchema'], true, 0)) {
    const { 'x-mcp-header': name, type } = schema
    if (typeof name !== 'string' || !headerToken.test(name)) return 'is not a valid header name'
    if (!isArgument) return 'is not on a property that only "properties" lead to'
    if (type !== 'string' && type !== 'integer' && type !== 'boolean') return 'is not on a string, integer or boolean'
    if (seen.has(name.toLowerCase())) return 'is used twice'
    seen.add(name.toLowerCase())
  }
  return null
}

type Annotated = { readonly schema: Readonly<Record<string, unknown>>; readonly isArgument: boolean }

function* annotated(schema: unknown, isDirect: boolean, depth: number): Generator<Annotated> {
  if (!isObject(schema) || depth > depthMax) return
  if ('x-mcp-header' in schema) yield { schema, isArgument: isDirect && depth > 0 }
  for (const [keyword, value] of Object.entries(schema)) {
    const isMap = isObject(value) && schemaMaps.test(keyword)
    const children = isMap ? Object.values(value) : subschemas.test(keyword) ? [value].flat() : []
    for (const child of children) yield* annotated(child, isDirect && keyword === 'properties', depth + 1)
  }
}

const schemaMaps = /^(?:properties|patternProperties|dependentSchemas|\$defs|definitions)$/
const subschemas =
  /^(?:(?:all|any|one)Of|not|if|then|else|items|contains|propertyNames)$|^(?:prefix|additional|unevaluated)/

function collect(schema: unknown, path: readonly string[]): HeaderParam[] {
  if (!isObject(schema) || path.length > depthMax) return []
  const { 'x-mcp-header': name, properties } = schema
  if (path.length > 0 && typeof name === 'string' && headerToken.test(name))
    return [{ header: paramHeaderPrefix + name.toLowerCase(), path }]
  return isObject(properties) ? Object.entries(properties).flatMap(([key, each]) => collect(each, [...path, key])) : []
}

export function paramHeaders(declared: readonly HeaderParam[], params: JsonText): MirrorHeaders {
  const values = mirroredValues(declared, params)
  return Object.fromEntries(
    declared.flatMap(({ header }, at) => {
      const value = values[at]
      return value === undefined ? [] : [[header, encodeHeader(String(value))]]
    }),
  )
}

/** The first argument whose header is missing, differs, or has no counterpart in the body. */
export function mismatchedParam(
  declared: readonly HeaderParam[],
  params: JsonText,
  headers: Readonly<Record<string, unknown>>,
): HeaderParam | undefined {
  const values = mirroredValues(declared, params)
  return declared.find(({ header }, at) => {
    const value = values[at]
    if (value === undefined) return headers[header] !== undefined
    const sent = decodeHeader(headers[header])
    return sent !== String(value) && !(/^-?\d+\.\d+$/.test(sent ?? '') && Number(sent) === value)
  })
}

/** Scans each object once, however many of its members are mirrored. */
function mirroredValues(declared: readonly HeaderParam[], params: JsonText): (string | number | boolean | undefined)[] {
  if (declared.length === 0) return []
  const names = new Set(['arguments', ...declared.flatMap(({ path }) => path)])
  const objects = new Map<number, Map<string, JsonRange>>()
  const membersAt = (start: number): Map<string, JsonRange> => {
    const members = objects.get(start) ?? jsonMembers(params, names, start)
    objects.set(start, members)
    return members
  }
  return declared.map(({ path }) => {
    let range = membersAt(0).get('arguments')
    for (const name of path) range = range && membersAt(range.start).get(name)
    const value = jsonScalar(params, range) ?? undefined
    return typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER ? undefined : value
  })
}
