import { randomUUID } from 'node:crypto'
import type { SessionId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Call, QueuedNotification } from '../../calls/call.ts'
import type { Catalog } from '../../routing/catalog.ts'
import type { ListKind } from '../../routing/listing.ts'
import type { UnknownName } from '../../routing/name-lookup.ts'

/** What the gateway needs from access control. Calls are authorized later, in dispatch. */
export type GatewayAccess = {
  /** The context of a request at a group's endpoint. */
  enter(context: RequestContext, group: string): RequestContext
  /** The part of the catalog that the caller may use. */
  catalog(context: RequestContext): Catalog
  /** Whether the caller may see a list as the server returns it. */
  seesWholeList(context: RequestContext, server: string, list: ListKind): boolean
  /** Whether the caller's roles allow the call. Asking records no denial. */
  mayCall(call: Pick<Call, 'server' | 'method' | 'params' | 'context'>): boolean
  /** Whether the caller may still receive a message that it subscribed to. */
  mayReceive(context: RequestContext, notification: QueuedNotification): boolean
  /** The revision at which roles last changed. */
  rolesRevision(): number
  /** Reports a request for a name that the caller's catalog lacks. Returns whether it counts as a denial. */
  reportUnknown(context: RequestContext, missing: UnknownName): boolean
  /** Reports a request for a resource that no server in the caller's catalog can have. */
  reportUnknownUri(context: RequestContext, method: string, uri: string): boolean
  newSessionId(context: RequestContext): SessionId
  ownsSession(context: RequestContext, id: string): boolean
}

export function openAccess(catalog: () => Catalog): GatewayAccess {
  return {
    enter: (context) => context,
    catalog,
    seesWholeList: () => true,
    mayCall: () => true,
    mayReceive: () => true,
    rolesRevision: () => 0,
    reportUnknown: () => false,
    reportUnknownUri: () => false,
    newSessionId: () => randomUUID() as SessionId,
    ownsSession: () => true,
  }
}
