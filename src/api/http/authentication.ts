import { randomBytes } from 'node:crypto'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { Authenticator, Identity } from '../../features/security/access/authenticator.ts'
import type { Authorizer } from '../../features/security/access/authorizer.ts'
import { UncheckedCredential } from '../../features/security/access/catch-up.ts'
import { denial } from '../../features/security/access/enforcement.ts'
import type { OpenResponses } from '../../features/security/access/open-responses.ts'
import type { StartGate } from '../../features/security/access/start-gate.ts'
import { inboundKey, type InboundContext } from '../../features/security/identity/inbound.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { anonymousContext, type RequestContext } from '../../model/identity/principal.ts'
import type { Log } from '../../std/log/log.ts'
import { answerError } from './error-response.ts'
import { rawPath } from './request-input.ts'
import { challengeOf, metadataPath, sendMetadata, type ResourceSettings } from './resource-metadata.ts'
import type { ServeOAuth } from '../oauth/endpoints.ts'
import { servesOAuth } from '../oauth/paths.ts'
import { parseTraceparent, parseTracestate, traceIdOf } from '../../model/trace.ts'
import type { Tracer } from '../../features/observability/tracing/tracer.ts'

/**
 * Authenticates requests before any router or fast path sees them. A path outside MCP, `/v1` and `/metrics` passes
 * without a principal, so it can reach only static files and public operations. So do sign-in, invitations, webhooks
 * and signed URLs, which their operations verify.
 */
export function authenticated(next: RequestListener, options: AuthenticationOptions): RequestListener {
  const { access, authenticator, startGate, responses, gateway } = options
  const admit = (req: Admitted, res: ServerResponse, identity: Identity, isMcp: boolean): void => {
    if (res.destroyed) return
    const context = (req[contextKey] = makeContext(req, identity, isMcp, options.tracer))
    options.onAdmitted(identity)
    if (isMcp && access.grantsOf(context).isEmpty)
      return refuse(res, denial(context, 'use MCP, because it has no known role'), options)
    responses.track(res, identity)
    next(req, res)
  }
  // A node that is still starting may not know the issuer yet.
  const passWhenStarted = async (req: IncomingMessage, res: ServerResponse): Promise<void> => {
    try {
      await startGate.wait()
    } catch (error) {
      return refuse(res, error, options)
    }
    next(req, res)
  }
  return (req, res) => {
    const path = rawPath(req)
    const isMcp = gateway.serves(path)
    if (!isMcp && !path.startsWith('/v1/') && path !== '/metrics') {
      if (servesOAuth(req, res, options)) return
      const settings = `${path}/`.startsWith(`${metadataPath}/`) ? resourceSettingsOf(options) : null
      return settings === null ? next(req, res) : sendMetadata(res, path, settings)
    }
    if (!isMcp && signedPath.test(path)) return next(req, res)
    if (!isMcp && signInPath.test(path)) return void passWhenStarted(req, res)
    // Browsers send no credentials with a CORS preflight.
    if (isMcp && req.method === 'OPTIONS') return next(req, res)
    const identity = startGate.wait()?.then(() => authenticator.identify(req)) ?? authenticator.identify(req)
    if (!(identity instanceof Promise)) return admit(req, res, identity, isMcp)
    void identity.then(
      (found) => admit(req, res, found, isMcp),
      (error: unknown) => refuse(res, error, options),
    )
  }
}

export function contextOf(req: Admitted): RequestContext {
  return req[contextKey] ?? anonymousContext
}

export type AuthenticationOptions = {
  readonly access: Authorizer
  readonly authenticator: Authenticator
  readonly startGate: Pick<StartGate, 'wait'>
  readonly responses: OpenResponses
  /** Loads the endpoints of the authorization server. */
  readonly oauth: () => Promise<ServeOAuth>
  readonly gateway: { serves(path: string): boolean; refuse(res: ServerResponse, refusal: McpRefusal): void }
  readonly onAdmitted: (identity: Identity) => void
  readonly onRefused: (context: RequestContext, request: string, code: string, traceId: string) => void
  readonly publicUrl: string | null
  readonly tracer: Tracer
  readonly log: Log
}

const signedPath = /^\/v1\/(?:hooks|signals|step-files)\//
const signInPath = /^\/v1\/(?:login(?:\/|$)|invitation\/)/

function resourceSettingsOf({ access, publicUrl }: AuthenticationOptions): ResourceSettings | null {
  const { jwt, authorizationServer } = access.policies.current
  const isIssuing = authorizationServer !== null
  const scopes = isIssuing ? Object.keys(authorizationServer.assertions?.scopes ?? {}) : (jwt?.scopes ?? [])
  return (jwt ?? authorizationServer) && { jwt, publicUrl, isIssuing, scopes }
}

type McpRefusal = { readonly status: number; readonly message: string; readonly data: Record<string, unknown> }
const contextKey = Symbol('request context')
type Admitted = IncomingMessage & { [contextKey]?: RequestContext }

function makeContext(
  { headers, socket }: IncomingMessage,
  { principal, issuer, issued, subjectToken }: Identity,
  isMcp: boolean,
  tracer: Tracer,
): InboundContext {
  const inbound = { headers, issuer, subjectToken }
  const context: InboundContext & { grant?: string } =
    principal === null
      ? { principal, [inboundKey]: inbound }
      : { principal, address: socket.remoteAddress ?? '', [inboundKey]: inbound }
  if (issued !== undefined) context.grant = issued.grant
  // By default an MCP call is identified by its call id. An audited operation needs an id that links it to its calls.
  const startsTrace = tracer.isEnabled || (principal !== null && !isMcp)
  const traceparent = parseTraceparent(headers['traceparent'])
  if (traceparent === undefined) return startsTrace ? { traceparent: tracer.newTrace(), ...context } : context
  const tracestate = parseTracestate(headers['tracestate'])
  return { traceparent, ...(tracestate !== undefined && { tracestate }), ...context }
}

function refuse(res: ServerResponse, cause: unknown, options: AuthenticationOptions): void {
  const { gateway, onRefused, log } = options
  const { req } = res
  const path = rawPath(req)
  const isMcp = gateway.serves(path)
  const traceId =
    traceIdOf(contextOf(req)) ??
    parseTraceparent(req.headers['traceparent'])?.slice(3, 35) ??
    randomBytes(8).toString('hex')
  const error = cause instanceof OperatingError ? cause : new OperatingError('internal', 'internal error')
  if (error !== cause) log.error('authentication-failed', { traceId, error: cause })
  const { headers, body, ...answer } = answerError(error, traceId)
  const { code, message, retry } = error
  // Nothing has been done yet, so an unreachable issuer or hook is a 503.
  const status = code === 'server-unavailable' ? 503 : answer.status
  const isDenial = status === 401 || status === 403
  if (isDenial || error instanceof UncheckedCredential)
    onRefused({ ...contextOf(req), address: req.socket.remoteAddress ?? '' }, `${req.method} ${path}`, code, traceId)
  if (res.destroyed) return
  for (const [name, value] of Object.entries(headers)) res.setHeader(name, value)
  if (isDenial)
    res.setHeader('WWW-Authenticate', challengeOf(req, isMcp ? path : '', status, resourceSettingsOf(options)))
  if (isMcp) gateway.refuse(res, { status, message, data: { code, retry, traceId } })
  else res.writeHead(status, { 'cache-control': 'no-store' }).end(body)
}
