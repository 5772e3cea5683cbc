import type { IncomingMessage } from 'node:http'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { redacted } from '../../../model/secrets.ts'
import { realClock, type Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isObject } from '../../../std/is-object.ts'
import { LogThrottle } from '../../../std/log-throttle.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { silentLog, type Log } from '../../../std/log/log.ts'

/**
 * An embedding program's own authentication. It returns a JSON object to admit the request; anything else, or an
 * exception, refuses it. `id` names the principal and `roles` defaults to `['client']`. The whole object becomes
 * `Principal.data`, which is stored with workflow runs, so it should hold no credential.
 */
export type Authenticate = (request: IncomingMessage) => unknown

const hookTimeoutMs = 10_000
const dataLengthMax = 65_536

export async function askHook(
  hook: Authenticate,
  request: IncomingMessage,
  clock: Clock,
  log: Log = silentLog,
): Promise<Principal> {
  const late = Promise.withResolvers<never>()
  const timer = clock.after(hookTimeoutMs, () =>
    late.reject(new OperatingError('server-unavailable', `authentication took longer than ${hookTimeoutMs} ms`)),
  )
  const asked = Promise.resolve(request)
    .then(hook)
    .catch((thrown: unknown) => {
      logHookFailure(log, thrown, request)
      return thrown instanceof Response ? thrown : null
    })
  const result = await Promise.race([asked, late.promise]).finally(() => timer.cancel())
  if (result instanceof Response && result.status === 403) throw new OperatingError('denied', 'access denied')
  if (!isObject(result) || result instanceof Response || result instanceof Error || result['authenticated'] === false)
    throw new OperatingError('unauthenticated', 'the credential is missing or invalid')
  return principalOf(JSON.stringify(result), request)
}

/**
 * A hook may refuse by throwing a plain `Error`, so only other classes count as errors. The text may quote the
 * credential.
 */
export function logHookFailure(log: Log, thrown: unknown, { headers, url = '' }: IncomingMessage): void {
  if (!(thrown instanceof Error)) return
  const throttle = throttles.get(log) ?? new LogThrottle(realClock)
  throttles.set(log, throttle)
  const count = throttle.count()
  if (count === null) return
  const values = Object.entries(headers).flatMap(([name, value = []]) => (publicHeaders.has(name) ? [] : value))
  const parts = [...values, url.split('?')[1] ?? ''].flatMap((value) => [value, ...value.split(/[\s;,&=]+/, partsMax)])
  const basic = Buffer.from(/^Basic +(\S+)$/i.exec(headers.authorization ?? '')?.[1] ?? '', 'base64').toString()
  const known = new KnownSecrets([...parts.slice(0, partsMax), basic, basic.slice(basic.indexOf(':') + 1)])
  const credential = headers['x-api-key']?.toString() || headers.authorization?.split(' ').at(-1)
  const masked = known.mask(thrown.stack ?? `${thrown.name}: ${thrown.message}`)
  // Unlike other short values, a short credential is certainly a secret.
  const stack = credential ? masked.replaceAll(credential, redacted) : masked
  log[thrown.name === 'Error' ? 'warn' : 'error']('authenticate-failed', { stack, count })
}

/** Anyone can make the hook throw, so each log gets one stack per second. */
const throttles = new WeakMap<Log, LogThrottle>()
const publicHeaders: ReadonlySet<string> = new Set(['accept', 'content-type', 'host', 'origin', 'user-agent'])
/** Bounds the work that an unauthenticated request can cause. */
const partsMax = 200

function principalOf(json: string, request: IncomingMessage): Principal {
  if (json.length > dataLengthMax)
    throw new Error(`authenticate returned more than ${dataLengthMax} characters of JSON`)
  const data = JSON.parse(json) as Record<string, unknown>
  const { id, roles = ['client'] } = data
  if (!Array.isArray(roles) || !roles.every((role) => typeof role === 'string'))
    throw new Error('authenticate returned roles that are not a list of strings')
  const hasId = typeof id === 'string' || typeof id === 'number'
  const name = hasId ? id : callerFingerprint(request, data)
  return { id: `custom:${name}`, roles, data }
}

/** Identifies a caller without an `id`: by its credential, or else by the JSON that the hook returned. */
export function callerFingerprint({ headers }: IncomingMessage, data: object): string {
  // Both headers count, because a proxy may send the same value in one of them for all its users.
  const credentials = [headers.authorization, headers['x-api-key']].filter(Boolean).join('\n')
  return sha256Hex(credentials || JSON.stringify(data)).slice(0, 24)
}
