import type { CallerFilter } from '../../features/security/access/core/caller-filter.ts'
import { systemContext, type Principal } from '../../model/identity/principal.ts'
import { realClock } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { Log } from '../../std/log/log.ts'
import { toError } from '../emitter.ts'
import type { Definition } from '../server/definition.ts'
import type { Mounts } from './mounts.ts'
import type { Caller, Filter } from './types.ts'

/**
 * Applies the program's `filter`, and the `canAccess` of the FastMCP tools that it has mounted, to every caller but the
 * program itself. A function that fails hides the entry.
 */
export function callerFilter(filter: Filter | undefined, mounts: Pick<Mounts, 'defined'>, log: Log): CallerFilter {
  const throttle = new LogThrottle(realClock)
  return (principal) => {
    let concealing: Map<string, Definition> | undefined
    for (const [name, definition] of mounts.defined())
      if (definition.hasConcealedTools) (concealing ??= new Map()).set(name, definition)
    if ((filter ?? concealing) === undefined || principal?.id === systemContext.principal?.id) return undefined
    const caller = callerOf(principal)
    return {
      covers: (server) => filter !== undefined || concealing?.has(server) === true,
      allows(server, tool) {
        try {
          const answer: unknown = filter === undefined || filter({ server, tool, ...caller })
          if (isPending(answer)) throw new TypeError('filter must not be asynchronous; load its data in authenticate')
          return Boolean(answer) && (tool === undefined || mayList(concealing?.get(server), tool, caller))
        } catch (thrown) {
          const count = throttle.count()
          if (count !== null) log.error('filter-failed', { server, tool, error: toError(thrown), count })
          return false
        }
      },
    }
  }
}

/** An asynchronous `canAccess` leaves its tool listed, and decides when the tool is called. */
function mayList(definition: Definition | undefined, tool: string, { session }: Caller): boolean {
  const entry = definition?.tools.get(tool)
  if (entry?.item.canAccess === undefined || !entry.owner.dialect.rejectsBadCalls) return true
  const answer: unknown = entry.item.canAccess(session)
  return isPending(answer) || Boolean(answer)
}

/** Nobody awaits the promise, so its rejection is discarded. */
function isPending(answer: unknown): boolean {
  if (answer instanceof Promise) answer.catch(() => undefined)
  return answer instanceof Promise
}

export function callerOf(principal: Principal | null | undefined): Caller {
  return { session: principal?.data, principal: principal ? { id: principal.id, roles: principal.roles } : undefined }
}
