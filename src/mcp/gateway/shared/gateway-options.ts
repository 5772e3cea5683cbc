import type { CallRef, Caller, Calls, ControlSink, Handoffs, NotificationSource, Outcome } from '../../calls/call.ts'
import type { Revision } from '../../../model/cluster/revision.ts'
import type { Log } from '../../../std/log/log.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Catalog } from '../../routing/catalog.ts'
import type { UnknownName } from '../../routing/name-lookup.ts'
import type { Clock } from '../../../std/clock.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { ClientEnvelope } from '../../protocol/modern.ts'
import type { ListKind } from '../../routing/listing.ts'
import type { GatewayLimits } from './limits.ts'
import type { ClusterSessions } from './sessions-port.ts'
import type { GroupServices } from './group-calls.ts'
import type { GatewayAccess } from './access-port.ts'
import type { SessionServers } from '../../calls/session-servers.ts'
import type { UnroutedCall } from '../../calls/unrouted-call.ts'

/**
 * What the gateway needs from its node: sessions, the catalog, call dispatch and resumption, queued notifications, and
 * access control.
 */
export type GatewayOptions = {
  readonly node: NodeId
  /** Null until the cluster has formed. */
  readonly clusterId?: () => string | null
  readonly sessions: ClusterSessions
  /** The current catalog. Returns the same object until it changes. */
  catalog(): Catalog
  /** Fetches the caller's listings of personal servers, if this node lacks them. Never rejects. */
  readonly loadListings?: (context: RequestContext) => Promise<unknown>
  readonly ownListings?: OwnListingsPort
  /** Default: everything is allowed. */
  readonly access?: GatewayAccess
  readonly sessionServers?: ReadonlyMap<string, SessionServers>
  /** The servers that a session has unmounted. Undefined if it has never changed its mounts. */
  readonly unmounted?: (session: string) => readonly string[] | undefined
  /**
   * Subscribes to catalog changes. One that concerns only some callers comes with a test for them. Returns a function
   * that unsubscribes.
   */
  onCatalogChanged(listener: (concerns?: (context: RequestContext) => boolean) => void): () => void
  /** Asks the servers that could own an unknown name to refresh their lists. Never rejects. */
  readonly refreshMissing?: (missing: UnknownName) => Promise<void>
  readonly groups: GroupServices
  /** The revision of the last entry that this node has applied. */
  revision(): Revision
  /** Performs a call anywhere in the cluster. */
  readonly calls: Calls
  /** Gets each request that fails before it reaches `calls`. */
  readonly onUnrouted?: (call: UnroutedCall) => void
  /** Resumes a call on its executing node, which may be this one. */
  resume(node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome>
  /** The messages that servers on any node send to sessions outside of calls. */
  readonly notifications: NotificationSource
  /** Forwards HTTP+SSE messages to the node that holds the client's stream. */
  readonly handoffs: Handoffs
  /** Receives clients' notifications and responses. */
  readonly control: ControlSink
  nextCallId(): CallId
  /** Runs work that has no open HTTP request, so that a drain waits for it too. */
  during<Result>(work: () => Promise<Result>): Promise<Result>
  /** What the node currently accepts. Everything else is refused as `draining`. */
  accepts(): Accepts
  /** Seals the state that stateless clients hold. */
  readonly sealer: TransientSealer
  readonly version: string
  /** The eras that clients may use. Absent or empty: both. */
  readonly eras?: readonly string[]
  /** The headers that servers forward, which the pages of `allowedOrigins` may send too. */
  readonly forwardedHeaderNames?: () => readonly string[]
  /** The origins, as `scheme://host[:port]`, whose pages may read responses (CORS). */
  readonly allowedOrigins: readonly string[]
  readonly clock: Clock
  readonly log: Log
}

/** `known-sessions`: no new sessions. `endings`: only messages that can end a call or a session. */
export type Accepts = 'everything' | 'known-sessions' | 'endings' | 'nothing'

/** The gateway's options with the defaults applied. */
export type EraOptions = GatewayOptions & { readonly limits: GatewayLimits; readonly access: GatewayAccess }

export type TransientSealer = {
  sealTransient(text: string, context: string): string
  openTransient(sealed: string, context: string): string | null
}

/** A session, or a stateless client. */
export type ListingClient = SessionId | ClientEnvelope

/** What the connections of single clients list. */
export type OwnListingsPort = {
  /** The context with which `access.catalog` includes what this node knows of the client's own listings. */
  viewing(context: RequestContext, client: ListingClient): RequestContext
  /** Asks the client's own connections, or with `server` only that one, for a list. Never rejects. */
  load(
    context: RequestContext,
    wanted: { readonly client?: ListingClient; readonly list: ListKind; readonly server?: ServerName | null },
  ): Promise<void>
}
