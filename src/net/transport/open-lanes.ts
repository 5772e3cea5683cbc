import type { PeerHello } from '../../model/handshake.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { LaneConnection } from './lane-connection.ts'

/**
 * Maintains at most one open connection per lane and peer, and chooses between competing connections.
 *
 * A dialer decides before it sends its proof. It gives way if the lane is open or claimed by another of its attempts,
 * and otherwise claims the lane. A proof therefore implies that its sender has no open connection, and the acceptor
 * admits it. The exception is when both nodes have claimed the lane: the connection dialed by the smaller id wins, and
 * that node refuses the other. Both nodes apply the same rule to the same facts, so neither closes the connection that
 * the other keeps.
 */
export class OpenLanes {
  readonly #options: OpenLanesOptions
  readonly #open = new Map<NodeId, Map<string, Contender>>()
  /** Outgoing attempts that have sent their proof, by node and lane. */
  readonly #claims = new Map<string, Contender>()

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
    if (older.length > 0) return this.#probeOlder(connection, peer, older)
    if (this.#givesWay(connection, peer)) return connection.giveWay()
    if (connection.role === 'dialer') this.#claims.set(claimKey(peer.node, connection.lane), connection)
    connection.admit()
  }

  opened(connection: Contender, peer: PeerHello): void {
    this.#releaseClaim(connection, peer.node)
    // The peer claimed the lane, so it has already dropped the older connection.
    this.find(peer.node, connection.lane)?.terminate()
    const lanes = this.#open.get(peer.node) ?? new Map<string, Contender>()
    this.#open.set(peer.node, lanes.set(connection.lane, connection))
  }

  /** Frees the lane of a closed connection. */
  release(connection: Contender): void {
    const node = connection.peer?.node
    if (node === undefined) return
    this.#releaseClaim(connection, node)
    const lanes = this.#open.get(node)
    if (lanes?.get(connection.lane) !== connection) return
    lanes.delete(connection.lane)
    if (lanes.size === 0) this.#open.delete(node)
    this.#options.closed(node, connection.lane)
  }

  #givesWay(connection: Contender, peer: PeerHello): boolean {
    const open = this.find(peer.node, connection.lane)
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

  /** Another process with the same node id is connected. If it still responds, the new one is a duplicate. */
  #probeOlder(connection: Contender, peer: PeerHello, older: readonly Contender[]): void {
    let waiting = older.length
    let alive = false
    for (const open of older) {
      open.probe(this.#options.probeTimeoutMs, (answered) => {
        if (!answered) open.terminate()
        alive ||= answered
        waiting -= 1
        if (waiting > 0 || connection.isClosed) return
        if (!alive) return this.decide(connection, peer)
        const message = `a live process with the node id ${peer.node} is already connected; stop one of the two or change its node.id`
        connection.refuse(new OperatingError('duplicate-node', message))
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
  'lane' | 'role' | 'peer' | 'isOpen' | 'isClosed' | 'send' | 'probe' | 'terminate' | 'admit' | 'refuse' | 'giveWay'
>

export type OpenLanesOptions = {
  readonly node: NodeId
  readonly probeTimeoutMs: number
  readonly closed: (node: NodeId, lane: string) => void
}

function claimKey(node: NodeId, lane: string): string {
  return `${node} ${lane}`
}
