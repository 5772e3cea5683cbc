/** Encodes the input of an operation as an HTTP request. */
import { isObject } from '../../std/is-object.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Operation } from '../../operations/operation.ts'
import { stringifyJson } from '../../operations/raw-json.ts'
import { hasBody, locationOf, pathParameter } from '../http/field-location.ts'

export type EncodedRequest = {
  readonly method: Operation['method']
  /** Percent-encoded, with the query. */
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | AsyncIterable<Uint8Array> | null
}

export function encodeRequest(operation: Operation, input: unknown): EncodedRequest {
  const values = isObject(input) ? input : {}
  const fieldsIn = (location: string): [string, unknown][] =>
    Object.entries(values).filter(([name, value]) => value !== undefined && locationOf(operation, name) === location)
  const path = operation.path.replaceAll(pathParameter, (_, name: string) => {
    const text = textOf(values[name] ?? '')
    // An empty segment would address a different route.
    if (text === '') throw new OperatingError('bad-request', `the ${name} is empty`)
    return encodeURIComponent(text)
  })
  const query = new URLSearchParams()
  for (const [name, value] of fieldsIn('query'))
    for (const item of [value ?? []].flat()) query.append(name, textOf(item))
  const headers: Record<string, string> = {}
  for (const [name, value] of fieldsIn('header')) {
    const header = operation.headers?.[name]?.toLowerCase() ?? name
    // If-Match holds an entity tag, which HTTP puts in quotes.
    headers[header] = header === 'if-match' ? `"${textOf(value)}"` : textOf(value)
  }
  const target = { method: operation.method, path: query.size === 0 ? path : `${path}?${query.toString()}`, headers }
  if (!hasBody(operation)) return { ...target, body: null }
  const content = operation.body === undefined ? Object.fromEntries(fieldsIn('body')) : values[operation.body.field]
  if (content === undefined) throw new OperatingError('bad-request', `missing field "${operation.body?.field}"`)
  if (operation.body?.format === 'bytes') {
    headers['content-type'] = 'application/octet-stream'
    return { ...target, body: content as AsyncIterable<Uint8Array> }
  }
  const isText = operation.body?.format === 'text'
  headers['content-type'] = isText ? 'text/plain; charset=utf-8' : 'application/json'
  return { ...target, body: isText ? textOf(content) : stringifyJson(content) }
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : stringifyJson(value)
}
