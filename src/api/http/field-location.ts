import type { Operation } from '../../operations/operation.ts'

/** Where an input field travels in an HTTP request. The server, the client and OpenAPI share this rule. */
export function locationOf(operation: Operation, field: string): 'path' | 'header' | 'query' | 'body' {
  if (operation.path.includes(`{${field}}`)) return 'path'
  if (Object.hasOwn(operation.headers ?? {}, field)) return 'header'
  if (!hasBody(operation) || operation.query?.includes(field) === true) return 'query'
  return operation.body === undefined || operation.body.field === field ? 'body' : 'query'
}

export function hasBody({ method }: Operation): boolean {
  return method !== 'GET' && method !== 'DELETE'
}

export const pathParameter = /\{(\w+)\}/g
