import type { SessionRecord } from '../../model/client-session.ts'
import type { NodeId, SessionId } from '../../model/ids.ts'
import type { Drain, Member } from '../../model/member.ts'
import type { Replica } from '../../model/replica.ts'
import type { MachineReader } from '../../state/machine/state-machine.ts'
import type { KvEntry } from '../kv/state/codec.ts'
import type { KvEvent } from '../kv/state/key-values.ts'
import type { JoinToken } from '../cluster/membership/state/token-codec.ts'
import type { SessionPin } from '../clients/sessions/state/session-store.ts'

/** What the rest of a node may read of the replicated state. Synchronous; what it returns is never changed afterwards. */
export type StateReader = MachineReader & {
  /** Grows with every change to replicas, members or drains; equal versions mean equal contents. */
  readonly catalogVersion: number
  /** Of all keys and values, about. */
  readonly kvBytes: number
  kvGet(key: string): KvEntry | undefined
  /** Keys with the prefix that are greater than `after`, in bytewise order; `next` is the last key when more follow. */
  kvList(options: { prefix: string; after: string | null; limit: number }): {
    readonly entries: readonly KvEntry[]
    readonly next: string | null
  }
  /** Sorted by node id. */
  members(): readonly Member[]
  /** Sorted by server, then node id. */
  replicas(): readonly Replica[]
  /** The join tokens that are known, by creation, then id; those that are over among them. */
  tokens(): readonly JoinToken[]
  token(id: string): JoinToken | undefined
  /** The sessions of MCP clients, in the order of their last use. */
  clientSessions(): readonly SessionRecord[]
  clientSession(id: SessionId): SessionRecord | undefined
  readonly clientSessionCount: number
  /** Log time at which the next of them expires unless it is used; null: there is none. */
  readonly nextSessionEnd: number | null
  /** What operators want of nodes. */
  drains(): ReadonlyMap<NodeId, Drain>
}

/** Told after each applied batch of entries. `kv`: every change in the order of its application. */
export type StateChange = {
  readonly kv: readonly KvEvent[]
  /** Replicas or drains. */
  readonly catalog: boolean
  /** Members or drains. */
  readonly members: boolean
  readonly tokens: boolean
  /** Sessions of clients that were closed or have expired. */
  readonly sessionsEnded: readonly SessionId[]
  /** Sessions that were pinned, or are pinned and have subscribed to something. */
  readonly sessionsPinned: readonly SessionPin[]
  /** A check index was reached, or a report of one came. */
  readonly checks: boolean
}
