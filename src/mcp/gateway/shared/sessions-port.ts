import type { SessionOpening, SessionRecord } from '../../../model/client-session.ts'
import type { ServerName, SessionId } from '../../../model/ids.ts'
import type { LogLevel } from '../../../model/log-level.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'

/**
 * The gateway's view of the session records. They are replicated, so every node can serve every session. A change
 * resolves once it is committed and applied here, or rejects with an OperatingError such as `no-quorum`, `no-leader`,
 * `overloaded` or `outcome-unknown`.
 */
export type ClusterSessions = {
  /** The sessions of the whole cluster, by this node's copy of the state. */
  readonly count: number
  /** Rejects with `overloaded` at the cluster's session limit. */
  open(opening: SessionOpening, context?: RequestContext): Promise<void>
  /** Reads this node's copy of the state. */
  find(id: SessionId): SessionRecord | undefined
  /** Like `find`, but on a miss it catches up with the leader once and looks again. */
  seek(id: SessionId): Promise<SessionRecord | undefined>
  /** Resolves once this node has applied everything committed before the call. Rejects if that takes too long. */
  catchUp(withinMs?: number): Promise<void>
  /** Whether the session's client accepts server-initiated requests. */
  asks(id: SessionId): boolean
  /** Returns false if the session did not exist. */
  close(id: SessionId): Promise<boolean>
  /** Marks the session as active. This is cheap, because touches are replicated later in batches. */
  touch(id: SessionId, cause?: 'request' | 'still-open'): void
  setLevel(id: SessionId, level: LogLevel): Promise<void>
  subscribe(id: SessionId, subscription: { readonly server: ServerName; readonly uri: string }): Promise<void>
  unsubscribe(id: SessionId, subscription: { readonly server: ServerName; readonly uri: string }): Promise<void>
  /** Subscribes to sessions that close or expire on any node. Returns a function that unsubscribes. */
  onEnded(listener: (ids: readonly SessionId[]) => void): () => void
}
