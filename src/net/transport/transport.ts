import type { Address } from '../../model/addresses.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { Relays } from './relay/relays.ts'

export type { AdmitPeer, PeerHello } from '../../model/cluster/handshake.ts'

/**
 * Carries frames between nodes. A link to a peer consists of lanes. Each lane is one ordered connection whose ends have
 * proven the cluster secret to each other. Frames are delivered at most once and in order within a lane. They may be
 * lost when a connection breaks, which emits `closed`. Payloads are opaque.
 */
export type Transport = {
  /** Starts listening and resolves to the bound address. Rejects with `listen-failed`. */
  open(events: TransportEvents): Promise<Address>
  /**
   * Keeps all lanes, or the given one, connected to `HOST:PORT` until `undial` or `close`, with jittered backoff. An
   * address that turns out to be this process is dropped silently. Both sides may dial. A lane has one connection, and
   * of two simultaneous ones the one dialed by the smaller id wins.
   */
  dial(address: string, lane?: string): void
  /** Stops dialing all lanes, or the given one. Open lanes stay open. */
  undial(address: string, lane?: string): void
  /** False means that the frame was certainly not sent: the lane is closed, or its send buffer is full. */
  send(peer: NodeId, lane: string, type: number, payload: Uint8Array): boolean
  /**
   * Pings the peer on the lane, behind the frames that were sent so far. Every release answers. `done` is called once,
   * and after `closed` if the lane closes first.
   */
  probe?(peer: NodeId, lane: string, timeoutMs: number, done: (isAnswered: boolean) => void): void
  /** Closes all open lanes to the peer, or the given one. A redial goes through admission again. */
  disconnect(peer: NodeId, lane?: string): void
  /** Whether the lane to the peer is open. False as soon as it starts closing. */
  isOpen(peer: NodeId, lane: string): boolean
  /** The dialed addresses at which the latest attempts have reached no node. */
  failingAddresses?(): string[]
  /** The remote `HOST:PORT` of an open connection that the peer has dialed, without a relay. */
  sourceOf?(peer: NodeId): string | undefined
  /** Absent if the transport has only direct links. */
  readonly relays?: Pick<Relays, 'review' | 'broken'> | undefined
  /** Closes the listener and all connections, and cancels all timers. */
  close(): Promise<void>
}

export type TransportEvents = {
  /** `version` is the negotiated wire version. Do not send the peer anything that needs a newer one. */
  opened(peer: PeerHello, lane: string, version: number): void
  closed(peer: NodeId, lane: string): void
  frame(peer: NodeId, lane: string, type: number, payload: Uint8Array): void
  /**
   * A hint that the peer's process has exited: its lanes closed, and its host refused the immediate redial. Emitted
   * once until a lane reopens, and never for a host that does not respond or after a relayed lane.
   */
  gone?(peer: NodeId): void
  /**
   * An authenticated peer refused this node with `denied`, or with `removed` because it was replaced. `clusterId` is the
   * peer's cluster. Emitted every time, in addition to `refused`.
   */
  denied?(peer: NodeId, clusterId: ClusterId | null, isReplaced?: boolean): void
  /** An authenticated peer refused this node with `history-diverged`. Emitted every time, in addition to `refused`. */
  otherHistory?(peer: PeerHello): void
  /**
   * Either side refused a handshake. `peer` is set if it has proven the secret. `fatal` means that this node must stop,
   * because it is wiped or a duplicate.
   */
  refused(refusal: { address: string; peer: NodeId | null; error: OperatingError; fatal: boolean }): void
}
