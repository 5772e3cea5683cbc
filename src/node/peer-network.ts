import type { Clock } from '../std/clock.ts'
import type { Random } from '../std/random.ts'
import { formatAddress } from '../model/addresses.ts'
import type { Addresses } from '../model/addresses.ts'
import type { PeerHello } from '../model/handshake.ts'
import type { NodeId } from '../model/ids.ts'
import { joinPath } from '../model/join.ts'
import type { OperatingError } from '../model/operating-error.ts'
import type { ControlSink, NotificationSource, Peers } from '../mcp/calls/call.ts'
import type { LinkedHandoffs } from '../mcp/forwarding/handoffs.ts'
import { ControlRouter, LocalControl } from '../mcp/calls/control-messages.ts'
import type { CancellableCalls } from '../mcp/calls/control-messages.ts'
import type { NotificationQueues } from '../mcp/calls/notification-queues.ts'
import type { Config } from '../config/schema.ts'
import { isLive } from '../cluster/gossip/member.ts'
import { parseSecrets } from '../net/identity/secret.ts'
import type { Log } from '../std/log/log.ts'
import { CallsLane, callsLaneDefaults } from '../mcp/forwarding/calls-lane.ts'
import type { GossipDriver } from '../cluster/gossip-driver/gossip-driver.ts'
import { livenessMs, LinkTimeouts, peerHeartbeatMs } from '../net/peers/link-timeouts.ts'
import type { Rpc } from '../net/peers/rpc.ts'
import { PeerLinks } from '../mcp/forwarding/peer-links.ts'
import type { ServeCalls } from '../mcp/forwarding/inbound-calls.ts'
import { transportDefaults, WebSocketTransport } from '../net/transport/websocket-transport.ts'
import { peerLanes } from '../net/wire/limits.ts'
import { startGossip } from './gossip.ts'
import { listenAddress } from './consensus.ts'
import type { ConsensusHandle } from './consensus.ts'
import { joinAnswerMs, Joins } from '../features/cluster/membership/joins.ts'
import { PeerAddresses } from '../features/cluster/membership/peer-addresses.ts'
import { VersionMismatch } from '../features/cluster/membership/version-mismatch.ts'
import { refuseOutdated } from '../model/feature-level.ts'
import type { PeerFigures } from '../features/observability/metrics/mcp-metrics.ts'

/**
 * The main thread's links to the other nodes, wired: finds peers by `cluster.join` and the member directory, tells consensus
 * where their raft listeners are, carries forwarded calls, mail and clients' words, and gossips.
 */
export type PeerNetwork = {
  readonly calls: Peers
  readonly rpc: Rpc
  /** Takes what clients of this node say, for whichever node it concerns. */
  readonly control: ControlSink
  readonly notifications: NotificationSource
  readonly handoffs: LinkedHandoffs
  readonly gossip: GossipDriver
  /** What this node advertises, all three listeners. */
  readonly addresses: Addresses
  reachable(node: NodeId): boolean
  /** How long a new link to a node that may live is waited for; as much as is known of it now. */
  linkWaitMs(node: NodeId): number
  /** What the nodes said of themselves to which there is a link now. */
  linked(): readonly PeerHello[]
  /** Whether the first attempt to reach some peer is still under way. */
  isDialing(): boolean
  figures(): PeerFigures
  /** Told when a link opens. */
  onLinked(listener: () => void): void
  /** Ends what this node performs for others: they are told that it may have been done. */
  abandonServed(why: OperatingError): void
  /** Says goodbye to the members first. */
  close(): Promise<void>
}

export async function openPeerNetwork(options: PeerNetworkOptions): Promise<PeerNetwork> {
  const { config, version, consensus, here, waiting, http, clock, random, log, failed } = options
  const { node, generation, boot, raftAddress, consensus: thread } = consensus.started
  const { listen, advertise, cluster } = config
  // The listener's port is known only once it listens; nobody can say hello before.
  let addresses: Addresses = { http, peer: listen.peer, raft: raftAddress }

  const { levels, secrets } = consensus
  const linked = new Map<NodeId, PeerHello>()
  let gossip: GossipDriver | null = null
  const joins = new Joins({
    clusterName: cluster.name,
    get secret() {
      return secrets.texts.secret
    },
    clusterId: () => consensus.status().clusterId,
    cluster: consensus.cluster,
    isAlive: (peer) =>
      peer === node ||
      linked.has(peer) ||
      gossip?.members().some((member) => member.node === peer && isLive(member)) === true,
    lastGeneration: (peer) =>
      gossip?.members().find((member) => member.node === peer && !isLive(member))?.generation ?? 0,
    clock,
    log,
  })
  const linkTimeouts = new LinkTimeouts({ self: node, clock })
  const transport = new WebSocketTransport({
    ...transportDefaults,
    heartbeatMs: peerHeartbeatMs,
    livenessMs,
    livenessMsOf: (peer) => linkTimeouts.livenessMs(peer),
    listen: listenAddress(listen.peer),
    kind: 'peer',
    lanes: peerLanes,
    hello: (): PeerHello => {
      const { clusterId, promised } = consensus.status()
      return {
        node,
        generation,
        boot,
        clusterName: cluster.name,
        clusterId,
        promised,
        addresses,
        version,
        ...levels.support,
      }
    },
    ...parseSecrets(secrets.texts),
    dialsPlaintext: () => levels.current === 1,
    admit: (hello) => refuseOutdated(hello, levels.current),
    posts: { path: joinPath, answer: joins.answer, answerMs: joinAnswerMs },
    log,
    clock,
    random,
  })
  secrets.onChange(() => transport.setSecrets(parseSecrets(secrets.texts)))
  levels.onRaised((level) => {
    for (const hello of linked.values()) if (refuseOutdated(hello, level) !== null) transport.disconnect(hello.node)
  })
  const asked: CancellableCalls = { cancelRequest: (...request) => lane.calls.cancelRequest(...request) }
  const control = new LocalControl({ calls: [here.resumableCalls, asked, waiting], upstreams: here.upstreams })
  const { serve, notificationQueues } = here
  const limits = peerLanes.calls
  const linkWaitMs = (other: NodeId): number => linkTimeouts.linkWaitMs(other)
  const lane = new CallsLane({
    ...callsLaneDefaults,
    // Readiness depends on the consensus links, which can open before these.
    expectsLink: (peer) => consensus.status().reached.includes(peer) || transport.isDialing,
    supportsRpc: (peer) => levels.current > 1 || (linked.get(peer)?.featureLevel ?? 1) > 1,
    node,
    transport,
    serve,
    notificationQueues,
    control,
    log,
    clock,
    limits,
    linkWaitMs,
  })
  const links = new PeerLinks({ transport, calls: lane, join: cluster.join, log })
  const listeners: (() => void)[] = []
  const mismatch = new VersionMismatch(failed)
  const bound = await links.open({
    gossip: {
      opened: (hello) => gossip?.opened(hello),
      closed: (peer) => gossip?.closed(peer),
      frame: (...frame) => gossip?.frame(...frame),
      gone: (peer) => gossip?.gone(peer),
    },
    opened(hello) {
      mismatch.linked(hello.node)
      linked.set(hello.node, hello)
      levels.peerConnected(hello.node, hello)
      for (const listener of listeners) listener()
    },
    closed(peer) {
      linked.delete(peer)
      levels.peerDisconnected(peer)
    },
    incompatible: (peer, error) => mismatch.met(peer, error),
    failed,
  })
  addresses = { ...addresses, peer: advertise.peer ?? formatAddress(bound) }
  // In the same turn as the listener: no lane opens before.
  gossip = startGossip({
    config,
    consensus,
    transport,
    address: addresses.peer,
    linked: () => linked.values(),
    onLinked: (listener) => listeners.push(listener),
    clock,
    random,
    log,
  })
  const driver = gossip
  const others = new PeerAddresses({
    node,
    directory: () => consensus.cluster.state.members(),
    linked: () => linked.values(),
    gossiped: () => driver.members(),
    configuration: () => consensus.status().raft?.configuration ?? null,
    dial: (peers) => links.setDirectory(peers),
    learn: (peer, raft) => thread.learnPeer(peer, raft),
  })
  let voters = ''
  const followStatus = (): void => {
    const { raft, reached } = consensus.status()
    mismatch.status(raft)
    linkTimeouts.update(raft?.configuration ?? null, reached)
    const votersNow = `${raft?.configuration.voters.join()} ${raft?.configuration.votersOutgoing.join()}`
    if (votersNow !== voters) others.follow()
    voters = votersNow
  }
  consensus.onStatus(followStatus)
  followStatus()
  consensus.onNews(() => others.follow())
  listeners.push(() => others.follow())
  driver.onMember(() => others.follow())
  return {
    calls: lane.calls,
    rpc: lane.rpc,
    control: new ControlRouter({ self: node, here: control, links: lane.control }),
    notifications: lane.notifications,
    handoffs: lane.handoffs,
    gossip: driver,
    addresses,
    reachable: (other) => links.reachable(other),
    linkWaitMs,
    linked: () => [...linked.values()],
    isDialing: () => transport.isDialing,
    onLinked: (listener) => listeners.push(listener),
    figures() {
      const { framesMalformed, eventsDropped, notificationsDropped, controlMessagesDropped, peersBehind } =
        lane.counters
      return {
        ...transport.counters,
        framesRejected: transport.counters.framesRejected + framesMalformed,
        notificationsDropped: eventsDropped + notificationsDropped + controlMessagesDropped,
        peersBehind,
      }
    },
    abandonServed: (why) => lane.abandonServed(why),
    async close() {
      await driver.leave(leaveMs)
      driver.stop()
      await links.close()
    },
  }
}

/** Enough for a few rounds of news; who does not hear of it finds this node dead a little later. */
const leaveMs = 1000

export type PeerNetworkOptions = {
  readonly config: Config
  readonly version: string
  readonly consensus: ConsensusHandle
  /** What this node does for its peers and their clients. */
  readonly here: {
    readonly serve: ServeCalls
    readonly resumableCalls: CancellableCalls
    readonly notificationQueues: Pick<NotificationQueues, 'open'>
    readonly upstreams: ControlSink
  }
  /** Calls of this node's clients that no node has yet. */
  readonly waiting: CancellableCalls
  /** The advertised address of the HTTP listener. */
  readonly http: string
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
  readonly failed: (error: OperatingError) => void
}
