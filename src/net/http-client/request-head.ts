import type { OutgoingRequest } from './sender.ts'

/**
 * The request line and headers, as one character for each byte. Returns null if the request is invalid, so that no name
 * or value can add a line or change where the request ends.
 */
export function requestHead({ method, path, headers, body }: OutgoingRequest, host: string): string | null {
  const authority = headers['host'] ?? host
  if (!validPath.test(path) || invalidValue.test(authority)) return null
  let head = `${method} ${path} HTTP/1.1\r\nhost: ${authority}\r\nconnection: keep-alive\r\n`
  for (const name in headers) {
    const value = headers[name]
    if (name === 'host' || value === undefined) continue
    if (!validName.test(name) || invalidValue.test(value)) return null
    head += `${name}: ${value}\r\n`
  }
  return method === 'POST' || body !== null
    ? `${head}content-length: ${Buffer.byteLength(body ?? '')}\r\n\r\n`
    : `${head}\r\n`
}

const validPath = /^\/[!-\xff]*$/
const validName =
  /^(?!(?:connection|content-length|expect|host|keep-alive|transfer-encoding|upgrade)$)[\w!#$%&'*+.^`|~-]+$/i
const invalidValue = /[^\t -~\x80-\xff]/
