/** Applies roles and rate limits at the two points that all work passes: operations and dispatch. */
import type { CallGuard } from '../../../mcp/calls/stages.ts'
import { describeRequest } from '../../../mcp/upstream/connection/call-params.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { incompleteEntryRefusal } from '../../../model/server/incomplete-entry.ts'
import type { RateLimit } from '../../../model/server/rate-limit.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import { scopedKey } from '../../../operations/scoped-key.ts'
import { withContext, type Invocation, type Invoke } from '../../../operations/registry.ts'
import { quoted } from '../../../operations/validation.ts'
import type { Authorizer } from './authorizer.ts'
import type { RateLimiter } from './rate-limiter.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import type { Stage } from '../../../std/stage.ts'

type Limiter = Pick<RateLimiter, 'take' | 'refund'>
type Quota = { readonly scope: 'principal' | 'server'; readonly subject: string; readonly limit: RateLimit }

/** Every other method counts against rate limits, because a non-standard one can do any amount of work. */
export const freeMethods: ReadonlySet<string> = new Set([
  'tools/list',
  'prompts/list',
  'resources/list',
  'resources/templates/list',
  'resources/subscribe',
  'resources/unsubscribe',
  'completion/complete',
  'logging/setLevel',
  'ping',
  'tasks/get',
  'tasks/result',
  'tasks/update',
  'tasks/cancel',
  'tasks/list',
])

const startRun = { name: 'workflow.run', permission: 'use' } as const
const startOneOff = { name: 'run.execute', permission: 'use' } as const

export function authorizeOperations(access: Authorizer, limiter: Limiter): Stage<Invoke> {
  const authorize = async (invocation: Invocation, next: Invoke): Promise<unknown> => {
    const { operation, input, context } = invocation
    const { request, idempotencyKey } = context
    if (!access.mayInvoke(request, operation, input))
      throw await chargedDenial(
        access,
        limiter,
        request,
        `invoke ${operation.name}, which needs the "${operation.permission}" permission`,
      )
    const { entry } = operation
    const name = entry && input?.[entry.field]
    if (entry && typeof name === 'string' && access.isForbiddenName(request, entry.list, name)) {
      const subject = `${entry.list.slice(0, -1)} ${quoted(name)}`
      const error = await chargedDenial(access, limiter, request, `call the ${subject}`)
      throw entry.isConcealed && error.code === 'denied'
        ? concealed(new OperatingError('not-found', `unknown ${subject}`))
        : error
    }
    if (operation.charge === 'calls') return next(invocation)
    const refusal = await charge(limiter, quotasOf(access, request))
    if (refusal !== null) throw refusal
    if (idempotencyKey === null) return next(invocation)
    const scoped = scopedKey(request, idempotencyKey)
    return next(withContext(invocation, { idempotencyKey: scoped }))
  }
  return (next) => (invocation) => (access.isEnabled ? authorize(invocation, next) : next(invocation))
}

export function authorizeCalls(access: Authorizer, limiter: Limiter): CallGuard {
  return (call) => {
    const { server, method, params, context } = call
    // The right to start a run is that of its operation. It is checked again here, because the call may have been held.
    if (call.startsRun) {
      const start = server === builtinServerName ? startOneOff : startRun
      return context && access.mayInvoke(context, start) ? null : denial(context, `invoke ${start.name}`)
    }
    if (access.isFilteredOut(call)) {
      const isIncomplete = access.isOnlyForAdmins(context, server)
      const unavailable = `${describeRequest(method, params)} is not available to this caller`
      return new OperatingError('denied', isIncomplete ? incompleteEntryRefusal(server) : unavailable)
    }
    if (call.isMediated && method === 'resources/list' && access.grantsOf(context).role.resources.length > 0)
      return null
    if (!access.mayCall(call)) {
      // A resource's server is not named, because it would reveal that the resource exists.
      const place = method.startsWith('resources/') ? '' : ` on server ${server}`
      const bound = context?.confinedTo === undefined ? '' : ` with a token for group ${context.confinedTo}`
      const action = `use ${describeRequest(method, params)}${place}${bound}`
      return call.isMediated ? denial(context, action) : chargedDenial(access, limiter, context, action)
    }
    // A built-in tool is charged as its operation.
    if (freeMethods.has(method) || server === builtinServerName) return null
    const quotas = call.isMediated ? [] : quotasOf(access, context)
    return quotas.length === 0 ? null : charge(limiter, quotas)
  }
}

/** Applies a server's `rateLimit`. A call that it refuses gets back what `authorizeCalls` has charged. */
export function limitServers(access: Authorizer, limiter: Limiter, policyOf: PolicyLookup): CallGuard {
  return ({ server, method, context, isMediated }) => {
    const limit = policyOf(server)?.rateLimit
    if (!limit || freeMethods.has(method)) return null
    const user = limit.per === 'principal' ? `${callerKeys.rateLimit(context) ?? 'anonymous'} on ` : ''
    return charge(limiter, [{ scope: 'server', subject: `${user}server ${server}`, limit }]).then((refusal) => {
      if (refusal !== null && !isMediated)
        for (const taken of quotasOf(access, context)) limiter.refund(taken.subject, taken.limit)
      return refusal
    })
  }
}

export function denial(context: RequestContext | undefined, action: string): OperatingError {
  const principal = context?.principal
  if (!principal) return new OperatingError('unauthenticated', `authentication is required to ${action}`)
  const advice =
    principal.omittedClaim === undefined
      ? '"quorate whoami" shows its rights'
      : `the issuer has left the "${principal.omittedClaim}" claim out of its token (_claim_names or hasgroups), as Microsoft Entra does for a user with too many groups; have the issuer send only the groups that are assigned to this application`
  return new OperatingError('denied', `${principal.id} may not ${action}; ${advice}`)
}

const concealedDenials = new WeakSet<OperatingError>()

/** Marks an error that the caller gets in place of a denial. The audit log records the denial. */
export function concealed(error: OperatingError): OperatingError {
  concealedDenials.add(error)
  return error
}

export function isConcealedDenial(error: OperatingError): boolean {
  return concealedDenials.has(error)
}

/** A denial counts against the caller's rate limit. Over the limit, the result is the rate-limit refusal instead. */
export async function chargedDenial(
  access: Authorizer,
  limiter: Limiter,
  context: RequestContext | undefined,
  action: string,
): Promise<OperatingError> {
  const paths = context?.group === undefined ? access.grantsOf(context).groups.map((each) => `/mcp/group/${each}`) : []
  const hint = paths.length === 0 ? '' : `; its role reaches servers only through ${paths.join(' and ')}`
  return (await charge(limiter, quotasOf(access, context))) ?? denial(context, action + hint)
}

function quotasOf(access: Authorizer, context: RequestContext | undefined): Quota[] {
  const limit = access.grantsOf(context).role.rateLimit
  const subject = callerKeys.rateLimit(context)
  return limit !== null && subject !== null ? [{ scope: 'principal', subject, limit }] : []
}

async function charge(limiter: Limiter, quotas: readonly Quota[]): Promise<OperatingError | null> {
  for (const { scope, subject, limit } of quotas) {
    const retryAfterMs = await limiter.take(subject, limit)
    if (retryAfterMs === 0) continue
    const message = `rate limit exceeded: ${subject} is limited to ${limit.requests} requests per ${limit.perMs} ms`
    return new OperatingError('rate-limited', message, { retry: 'after', retryAfterMs, details: { scope } })
  }
  return null
}
