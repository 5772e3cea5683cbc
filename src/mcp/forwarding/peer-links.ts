import type { Log } from '../../std/log/log.ts'
import type { Address } from '../../model/addresses.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import type { ErrorCode, OperatingError } from '../../model/operating-error.ts'
import type { Transport } from '../../net/transport/transport.ts'
import type { CallsLane } from './calls-lane.ts'
import type { GossipDriver } from '../../cluster/gossip-driver/gossip-driver.ts'
import { gossipLane } from '../../cluster/gossip-driver/gossip-links.ts'
import { callsLane } from '../../net/peers/lane-sender.ts'

/**
 * The main thread's links to other nodes. It keeps dialling the `calls` lane at the configured addresses and those in
 * the member directory, passes frames to the calls lane or to gossip, and reports connects and disconnects. Gossip
 * dials its own lane. Cluster membership is not decided here.
 */
export class PeerLinks {
  readonly #options: PeerLinksOptions
  #join: ReadonlySet<string>
  #directory: ReadonlySet<string> = new Set()
  #open = false

  constructor(options: PeerLinksOptions) {
    this.#options = options
    this.#join = new Set(options.join)
  }

  /** Starts listening and dialling, and resolves with the bound address. Rejects with `listen-failed`. */
  async open(events: PeerLinksEvents): Promise<Address> {
    const { transport, calls, log } = this.#options
    const bound = await transport.open({
      opened: (hello, lane, wire) => {
        if (lane === gossipLane) return events.gossip.opened(hello)
        const { node, generation, version, addresses } = hello
        log.info('peer-connected', { peer: node, generation, version, wire, address: addresses.peer })
        calls.peerOpened(node, generation)
        events.opened(hello)
      },
      closed: (node, lane) => {
        if (lane === gossipLane) return events.gossip.closed(node)
        log.info('peer-disconnected', { peer: node })
        calls.peerClosed(node)
        events.closed(node)
      },
      frame(node, lane, type, payload) {
        if (lane === gossipLane) events.gossip.frame(node, type, payload)
        else calls.receive(node, type, payload)
      },
      gone: (node) => events.gossip.gone(node),
      denied: (_peer, _clusterId, isReplaced) => isReplaced === true && events.replaced?.(),
      otherHistory: (hello) => events.otherHistory?.(hello),
      refused: ({ address, peer, error, fatal }) => {
        log[fatal ? 'error' : 'warn']('peer-refused', {
          address,
          peer,
          code: error.code,
          error,
          advice: advice[error.code],
        })
        if (fatal) events.failed(error)
        else if (error.code === 'incompatible-version' && peer !== null) events.incompatible(peer, error)
      },
    })
    this.#open = true
    for (const address of new Set([...this.#join, ...this.#directory])) transport.dial(address, callsLane)
    return bound
  }

  /** Sets the peer addresses of all members. A removed address is no longer redialled, but its link stays open. */
  setDirectory(addresses: readonly string[]): void {
    const before = this.#directory
    this.#directory = new Set(addresses)
    this.#redial(before, this.#directory)
  }

  /** Replaces the configured addresses in the same way. */
  setJoin(addresses: readonly string[]): void {
    const before = this.#join
    this.#join = new Set(addresses)
    this.#redial(before, this.#join)
  }

  #redial(before: ReadonlySet<string>, after: ReadonlySet<string>): void {
    if (!this.#open) return
    for (const address of after) this.#options.transport.dial(address, callsLane)
    for (const address of before) {
      if (!this.#directory.has(address) && !this.#join.has(address)) this.#options.transport.undial(address, callsLane)
    }
  }

  /** Whether a call could be sent to the node now. */
  reachable(node: NodeId): boolean {
    return this.#options.transport.isOpen(node, callsLane)
  }

  close(): Promise<void> {
    this.#open = false
    this.#options.calls.stop()
    return this.#options.transport.close()
  }
}

export type PeerLinksOptions = {
  /** Must carry the lanes of the peer listener (`peerLanes` in `net/wire/limits.ts`). */
  readonly transport: Transport
  readonly calls: CallsLane
  /** HOST:PORT of peer listeners, from the configuration. */
  readonly join: readonly string[]
  readonly log: Log
}

export type PeerLinksEvents = {
  readonly gossip: Pick<GossipDriver, 'opened' | 'closed' | 'frame' | 'gone'>
  /** This and `closed` refer to the `calls` lane. Consensus needs `hello.addresses.raft`. */
  opened(hello: PeerHello): void
  closed(node: NodeId): void
  /** The peer is authenticated but shares no wire version with this node. */
  incompatible(peer: NodeId, error: OperatingError): void
  /** A peer has refused this node, because they have committed different entries. */
  otherHistory?(peer: PeerHello): void
  /** A peer has refused this node, because another data directory has its id. */
  replaced?(): void
  /** This node must stop: another live process has its id, it restarted without its data, or it needs a new generation. */
  failed(error: OperatingError): void
}

/** The advice logged with each kind of refusal. */
const advice: Partial<Record<ErrorCode, string>> = {
  'wrong-secret':
    'give every node the same cluster.secret; if a node was down during "quorate secret rotate", copy the new secret file to it, make the node\'s user its owner, and name that file in its cluster.secretFile, or pass --secret-file FILE at every start',
  'wrong-cluster': 'check cluster.name and cluster.join; a data directory belongs to one cluster only',
  'incompatible-version':
    'upgrade the older node; nodes that are more than one release apart must all be stopped for that',
  'duplicate-node': 'stop one of the two processes, or give it another node.id and an empty node.dataDir',
  'wiped-node': 'restore the data directory, or start the node with a new node.id',
  'bad-request': 'cluster.join must list peer addresses (listen.peer), not Raft or HTTP addresses',
}
