/**
 * The HTTP endpoints of the authorization server. Programs get errors as the OAuth RFCs define them, and people get a
 * page.
 */
import {
  InvalidClientError,
  InvalidRequestError,
  type OAuthError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import type { OAuthMetadata } from '@modelcontextprotocol/sdk/shared/auth.js'
import { UncheckedCredential } from '../../features/security/access/catch-up.ts'
import { signatureAlgorithms } from '../../features/security/access/signer-keys.ts'
import { assertionGrantType, assertionProfile } from '../../features/security/authorization-server/assertions.ts'
import { errorFields, parameter } from '../../features/security/authorization-server/authorization-request.ts'
import {
  AuthorizationServer,
  type AuthorizationServerPorts,
} from '../../features/security/authorization-server/authorization-server.ts'
import {
  authMethods,
  grantTypes,
  scopes,
  type ClientCredentials,
} from '../../features/security/authorization-server/clients.ts'
import type { TokenRequest } from '../../features/security/authorization-server/token-requests.ts'
import type { Log } from '../../std/log/log.ts'
import { ConsentFlow, sendFailure } from './consent.ts'
import { asOAuthError, readForm, readJson, sendJson, statusOf, type Exchange } from './exchange.ts'
import type { OAuthRoute } from './paths.ts'

/** `ready` rejects if the node may not use its access rules now. */
export type ServeOAuth = (route: OAuthRoute, exchange: Exchange, ready: () => Promise<void> | null) => Promise<void>

export function makeOAuthEndpoints(ports: AuthorizationServerPorts, log: Log): ServeOAuth {
  const server = new AuthorizationServer(ports)
  const report = ({ req, address }: Exchange, cause: unknown): OAuthError => {
    const error = asOAuthError(cause)
    const request = `${req.method} ${req.url?.split('?', 1)[0]}`
    const isUnchecked = cause instanceof UncheckedCredential
    if (isUnchecked || statusOf(error) < 500)
      ports.audit.denied(
        { principal: null, address },
        'authenticate',
        `${request} ${error.errorCode}`,
        isUnchecked ? cause.code : 'unauthenticated',
      )
    else log[statusOf(error) === 500 ? 'error' : 'warn']('authorization-server-failed', { request, error: cause })
    return error
  }
  const consent = new ConsentFlow({ ...ports, server, report })
  const routes: Record<OAuthRoute, Partial<Record<string, (exchange: Exchange) => Promise<void> | void>>> = {
    metadata: { GET: (exchange) => sendJson(exchange.res, 200, metadataOf(exchange)) },
    openid: {
      GET: (exchange) => sendJson(exchange.res, 200, { ...metadataOf(exchange), ...withoutIdTokens(exchange.issuer) }),
    },
    jwks: { GET: ({ res }) => sendJson(res, 200, { keys: [] }) },
    authorize: { GET: (exchange) => consent.show(exchange), POST: (exchange) => consent.decide(exchange) },
    callback: { GET: (exchange) => consent.finish(exchange) },
    register: {
      POST: async ({ req, res, settings, address }) =>
        sendJson(res, 201, await server.register(await readJson(req), settings, address)),
    },
    token: {
      POST: async (exchange) => sendJson(exchange.res, 200, await server.tokens.exchange(await tokenRequest(exchange))),
    },
    revoke: {
      POST: async (exchange) =>
        server.tokens.revoke(await tokenRequest(exchange)).then(() => sendJson(exchange.res, 200, {})),
    },
  }
  return async (route, exchange, ready) => {
    const { req, res } = exchange
    const isForPeople = route === 'authorize' || route === 'callback'
    const handle = routes[route][req.method ?? '']
    if (handle === undefined) {
      const allowed = Object.keys(routes[route]).join(', ')
      if (req.method === 'OPTIONS' && !isForPeople) return sendJson(res, 204)
      return sendJson(res.setHeader('allow', allowed), 405, errorFields(new InvalidRequestError(`use ${allowed}`)))
    }
    try {
      await ready()
      await handle(exchange)
    } catch (cause) {
      const error = report(exchange, cause)
      if (res.headersSent) return void res.destroy()
      if (statusOf(error) === 503) res.setHeader('retry-after', '1')
      if (isForPeople) return sendFailure(exchange, error)
      if (!(error instanceof InvalidClientError)) return sendJson(res, statusOf(error), errorFields(error))
      sendJson(res.setHeader('www-authenticate', 'Basic realm="quorate"'), 401, errorFields(error))
    }
  }
}

/** RFC 8414. Some clients ask for a refresh token only if `offline_access` is listed. */
function metadataOf({ issuer, settings }: Exchange): OAuthMetadata {
  const hasSigningClients = settings.assertions?.signingClients !== undefined
  const methods = hasSigningClients ? [...authMethods, 'private_key_jwt'] : authMethods
  return {
    issuer,
    authorization_endpoint: `${issuer}/oauth/authorize`,
    token_endpoint: `${issuer}/oauth/token`,
    registration_endpoint: `${issuer}/oauth/register`,
    revocation_endpoint: `${issuer}/oauth/revoke`,
    scopes_supported: [...new Set([...scopes, ...Object.keys(settings.assertions?.scopes ?? {})])],
    response_types_supported: ['code'],
    response_modes_supported: ['query'],
    grant_types_supported: settings.assertions ? [...grantTypes, assertionGrantType] : grantTypes,
    ...(settings.assertions && { authorization_grant_profiles_supported: [assertionProfile] }),
    code_challenge_methods_supported: ['S256'],
    token_endpoint_auth_methods_supported: methods,
    revocation_endpoint_auth_methods_supported: methods,
    ...(hasSigningClients && {
      token_endpoint_auth_signing_alg_values_supported: signatureAlgorithms,
      revocation_endpoint_auth_signing_alg_values_supported: signatureAlgorithms,
    }),
    client_id_metadata_document_supported: settings.clientDocuments ?? true,
    authorization_response_iss_parameter_supported: true,
  }
}

/** The fields that clients require of a document under the name of OpenID Connect. The cluster issues no ID tokens. */
function withoutIdTokens(issuer: string): object {
  return { jwks_uri: `${issuer}/oauth/jwks`, subject_types_supported: [], id_token_signing_alg_values_supported: [] }
}

async function tokenRequest(exchange: Exchange): Promise<TokenRequest> {
  const form = await readForm(exchange.req)
  return { ...exchange, form, credentials: credentialsOf(form, exchange.req.headers.authorization) }
}

/** A client may send its secret either way, because some ignore the method that they registered. */
function credentialsOf(form: URLSearchParams, authorization = ''): ClientCredentials {
  const inBody = { id: parameter(form, 'client_id'), secret: parameter(form, 'client_secret') }
  const basic = /^basic +(\S+)$/i.exec(authorization)?.[1]
  if (basic === undefined) return inBody
  const decoded = Buffer.from(basic, 'base64').toString()
  const [, encodedId = '', encodedSecret = ''] = /^(.*):([^:]*)$/.exec(decoded) ?? []
  const [id, secret] = [encodedId, encodedSecret].map((text) => new URLSearchParams(`v=${text}`).get('v') || undefined)
  if ((inBody.id ?? id) !== id) throw new InvalidRequestError('client_id differs from that in the Authorization header')
  return { id, secret, basic: decoded }
}
