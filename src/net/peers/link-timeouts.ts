import type { Clock } from '../../std/clock.ts'
import type { NodeId } from '../../model/ids.ts'

/**
 * Chooses the timeouts of the main thread's peer links.
 *
 * Silence on such a link does not distinguish a dead node from one whose main thread is blocked for seconds, for
 * example by a huge JSON text. The consensus thread has its own lanes, which a blocked main thread does not affect. A
 * peer therefore counts as lost, and gets short timeouts, only once consensus has lost all lanes to it too. The long
 * timeouts apply to a peer that consensus never had a lane to. The long reconnect wait also applies to a peer that was
 * lost just now, because live nodes need a moment to reconnect when the network resets all connections at once.
 *
 * After a node dies silently, a call to it waits for the link to close and then for the reconnect wait to expire. The
 * link closes at most one heartbeat after the liveness timeout, and not before consensus has lost the peer. Measured
 * from the node's last traffic:
 * - With the default election timeout of 1 s, the call waits at most 2.85 s. The guarantee is 3 s.
 * - In general, consensus loses a peer after one election timeout and two of its heartbeats, and reports it 50 ms
 *   later. The call ends at most 1.6 s after that, or 0.5 s after the link closes. The guarantee thus holds for
 *   election timeouts up to 1.1 s.
 * - The upper bound is 3.5 to 4 s plus 2 s, which also applies when consensus has no lanes to the peer.
 *
 * A peer that consensus still hears is alive. It gets no new calls while its link is closed, and those that it has wait
 * for it much longer.
 */
export class LinkTimeouts {
  readonly #options: LinkTimeoutsOptions
  /** Members to which consensus has or once had a lane. */
  #known: ReadonlySet<NodeId> = new Set()
  /** Known members to which consensus has no lane now, and since when. */
  #lost: ReadonlyMap<NodeId, number> = new Map()
  /** Peers whose hosts have refused a connection since their last link. */
  readonly #refused = new Set<NodeId>()

  constructor(options: LinkTimeoutsOptions) {
    this.#options = options
  }

  /** Call whenever consensus reports the peers that it has a lane to. */
  update(members: Members | null, reached: readonly NodeId[]): void {
    const { self, clock } = this.#options
    const { voters, votersOutgoing, learners } = members ?? { voters: [], votersOutgoing: [], learners: [] }
    const voting = [...voters, ...votersOutgoing]
    // Learners need no lanes to each other.
    const linked = voting.includes(self) ? [...voting, ...learners] : voting
    this.#known = new Set(linked.filter((member) => this.#known.has(member) || reached.includes(member)))
    const lost = [...this.#known].filter((member) => !reached.includes(member))
    this.#lost = new Map(lost.map((member) => [member, this.#lost.get(member) ?? clock.monotonic()]))
  }

  /** The peer's host has refused a connection, or a link to it has opened. */
  setRefused(peer: NodeId, isRefused: boolean): void {
    if (isRefused) this.#refused.add(peer)
    else this.#refused.delete(peer)
  }

  /**
   * How long a call that has not been sent waits for the suspect node that holds its caller's state. If the node's
   * process has exited, so has that state.
   */
  pinWaitMs(node: NodeId): number {
    return this.#refused.has(node) && this.#lost.has(node) ? 0 : this.linkWaitMs(node)
  }

  /** The silence after which a link to the peer is closed. */
  livenessMs(peer: NodeId): number {
    return this.#lost.has(peer) ? lostLivenessMs : livenessMs
  }

  /** How long a call in flight on the node waits for a new link. Polled during the wait, because it can shrink. */
  linkWaitMs(node: NodeId): number {
    const sinceMs = this.#lost.get(node)
    if (sinceMs === undefined && this.#known.has(node)) return stalledLinkWaitMs
    const isGivenUp = sinceMs !== undefined && this.#options.clock.monotonic() - sinceMs >= reconnectGraceMs
    return isGivenUp ? lostLinkWaitMs : linkWaitMs
  }
}

export type LinkTimeoutsOptions = {
  readonly self: NodeId
  readonly clock: Pick<Clock, 'monotonic'>
}

/** The members of the Raft configuration. */
export type Members = {
  readonly voters: readonly NodeId[]
  readonly votersOutgoing: readonly NodeId[]
  readonly learners: readonly NodeId[]
}

/** The heartbeat interval of each link. */
export const peerHeartbeatMs = 500
/** How long a peer's main thread may block. */
export const livenessMs = 3000
/** Closes a link after three unanswered heartbeats. A live peer answers every one. */
const lostLivenessMs = 1000
/** A transient failure between live nodes is often over by then. */
const linkWaitMs = 2000
/** Consensus still hears the node, so only its main thread is stalled, and its calls can be resumed afterwards. */
const stalledLinkWaitMs = 10_000
/**
 * Both threads redial at once, then back off from 50 to 400 ms. By this time each has tried several times, and TCP has
 * retransmitted the first attempt, which it does after one second. It also covers the four round trips of a handshake
 * over TLS at 300 ms each.
 */
const reconnectGraceMs = 1500
/** For a lost node. By the time its link closes, `reconnectGraceMs` has nearly elapsed. */
const lostLinkWaitMs = 500
