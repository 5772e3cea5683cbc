/** Reads an issuer's responses, and turns a refusal into an error that holds its reason but no secret. */
import type { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted, redactText } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'

export type IssuerRequest = {
  readonly action: string
  /** The secrets that the request carried. Issuers quote them in their descriptions. */
  readonly secrets?: readonly (string | null | undefined)[]
  /** The configuration section that an error refers to. */
  readonly section?: string
}

/**
 * The error's `details.oauthError` is the issuer's code. `details.isRefusal` is false if the failure may pass by
 * itself.
 */
export async function readResponse<Body>(
  response: Response,
  schema: z.ZodType<Body>,
  { action, secrets = [], section = 'oauth' }: IssuerRequest,
): Promise<Body> {
  const body: unknown = await response.json().catch(() => null)
  const parsed = schema.safeParse(body)
  if (response.ok && parsed.success) return parsed.data
  const { status } = response
  const { code, description } = reasonOf(body, secrets)
  const cause = code ?? (response.ok ? 'an invalid response' : `HTTP status ${status}`)
  const mayPass = status >= 500 || status === 429 || status === 408 || passingCodes.has(code ?? '')
  const isRefusal = !mayPass && (code !== undefined || description !== undefined || status === 400 || status === 401)
  throw new OperatingError(
    'server-failed',
    `the issuer answered the ${action} with ${cause}${description ? ` (${description})` : ''}${adviceFor(code, section)}${action === 'token exchange' && code === 'access_denied' ? exchangeAdvice : ''}`,
    { details: { oauthError: code, isRefusal } },
  )
}

/** The error for a redirect that carries `error` instead of a code. */
export function refusedLogin(query: URLSearchParams, section = 'oauth'): OperatingError {
  const { code, description } = reasonOf(Object.fromEntries(query), [query.get('code')])
  const reason = [code ?? 'no reason given', description].filter(Boolean).join(': ')
  return new OperatingError('denied', `the issuer refused the login (${reason})${adviceFor(code, section)}`)
}

/** Text from another party, fit for an error message. */
export function quotable(text: string, secrets: IssuerRequest['secrets'] = []): string {
  const masked = new KnownSecrets(secrets.filter((secret) => typeof secret === 'string')).mask(text)
  const line = redactText(masked)
    .replaceAll(/[\w+=~-]{40,}/g, redacted)
    .replaceAll(/[\s\p{C}]+/gu, ' ')
    .trim()
  return line.length > textLengthMax ? `${line.slice(0, textLengthMax)}…` : line
}

/** Reads the shape of RFC 6749, and the variants of Supabase, Okta and Google's APIs. */
function reasonOf(body: unknown, secrets: IssuerRequest['secrets']): { code?: string; description?: string } {
  if (!isObject(body)) return {}
  const fields = isObject(body['error']) ? body['error'] : body
  const texts = (...names: string[]): string[] =>
    names.flatMap((name) => (typeof fields[name] === 'string' && fields[name] ? [quotable(fields[name], secrets)] : []))
  const code = texts('error', 'error_code', 'errorCode', 'code').find((text) => /^[\w.-]{1,40}$/.test(text))
  const description = texts('error_description', 'message', 'msg', 'errorSummary', 'error').find(
    (text) => text !== code,
  )
  return { ...(code && { code }), ...(description && { description }) }
}

function adviceFor(code: string | undefined, section: string): string {
  if (code === 'invalid_client') return `; check ${section}.clientId and ${section}.clientSecret`
  if (code === 'invalid_scope') return `; check ${section}.scopes`
  return code === 'invalid_target' ? `; set ${section}.resource to another URI, or to false` : ''
}

const exchangeAdvice = "; the issuer may require the exchanging client in the audience of the caller's token"
const passingCodes = new Set(['server_error', 'temporarily_unavailable', 'slow_down'])
const textLengthMax = 400
