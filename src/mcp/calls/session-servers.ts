import type { SessionId } from '../../model/ids.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Catalog } from '../routing/catalog.ts'
import type { Call, Caller, Outcome } from './call.ts'
import type { Receive } from './stages.ts'
import type { Stage } from '../../std/stage.ts'
import { withWholeParams } from './large-params.ts'

/**
 * The servers that an embedding program has mounted for one session. They exist only on its node, and have no replica
 * records.
 */
export type SessionServers = {
  /** What the session sees, given what its caller may use in the cluster. */
  addTo(catalog: Catalog, context: RequestContext): Catalog
  /** Undefined if the call is for another server. */
  call(call: Call, caller: Caller): Promise<Outcome> | undefined
}

export function serveSessionServers(bySession: ReadonlyMap<SessionId, SessionServers>): Stage<Receive> {
  return (next) => (call, caller, delivery) =>
    (bySession.size > 0 && call.origin !== null
      ? bySession.get(call.origin.session)?.call(withWholeParams(call), caller)
      : undefined) ?? next(call, caller, delivery)
}
