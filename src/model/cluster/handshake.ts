import type { Addresses } from '../addresses.ts'
import type { ClusterId, DirectoryId, NodeId } from '../ids.ts'
import type { ErrorCode, OperatingError } from '../operating-error.ts'
import type { LevelSupport } from './feature-level.ts'
import type { TermStarts } from './term-starts.ts'

/**
 * The messages that authenticate a connection between two nodes: a hello from each side, a proof of the cluster secret
 * from each side over both hellos, then a welcome or a refusal. See net/identity/handshake.ts for the protocol and
 * net/wire/handshake-codec.ts for the encoding.
 */

/** A node's identity in the handshake. Both proofs cover it. */
export type PeerHello = LevelSupport & {
  readonly node: NodeId
  /** The id of its data directory. Releases before 0.11.0 send neither this nor `commitIndex`. */
  readonly directory?: DirectoryId | undefined
  /** How much of the log it knows to be committed. 0 if it has no log. */
  readonly commitIndex?: number | undefined
  /** Absent until Raft runs. */
  readonly history?: HistoryClaim | undefined
  /** Boot counter of the data directory. */
  readonly generation: number
  /** Random process id. It distinguishes two live processes that have the same node id. */
  readonly boot: string
  readonly clusterName: string
  readonly clusterId: ClusterId | null
  /** The cluster id that the node has promised during bootstrap, if any. */
  readonly promised: ClusterId | null
  readonly addresses: Addresses
  /** The Quorate version, for display. */
  readonly version: string
}

/** What nodes need in order to compare their histories (cluster/consensus/history-check.ts). */
export type HistoryClaim = { readonly terms: TermStarts; readonly hasLeader: boolean; readonly hasDiverged: boolean }

/**
 * Called on each side once the peer has proven the secret. An error refuses the connection and is sent to the peer. The
 * transport itself checks the wire version, the cluster name and id, and duplicate node ids.
 */
export type AdmitPeer = (hello: PeerHello) => OperatingError | null

/** The two node-to-node listeners. */
export type ListenerKind = 'raft' | 'peer'

/** An inclusive range. A connection uses the highest version that both sides support. */
export type WireVersions = { readonly min: number; readonly max: number }

/** The hello of one connection: the node's identity and the connection's purpose. */
export type ConnectionHello = {
  readonly versions: WireVersions
  /** 32 random bytes, new for each connection. */
  readonly nonce: Uint8Array
  readonly kind: ListenerKind
  readonly lane: string
  readonly peer: PeerHello
}

/**
 * A hello and its bytes as sent. The proofs cover the bytes, and so include fields that only a newer node knows.
 * Without a common wire version, only the version range and node id are readable, and `hello` is null.
 */
export type SentHello = {
  readonly versions: WireVersions
  /** Null if unreadable. */
  readonly node: NodeId | null
  readonly hello: ConnectionHello | null
  readonly bytes: Uint8Array
}

/** `already-connected` is not an error: another connection has won this lane, or is about to. */
export type HandshakeRefusalCode = ErrorCode | 'already-connected'

export type HandshakeMessage =
  | { readonly kind: 'dialer-hello'; readonly hello: SentHello }
  | { readonly kind: 'acceptor-hello'; readonly hello: SentHello; readonly proof: Uint8Array }
  | { readonly kind: 'dialer-proof'; readonly proof: Uint8Array }
  | { readonly kind: 'welcome' }
  | {
      readonly kind: 'refuse'
      readonly code: HandshakeRefusalCode
      readonly message: string
      /** Covers both hellos, the code and the message. Empty unless the recipient has proven the secret. */
      readonly proof: Uint8Array
    }

/** Minimum length of the cluster secret in UTF-8. A shorter one could be guessed. */
export const secretBytesMin = 32

/** The cluster secret and, during a rotation, its successor. Both are accepted. */
export type Secrets<Secret> = { readonly secret: Secret; readonly nextSecret?: Secret | undefined }
