import type { CallerFilter } from '../../features/security/access/core/caller-filter.ts'
import { systemContext, type Principal } from '../../model/principal.ts'
import { realClock } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { Log } from '../../std/log/log.ts'
import { toError } from '../emitter.ts'
import type { Caller, Filter } from './types.ts'

/** Applies the program's `filter` to every caller but the program itself. A filter that fails hides the entry. */
export function callerFilter(filter: Filter, log: Log): CallerFilter {
  const throttle = new LogThrottle(realClock)
  return (principal) => {
    if (principal?.id === systemContext.principal?.id) return undefined
    const caller = callerOf(principal)
    return (server, tool) => {
      try {
        const answer: unknown = filter({ server, tool, ...caller })
        if (!(answer instanceof Promise)) return Boolean(answer)
        answer.catch(() => undefined)
        throw new TypeError('filter must not be asynchronous; load what it needs in authenticate')
      } catch (thrown) {
        const count = throttle.count()
        if (count !== null) log.error('filter-failed', { server, tool, error: toError(thrown), count })
        return false
      }
    }
  }
}

export function callerOf(principal: Principal | null | undefined): Caller {
  return { session: principal?.data, principal: principal ? { id: principal.id, roles: principal.roles } : undefined }
}
