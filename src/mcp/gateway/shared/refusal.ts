import type { ServerResponse } from 'node:http'
import type { HandoffResponse } from '../../calls/call.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { errorMessage } from '../../protocol/client-messages.ts'
import type { RequestId } from '../../protocol/client-messages.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import type { GatewayLimits } from './limits.ts'
import { sendJson } from './send-json.ts'
import { refusalOfSlot } from '../../../model/over-share.ts'
import type { Budget } from '../../../std/budget.ts'

/** The rejection of a whole HTTP request: a status, and the reason as a JSON-RPC error that MCP clients can display. */
export type Refusal = {
  readonly status: number
  readonly message: string
  /** The JSON-RPC error code. Default: `rpcCodes.refusedRequest`. */
  readonly code?: number
  readonly data?: Readonly<Record<string, unknown>>
  readonly id?: RequestId | null
  readonly headers?: Readonly<Record<string, string>>
}

export function refuse(res: ServerResponse, refusal: Refusal): void {
  const { status, headers = {} } = refusal
  if (res.headersSent || res.destroyed) return
  sendJson(res, bodyOf(refusal), { status, headers })
}

/** Converts a refusal into the response to a handoff. */
export function answerOf(refusal: Refusal): HandoffResponse {
  const retryAfter = refusal.headers?.['Retry-After']
  return {
    status: refusal.status,
    retryAfterS: retryAfter === undefined ? null : Number(retryAfter),
    body: bodyOf(refusal),
  }
}

function bodyOf({ message, code = rpcCodes.refusedRequest, data, id = null }: Refusal): JsonText {
  return errorMessage(id, rpcError(code, message, data))
}

/** Nothing was started, so the client may retry here or on another node. */
export const drainingRefusal: Refusal = {
  status: 503,
  message: 'this node is draining; send the request to another node',
  code: rpcCodes.unavailable,
  data: { code: 'draining', retry: 'elsewhere', retryAfterMs: 1000 },
  headers: { 'Retry-After': '1', Connection: 'close' },
}

export const stoppedRefusal: Refusal = {
  status: 503,
  message: 'this node is stopping',
  code: rpcCodes.unavailable,
  headers: { 'Retry-After': '1', Connection: 'close' },
}

/** Holds one of the node's streams until the response closes, or returns the refusal. */
export function holdStream(streams: Budget, holder: string, res: ServerResponse, what: string): Refusal | undefined {
  const error = refusalOfSlot(streams, holder, { limit: 'streams', what })
  if (error !== undefined)
    return { status: 503, message: error.message, code: rpcCodes.overloaded, headers: { 'Retry-After': '30' } }
  streams.charge(holder)
  res.once('close', () => streams.release(holder))
  return undefined
}

export function refusalOfBody(
  kind: 'too-large' | 'too-slow' | 'overloaded',
  { bodyBytesMax, bodyTimeoutMs }: Pick<GatewayLimits, 'bodyBytesMax' | 'bodyTimeoutMs'>,
): Refusal {
  const refusals: Readonly<Record<typeof kind, Refusal>> = {
    'too-large': {
      status: 413,
      message: `the body is larger than ${bodyBytesMax} bytes; no setting raises this limit, so send less, or pass large data by its path or URL`,
    },
    'too-slow': {
      status: 408,
      message: `the body took longer than ${bodyTimeoutMs} ms`,
      headers: { Connection: 'close' },
    },
    overloaded: {
      status: 503,
      message: 'this node is buffering too many request bodies; retry later',
      code: rpcCodes.overloaded,
      headers: { 'Retry-After': '1' },
    },
  }
  return refusals[kind]
}
