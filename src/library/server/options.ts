/**
 * Checks a server's options. One that would leave the server unprotected throws, and any other unknown one is logged.
 */
import { isObject } from '../../std/is-object.ts'
import type { Log } from '../../std/log/log.ts'
import type { JsonObject } from '../content.ts'
import type { HandlerOptions, HttpOptions, ServerOptions, StartOptions } from './types.ts'

export const oauthProxyAdvice =
  'the OAuth proxy of fastmcp is not supported; verify tokens in "authenticate", or mount the server on a node with "auth.jwt"'

export function checkServerOptions(label: string, options: ServerOptions, log: Log): void {
  const { auth, oauth } = options as JsonObject
  if (auth) throw new TypeError(`${label}: "auth": ${oauthProxyAdvice}`)
  if (isObject(oauth) && oauth['proxy']) throw new TypeError(`${label}: "oauth.proxy": ${oauthProxyAdvice}`)
  const { authenticate, onToolCall, eras } = options
  for (const [name, value] of Object.entries({ authenticate, onToolCall }))
    if (value && typeof value !== 'function') throw new TypeError(`${label}: ${name} must be a function`)
  if (eras !== undefined && !(Array.isArray(eras) && eras.length > 0 && eras.every(isEra)))
    throw new TypeError(`${label}: eras must list "legacy", "modern" or both`)
  warnOfUnknown(options, serverKeys, '', log)
}

export function checkStartOptions(options: StartOptions, log: Log): void {
  warnOfUnknown(options, startKeys, '', log)
}

/** `true` for an option whose content is not checked. */
type Keys = { readonly [name: string]: Keys | true }

const timerKeys = { enabled: true, intervalMs: true, logLevel: true } as const
const handlerKeys = {
  enableJsonResponse: true,
  stateless: true,
  eventStore: true,
  allowedHosts: true,
  allowedOrigins: true,
  cors: { origin: true, allowedHeaders: true, exposedHeaders: true, methods: true, credentials: true, maxAge: true },
} satisfies Record<keyof HandlerOptions, Keys | true>
const serverKeys = {
  name: true,
  version: true,
  title: true,
  instructions: true,
  icons: true,
  websiteUrl: true,
  authenticate: true,
  eras: true,
  logger: true,
  onToolCall: true,
  maskErrors: true,
  http: handlerKeys,
  health: { enabled: true, path: true, status: true, message: true },
  oauth: { enabled: true, authorizationServer: true, protectedResource: true },
  ping: timerKeys,
  streamKeepalive: timerKeys,
  roots: { enabled: true },
  utils: { formatInvalidParamsErrorMessage: true },
} satisfies Record<keyof ServerOptions, Keys | true>

const startKeys = {
  transportType: true,
  httpStream: {
    port: true,
    host: true,
    basePath: true,
    endpoint: true,
    ...handlerKeys,
    sslCert: true,
    sslKey: true,
    sslCa: true,
  } satisfies Record<keyof HttpOptions, Keys | true>,
} satisfies Record<keyof StartOptions, Keys | true>

function warnOfUnknown(options: object, keys: Keys, prefix: string, log: Log): void {
  for (const [name, value] of Object.entries(options)) {
    const known = Object.hasOwn(keys, name) ? keys[name] : undefined
    if (isObject(known) && isObject(value)) warnOfUnknown(value, known, `${prefix}${name}.`, log)
    if (known === undefined && value !== undefined)
      log.warn('unknown-option', {
        warning: `"${prefix}${name}" is ignored; the options here are ${Object.keys(keys).join(', ')}`,
      })
  }
}

function isEra(value: unknown): boolean {
  return value === 'legacy' || value === 'modern'
}
