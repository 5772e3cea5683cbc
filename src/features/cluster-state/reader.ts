import type { SessionRecord } from '../../model/client-session.ts'
import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import type { Drain, Member } from '../../model/cluster/member.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { ReplicasByServer } from '../../model/server/replica-table.ts'
import type { MachineReader } from '../../state/machine/state-machine.ts'
import type { KvEntry } from '../kv/state/codec.ts'
import type { KvEvent } from '../kv/state/key-values.ts'
import type { JoinToken } from '../cluster/membership/state/token-codec.ts'
import type { SessionPin } from '../clients/sessions/state/session-store.ts'

/** Synchronous read access to the replicated state. Returned values are immutable. */
export type StateReader = MachineReader & {
  /** Grows with every change to replicas, members or drains; equal versions mean equal contents. */
  readonly catalogVersion: number
  /** The approximate size of all keys and values. */
  readonly kvBytes: number
  kvGet(key: string): KvEntry | undefined
  /** Keys with the prefix that are greater than `after`, in bytewise order; `next` is the last key when more follow. */
  kvList(options: { prefix: string; after: string | null; limit: number }): {
    readonly entries: readonly KvEntry[]
    readonly next: string | null
  }
  /** Sorted by node id. */
  members(): readonly Member[]
  /** Sorted by server, then node id. The first call after a change sorts all of them. */
  replicas(): readonly Replica[]
  replicasByServer(): ReplicasByServer
  /**
   * Returns a function that names the servers whose replicas have changed since its last call. Its first call names
   * all.
   */
  followReplicas(): () => ServerName[]
  /** All known join tokens, including those that are no longer valid, sorted by creation and then id. */
  tokens(): readonly JoinToken[]
  token(id: string): JoinToken | undefined
  /** The sessions of MCP clients, least recently used first. */
  clientSessions(): readonly SessionRecord[]
  clientSession(id: SessionId): SessionRecord | undefined
  readonly clientSessionCount: number
  /** The log time at which the next session expires unless it is used. Null without sessions. */
  readonly nextSessionEnd: number | null
  /** The drains and leaves that operators have requested. */
  drains(): ReadonlyMap<NodeId, Drain>
  /** The log index at which a drain of the node was last cancelled. 0 if this node has not seen that happen. */
  drainCancelledAt(node: NodeId): number
}

/** The changes made by one applied batch of entries. `kv` lists every change in the order applied. */
export type StateChange = {
  readonly kv: readonly KvEvent[]
  /** Whether replicas or drains changed. */
  readonly catalog: boolean
  /** Whether members or drains changed. */
  readonly members: boolean
  readonly tokens: boolean
  /** Client sessions that were closed or have expired. */
  readonly sessionsEnded: readonly SessionId[]
  /** Sessions that were pinned, or are pinned and have subscribed to something. */
  readonly sessionsPinned: readonly SessionPin[]
  /** Whether a digest check index was reached or a node reported its digest. */
  readonly checks: boolean
}
