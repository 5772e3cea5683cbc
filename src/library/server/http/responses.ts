/** The answers of a standalone server to requests that reach no session. */
import type { ServerResponse } from 'node:http'
import { answerError } from '../../../api/http/error-response.ts'
import { errorText, rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Log } from '../../../std/log/log.ts'

export async function sendResponse(res: ServerResponse, response: Response): Promise<void> {
  const body = Buffer.from(await response.arrayBuffer())
  // These describe the body as another server sent it.
  for (const [name, value] of response.headers)
    if (!/^(?:content-(?:length|encoding)|transfer-encoding)$/.test(name)) res.appendHeader(name, value)
  res.writeHead(response.status, response.statusText || undefined).end(body)
}

export function refuse(res: ServerResponse, thrown: unknown, log: Log): void {
  if (!(thrown instanceof OperatingError)) log.error('http-request-failed', { error: thrown })
  const error = thrown instanceof OperatingError ? thrown : new OperatingError('internal', 'internal error')
  if (res.headersSent) return void res.destroy()
  res.writeHead(answerError(error, '').status, { 'content-type': 'application/json' })
  res.end(errorText(null, rpcError(rpcCodes.invalidRequest, error.message)))
}
