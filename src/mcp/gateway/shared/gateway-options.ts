import type { CallRef, Caller, Calls, ControlSink, Handoffs, NotificationSource, Outcome } from '../../calls/call.ts'
import type { Revision } from '../../../model/revision.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Catalog } from '../../routing/catalog.ts'
import type { UnknownName } from '../../routing/unknown-names.ts'
import type { Clock } from '../../../std/clock.ts'
import type { CallId, NodeId } from '../../../model/ids.ts'
import type { GatewayLimits } from './limits.ts'
import type { ClusterSessions } from './sessions-port.ts'
import type { GatewayAccess } from './access-port.ts'
import type { TransientSealer } from '../modern/tickets.ts'

/**
 * What the gateway needs of its node: the cluster's sessions, a catalog to show, a way to perform calls and to go on with
 * those of clients that come back, the mail of servers, and who is let in.
 */
export type GatewayOptions = {
  readonly node: NodeId
  readonly sessions: ClusterSessions
  /** The present catalog; the same object until it changes. */
  catalog(): Catalog
  /** Default: everything is allowed. */
  readonly access?: GatewayAccess
  /** The servers that a session has unmounted. Undefined if it has never changed its mounts. */
  readonly unmounted?: (session: string) => readonly string[] | undefined
  /** Subscribes to "the catalog is another one now"; answers how to unsubscribe. */
  onCatalogChanged(listener: () => void): () => void
  /** Asks the servers that could own an unknown name to refresh their lists. Never rejects. */
  readonly refreshMissing?: (missing: UnknownName) => Promise<void>
  /** Of the newest entry that this node has applied. */
  revision(): Revision
  /** Performs a call anywhere in the cluster. */
  readonly calls: Calls
  /** Goes on with a call that its client left, on the node that performs it; that may be this one. */
  resume(node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome>
  /** What servers say to sessions outside of calls, on whichever node. */
  readonly notifications: NotificationSource
  /** To the nodes that have the streams of clients which speak to this one. */
  readonly handoffs: Handoffs
  /** Takes what clients say that is no request. */
  readonly control: ControlSink
  nextCallId(): CallId
  /** Does a client's work for which no request of its stands open: a drain lets that end too. */
  during<Result>(work: () => Promise<Result>): Promise<Result>
  /** What is taken now; the rest is refused as `draining`. */
  accepts(): Accepts
  /** Seals the state that stateless clients hold. */
  readonly sealer: TransientSealer
  readonly version: string
  /** `scheme://host[:port]`, whose pages may read answers (CORS). */
  readonly allowedOrigins: readonly string[]
  readonly clock: Clock
  readonly log: Log
}

/** `known-sessions`: no new ones. `endings`: what can end a call or a session, and nothing that begins something. */
export type Accepts = 'everything' | 'known-sessions' | 'endings' | 'nothing'

/** The same, as a protocol era sees it. */
export type EraOptions = GatewayOptions & { readonly limits: GatewayLimits; readonly access: GatewayAccess }
