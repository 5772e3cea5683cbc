import { isSessionId, type SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isSessionOf } from '../../../model/identity/session-owner.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { ClientSessions } from './client-sessions.ts'
import type { LastRequests } from './last-requests.ts'
import { sessionClose, sessionList, sessionMount, sessionUnmount } from './operations.ts'
import { sessionViews } from './views.ts'
import type { SessionSettings } from './session-settings.ts'

/** Handles the session operations. */
export function handleSessions(
  operations: OperationRegistry,
  sessions: Pick<ClientSessions, 'all' | 'close' | 'principalOf'>,
  lastRequests?: () => Promise<LastRequests>,
): void {
  operations.defineOwners('session', { isOwnedBy: isSessionOf, notFound })
  operations.register(sessionList, async (_, { isVisible }) => {
    const { times, unreachable = [] } = (await lastRequests?.()) ?? {}
    const views = sessionViews(sessions.all(), (id) => sessions.principalOf(id), times)
    return {
      sessions: views.filter(({ id }) => isVisible?.(id) !== false),
      ...(unreachable.length > 0 && { unreachable }),
    }
  })
  operations.register(
    sessionClose,
    async ({ id }) => {
      if (await sessions.close(checkedId(id))) return { id }
      throw notFound()
    },
    ({ id }) => checkedId(id),
  )
}

function checkedId(id: string): SessionId {
  if (isSessionId(id)) return id
  throw notFound()
}

function notFound(): OperatingError {
  return new OperatingError('not-found', 'session not found; it may have expired')
}

export function handleSessionMounts(operations: OperationRegistry, settings: SessionSettings): void {
  for (const operation of [sessionMount, sessionUnmount])
    operations.register(operation, async ({ id, server }) => {
      await settings.setMounted(id as SessionId, server, operation === sessionMount)
      return { id, unmounted: settings.unmounted(id) }
    })
}
