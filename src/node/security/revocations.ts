/**
 * Ends what a node keeps for an API key that has ended. Processes, held calls and accounts subscribe where they are
 * wired.
 */
import { SessionsOfEndedKeys } from '../../features/clients/sessions/ended-keys.ts'
import { sessionSettingsState } from '../../features/clients/sessions/state/settings.ts'
import { isSessionOf } from '../../model/identity/session-owner.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'

export function wireRevocations(
  parts: Parts<'access' | 'cluster' | 'dataOwners' | 'programs' | 'revocations' | 'sessions' | 'servers'>,
): void {
  const { dataOwners, programs, revocations, sessions, servers } = parts
  revocations.onRevoked((hasEnded) => programs.removeEndedHomes((key) => hasEnded(key) && !dataOwners.isKept(key)))
  const ended = new SessionsOfEndedKeys({
    sessions,
    state: parts.cluster.module(sessionSettingsState),
    activeKeys: () => parts.access.policies.current.activeKeys,
  })
  // Closing needs a quorum, for which the other listeners must not wait.
  const closing = new ReconcileLoop(() => ended.close(), parts)
  parts.stops.add('sessions-of-ended-keys', () => closing.stop())
  revocations.onRevoked(() => closing.trigger())
  revocations.onNameEnded((principal) => {
    const ids = sessions.all().flatMap(({ id }) => (isSessionOf(id, principal) ? [id] : []))
    // A key that replaces this one may use a session's id, but it gets none of its processes, answers or notifications.
    servers.releaseSessions(ids)
    ended.note(principal, ids)
  })
}
