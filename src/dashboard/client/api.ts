/** Calls the HTTP API of the node that served the page. */
import { parseJson } from '../core/json.ts'
import { operations, type Input, type OperationName, type Output } from './operations.ts'
import { apiKey, signOut } from './session.ts'
import { basePath } from './storage.ts'

export class ApiError extends Error {
  /** The API's error code, or `disconnected` if the node did not answer. */
  readonly code: string
  readonly traceId: string | undefined

  constructor({ code, message, traceId }: { code: string; message: string; traceId?: string }) {
    super(message)
    this.code = code
    this.traceId = traceId
  }
}

export async function call<Name extends OperationName>(
  name: Name,
  input: Input<Name>,
  signal?: AbortSignal,
): Promise<Output<Name>> {
  const response = await send(name, input, signal)
  try {
    return (await (name === 'tool.call' ? response.text().then(parseJson) : response.json())) as Output<Name>
  } catch {
    throw noAnswer(name)
  }
}

/** The URL of an operation, without a query. */
export function urlOf(name: OperationName, values: Record<string, string | undefined>): URL {
  const target = operations[name].path.replaceAll(/\{(\w+)\}/g, (_, field: string) =>
    encodeURIComponent(values[field] ?? ''),
  )
  return new URL(location.origin + basePath + target)
}

export async function send(name: OperationName, input: object, signal?: AbortSignal): Promise<Response> {
  const { method, path } = operations[name]
  const values = input as Record<string, string | undefined>
  const url = urlOf(name, values)
  const fields = Object.entries(values).filter(([field, value]) => value !== undefined && !path.includes(`{${field}}`))
  const key = apiKey.peek()
  const headers = new Headers(key === '' ? {} : { authorization: `Bearer ${key}` })
  const request: RequestInit = { method, headers, signal, cache: 'no-store' }
  if (method === 'GET' || method === 'DELETE') {
    for (const [field, value] of fields) for (const item of [value ?? []].flat()) url.searchParams.append(field, item)
  } else {
    headers.set('content-type', 'application/json')
    request.body = JSON.stringify(Object.fromEntries(fields))
  }
  const response = await fetch(url, request).catch(() => Promise.reject(noAnswer(name)))
  if (response.ok) return response
  const body = (await response.json().catch(() => null)) as { error?: ApiError } | null
  const error =
    body?.error?.code === undefined ? noAnswer(name, ` (HTTP ${response.status})`) : new ApiError(body.error)
  if (response.status === 401 && key === apiKey.peek())
    signOut(key === '' ? '' : `The key was not accepted: ${error.message}`)
  throw error
}

function noAnswer(name: OperationName, detail = ''): ApiError {
  const advice =
    operations[name].method === 'GET' ? '' : ' The request may have been applied; check before repeating it.'
  return new ApiError({ code: 'disconnected', message: `No answer from the node${detail}.${advice}` })
}
