import type { IncomingMessage } from 'node:http'
import { sessionRevisions } from '../../protocol/revisions.ts'
import type { Refusal } from './refusal.ts'

/** Checks the HTTP headers that MCP requires. */

/** Checks the headers of a Streamable HTTP POST. Returns undefined if they are valid. */
export function refusalOfHeaders(req: IncomingMessage): Refusal | undefined {
  const refusal = refusalOfContent(req)
  if (refusal !== undefined) return refusal
  if (!accepts(req, 'application/json') || !accepts(req, 'text/event-stream'))
    return { status: 406, message: 'Accept must list application/json and text/event-stream' }
  return undefined
}

/** Checks only the content headers, for a POST whose response travels on another stream. */
export function refusalOfContent(req: IncomingMessage): Refusal | undefined {
  if (!jsonContent.test(req.headers['content-type'] ?? ''))
    return { status: 415, message: 'Content-Type must be application/json' }
  const encoding = req.headers['content-encoding']
  if (encoding !== undefined && encoding !== 'identity')
    return { status: 415, message: 'compressed request bodies are not supported; remove Content-Encoding' }
  return undefined
}

/** Applies to every request after `initialize`. */
export function refusalOfVersion(req: IncomingMessage): Refusal | undefined {
  const version = req.headers['mcp-protocol-version']
  if (version === undefined || sessionRevisions.includes(String(version))) return undefined
  return { status: 400, message: `MCP-Protocol-Version must be one of ${sessionRevisions.join(', ')}` }
}

/** The most specific matching range decides (RFC 9110, section 12.5.1). A missing header accepts everything. */
export function accepts(req: IncomingMessage, mediaType: keyof typeof matchingRanges): boolean {
  const { accept } = req.headers
  if (accept === undefined || accept === usualAccept) return true
  const ranges = accept
    .toLowerCase()
    .split(',')
    .map((range) => range.split(';').map((part) => part.trim()))
  for (const candidate of matchingRanges[mediaType]) {
    const range = ranges.find(([name]) => name === candidate)
    if (range !== undefined) return !range.some((parameter) => /^q=0(?:\.0*)?$/.test(parameter))
  }
  return false
}

const jsonContent = /^\s*application\/json\s*(?:;|$)/i
const usualAccept = 'application/json, text/event-stream'

const matchingRanges = {
  'application/json': ['application/json', 'application/*', '*/*'],
  'text/event-stream': ['text/event-stream', 'text/*', '*/*'],
}
