import type { AdmitPeer, PeerHello } from '../../model/cluster/handshake.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId } from '../../model/ids.ts'
import { displaces, isNamesakeOfLinked } from '../identity/namesakes.ts'
import { duplicateError, type IdReservations } from './duplicates.ts'
import type { LaneConnection } from './lane-connection.ts'
import { LaneMove } from './relay/lane-move.ts'

/**
 * Maintains at most one open connection per lane and peer, and chooses between competing connections.
 *
 * A dialer decides before it sends its proof. It gives way if the lane is open or claimed by another of its attempts,
 * and otherwise claims the lane. A proof therefore implies that its sender has no open connection, and the acceptor
 * admits it. The exception is when both nodes have claimed the lane: the connection dialed by the smaller id wins, and
 * that node refuses the other. Both nodes apply the same rule to the same facts, so neither closes the connection that
 * the other keeps. A direct connection that takes over a relayed lane claims it in the same way.
 */
export class OpenLanes {
  readonly #options: OpenLanesOptions
  readonly #open = new Map<NodeId, Map<string, Contender>>()
  /** Outgoing attempts that have sent their proof, by node and lane. */
  readonly #claims = new Map<string, Contender>()
  /** A move is a direct connection that takes over a relayed lane. This is the connection that each one replaces. */
  readonly #replaced = new WeakMap<Contender, Contender | undefined>()
  /** The moves whose old connection still delivers frames. */
  readonly #moves = new Set<LaneMove>()

  constructor(options: OpenLanesOptions) {
    this.#options = options
  }

  find(node: NodeId, lane: string): Contender | undefined {
    return this.#open.get(node)?.get(lane)
  }

  isTaken(node: NodeId, lane: string): boolean {
    return this.find(node, lane) !== undefined || this.#claims.has(claimKey(node, lane))
  }

  /** Admits, refuses or gives way to an authenticated peer. Probes connections of its earlier process first. */
  decide(connection: Contender, peer: PeerHello): void {
    if (connection.isClosed) return
    const older = [...(this.#open.get(peer.node)?.values() ?? [])].filter((open) => open.peer?.boot !== peer.boot)
    const namesake = older.find((open) => open.peer !== null && isNamesakeOfLinked(peer, open.peer))?.peer
    if (namesake && !this.#options.refuseBeside?.(peer))
      return this.#meetNamesake(connection, peer, { namesake, older })
    if (older.length > 0) return this.#probeOlder(connection, peer, older)
    if (this.#options.reservations.defers(peer, () => this.decide(connection, peer))) return
    if (this.#givesWay(connection, peer)) return connection.giveWay()
    if (connection.role === 'dialer') this.#claims.set(claimKey(peer.node, connection.lane), connection)
    if (connection.path.isMove) this.#replaced.set(connection, this.find(peer.node, connection.lane))
    connection.admit()
  }

  opened(connection: Contender, peer: PeerHello): void {
    this.#releaseClaim(connection, peer.node)
    // The peer claimed the lane, so it has already dropped the older connection.
    this.find(peer.node, connection.lane)?.terminate()
    const lanes = this.#open.get(peer.node) ?? new Map<string, Contender>()
    this.#open.set(peer.node, lanes.set(connection.lane, connection))
  }

  /** Like `opened`, for a connection that takes over a relayed lane. */
  beginMove(connection: Contender, peer: PeerHello): void {
    const relayed = this.#replaced.get(connection)
    this.#replaced.delete(connection)
    if (relayed === undefined || relayed.isClosed) return connection.terminate()
    this.#releaseClaim(connection, peer.node)
    this.#open.get(peer.node)?.set(connection.lane, connection)
    const move = new LaneMove(relayed, connection)
    this.#moves.add(move)
    move.begin()
  }

  /** The peer has sent its last frame on this connection. */
  finishMove(relayed: Contender): void {
    const move = this.#takeMove(relayed)
    if (move === undefined) relayed.terminate()
    else move.finish()
  }

  /** Frees the lane of a closed connection. */
  release(connection: Contender): void {
    if (connection.peer === null) return
    const { node } = connection.peer
    this.#releaseClaim(connection, node)
    this.#takeMove(connection)?.abort()
    const lanes = this.#open.get(node)
    if (lanes?.get(connection.lane) !== connection) return
    lanes.delete(connection.lane)
    if (lanes.size === 0) this.#open.delete(node)
    if (connection.wasSilent) this.#options.reservations.reserve(connection.peer)
    this.#options.closed(node, connection.lane)
  }

  #takeMove(connection: Contender): LaneMove | undefined {
    const move = [...this.#moves].find(({ from, to }) => from === connection || to === connection)
    if (move !== undefined) this.#moves.delete(move)
    return move
  }

  #givesWay(connection: Contender, peer: PeerHello): boolean {
    const open = this.find(peer.node, connection.lane)
    if (connection.path.isMove) {
      if (open === undefined || open.path.relay === null) return true
      const winsTie = connection.role === 'acceptor' && compareIds(this.#options.node, peer.node) > 0
      return !winsTie && this.#claims.has(claimKey(peer.node, connection.lane))
    }
    if (connection.role === 'dialer') return this.isTaken(peer.node, connection.lane)
    if (compareIds(this.#options.node, peer.node) > 0) return false
    if (this.#claims.has(claimKey(peer.node, connection.lane))) return true
    if (open?.role !== 'dialer') return false
    // Either the peer claimed the lane before it accepted our connection, or ours is dead. Probe it for the next
    // attempt.
    open.probe(this.#options.probeTimeoutMs, (alive) => {
      if (!alive) open.terminate()
    })
    return true
  }

  /** Another data directory with the same node id is connected. Neither is a duplicate, but only one can have the lanes. */
  #meetNamesake(
    connection: Contender,
    peer: PeerHello,
    { namesake, older }: { namesake: PeerHello; older: readonly Contender[] },
  ): void {
    const refusal = this.#options.admit(peer)
    if (refusal !== null) return connection.refuse(refusal)
    // The next attempt finds the lanes free.
    if (displaces(peer, namesake)) for (const open of older) open.terminate()
    connection.giveWay()
  }

  /** Another process with the same node id is connected. If it still responds, the new one is a duplicate. */
  #probeOlder(connection: Contender, peer: PeerHello, older: readonly Contender[]): void {
    let waiting = older.length
    let alive = false
    for (const open of older) {
      open.probe(this.#options.probeTimeoutMs, (answered) => {
        if (!answered) open.giveUp('no answer to a probe')
        alive ||= answered
        waiting -= 1
        if (waiting > 0 || connection.isClosed) return
        if (!alive) return this.decide(connection, peer)
        connection.refuse(this.#options.refuseBeside?.(peer) ?? duplicateError(peer.node))
      })
    }
  }

  #releaseClaim(connection: Contender, node: NodeId): void {
    const key = claimKey(node, connection.lane)
    if (this.#claims.get(key) === connection) this.#claims.delete(key)
  }
}

/** The part of a connection that OpenLanes uses. */
export type Contender = Pick<
  LaneConnection,
  | 'lane'
  | 'role'
  | 'peer'
  | 'isOpen'
  | 'isClosed'
  | 'send'
  | 'probe'
  | 'terminate'
  | 'admit'
  | 'refuse'
  | 'giveWay'
  | 'path'
  | 'wasSilent'
  | 'giveUp'
  | 'sendMark'
  | 'hold'
  | 'release'
>

export type OpenLanesOptions = {
  readonly node: NodeId
  readonly admit: AdmitPeer
  readonly refuseBeside?: AdmitPeer | undefined
  readonly probeTimeoutMs: number
  readonly reservations: IdReservations
  readonly closed: (node: NodeId, lane: string) => void
}

function claimKey(node: NodeId, lane: string): string {
  return `${node} ${lane}`
}
