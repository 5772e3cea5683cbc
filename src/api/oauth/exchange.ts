/** One request to the authorization server, and the ways to read and answer it. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import {
  AccessDeniedError,
  InvalidRequestError,
  OAuthError,
  ServerError,
  TemporarilyUnavailableError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import type { AuthorizationServerConfig } from '../../config/sections/authorization-server.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { readTextBody } from '../http/request-body.ts'
import { pageHeaders, type errorPage } from './pages.ts'

export type Exchange = {
  readonly req: IncomingMessage
  readonly res: ServerResponse
  readonly settings: AuthorizationServerConfig
  /** The cluster's base URL, without a trailing slash. */
  readonly issuer: string
  readonly address: string
}

const bodyBytesMax = 64 * 1024
const commonHeaders = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' }

export function queryOf({ url = '' }: IncomingMessage): URLSearchParams {
  return new URLSearchParams(url.includes('?') ? url.slice(url.indexOf('?')) : '')
}

export async function readForm(req: IncomingMessage): Promise<URLSearchParams> {
  if (!/^application\/x-www-form-urlencoded\s*(?:;|$)/i.test(req.headers['content-type'] ?? ''))
    throw new InvalidRequestError('the body must have the content type application/x-www-form-urlencoded')
  return new URLSearchParams(await readTextBody(req, bodyBytesMax))
}

/** Undefined if the body is not JSON. */
export async function readJson(req: IncomingMessage): Promise<unknown> {
  const text = await readTextBody(req, bodyBytesMax)
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** These responses depend on no cookie, so any page that passed the listener's Origin check may read them. */
export function sendJson(res: ServerResponse, status: number, body?: object): void {
  const cors = { 'access-control-allow-origin': '*', 'access-control-allow-headers': '*, authorization' }
  res.writeHead(status, { ...commonHeaders, ...cors, ...(body && { 'content-type': 'application/json' }) })
  res.end(JSON.stringify(body))
}

export async function sendPage(res: ServerResponse, status: number, page: ReturnType<typeof errorPage>): Promise<void> {
  const text = String(await page)
  res.writeHead(status, { ...commonHeaders, ...pageHeaders, 'content-type': 'text/html; charset=utf-8' }).end(text)
}

/** With 303, a browser does not send the form, and the key in it, to the next address. */
export function sendRedirect(res: ServerResponse, location: string): void {
  res.writeHead(303, { ...commonHeaders, 'referrer-policy': 'no-referrer', location }).end()
}

/** A failure of the cluster or the issuer is `temporarily_unavailable`, so that the client keeps its tokens. */
export function asOAuthError(error: unknown): OAuthError {
  if (error instanceof OAuthError) return error
  if (!(error instanceof OperatingError) || error.code === 'internal')
    return new ServerError('internal error; see "authorization-server-failed" in the node log')
  if (['bad-request', 'too-large', 'cancelled'].includes(error.code)) return new InvalidRequestError(error.message)
  if (['denied', 'unauthenticated'].includes(error.code)) return new AccessDeniedError(error.message)
  return new TemporarilyUnavailableError(error.message)
}

export function statusOf({ errorCode }: OAuthError): number {
  const statuses: Record<string, number> = { access_denied: 403, server_error: 500, temporarily_unavailable: 503 }
  return statuses[errorCode] ?? 400
}
