import type { Clock } from '../../std/clock.ts'
import type { Random } from '../../std/random.ts'
import { formatAddress } from '../../model/addresses.ts'
import type { Addresses } from '../../model/addresses.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import { joinPath } from '../../model/cluster/join.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { ControlSink, NotificationSource, Peers } from '../../mcp/calls/call.ts'
import type { LinkedHandoffs } from '../../mcp/forwarding/handoffs.ts'
import { ControlRouter, LocalControl } from '../../mcp/calls/control-messages.ts'
import type { CancellableCalls } from '../../mcp/calls/control-messages.ts'
import type { NotificationQueues } from '../../mcp/calls/notification-queues.ts'
import type { Config } from '../../config/schema.ts'
import { refuseReplaced } from '../../cluster/consensus/directory-check.ts'
import { historyClaim, refuseOtherHistory } from '../../cluster/consensus/history-check.ts'
import { isLive } from '../../cluster/gossip/member.ts'
import { memberIdsOf } from '../../cluster/raft/quorum.ts'
import { parseSecrets } from '../../net/identity/secret.ts'
import type { Log } from '../../std/log/log.ts'
import { CallsLane, callsLaneDefaults } from '../../mcp/forwarding/calls-lane.ts'
import type { GossipDriver } from '../../cluster/gossip-driver/gossip-driver.ts'
import { GossipedDistances } from '../../cluster/gossip-driver/gossiped-distances.ts'
import { isFar, type Distances } from '../../model/cluster/distance.ts'
import { FirstLinks } from '../../net/peers/first-links.ts'
import { livenessMs, LinkTimeouts, peerHeartbeatMs } from '../../net/peers/link-timeouts.ts'
import type { Rpc } from '../../net/peers/rpc.ts'
import { PeerLinks } from '../../mcp/forwarding/peer-links.ts'
import type { ServeCalls } from '../../mcp/forwarding/inbound-calls.ts'
import { transportDefaults } from '../../net/transport/websocket-transport.ts'
import { peerLanes } from '../../net/wire/limits.ts'
import { startGossip } from './gossip.ts'
import { listenAddress } from './consensus.ts'
import type { ConsensusHandle } from './consensus.ts'
import { joinAnswerMs, Joins, type JoinsOptions } from '../../features/cluster/membership/joining/joins.ts'
import { refuseRemoved, refuseStaleGeneration } from '../../features/cluster/membership/joining/returning-nodes.ts'
import {
  DuplicateStop,
  emptyBesideError,
  refuseEmptyBeside,
} from '../../features/cluster/membership/joining/second-process.ts'
import { DialReports } from '../../features/cluster/node-reports/dial-reports.ts'
import { LinkReports } from '../../features/cluster/node-reports/link-reports.ts'
import { PeerAddresses } from '../../features/cluster/membership/directory/peer-addresses.ts'
import { VersionMismatch } from '../../features/cluster/upgrades/version-mismatch.ts'
import { candidatesKey, Voting } from '../../features/cluster/membership/changes/voting.ts'
import { refuseOutdated } from '../../model/cluster/feature-level.ts'
import type { PeerFigures } from '../../features/observability/metrics/mcp-metrics.ts'
import type { Network } from '../network.ts'
import type { Transit } from '../../net/flow/transit.ts'
import type { ActiveWork } from '../../features/cluster/drain/traffic.ts'
import type { PeerResponsiveness } from '../../mcp/calls/peer-responsiveness.ts'

/**
 * Wires the main thread's links to other nodes. It finds peers through `cluster.join` and the member directory, passes
 * their Raft addresses to consensus, and carries forwarded calls, notifications, control messages and gossip.
 */
export type PeerNetwork = {
  readonly calls: Peers
  readonly rpc: Rpc
  readonly responsiveness: PeerResponsiveness
  /** Routes the control messages of this node's clients to the node that they concern. */
  readonly control: ControlSink
  readonly notifications: NotificationSource
  readonly handoffs: LinkedHandoffs
  readonly gossip: GossipDriver
  readonly distances: Distances
  readonly linkReports: LinkReports
  readonly dialReports: DialReports
  readonly voting: Voting
  /** The advertised addresses of all three listeners. */
  readonly addresses: Addresses
  reachable(node: NodeId): boolean
  /** How long an unsent call waits for a new link to a suspect node, given what is known of it now. */
  pinWaitMs(node: NodeId): number
  /** The handshakes of the currently linked nodes. */
  linked(): readonly PeerHello[]
  /** Whether the first attempt to reach some peer is still under way. */
  isDialing(): boolean
  /** The members whose links this node waits for before it serves. Empty once it has started. */
  awaitedLinks(): readonly NodeId[]
  /** Replaces the addresses of `cluster.join`. */
  setJoin(addresses: readonly string[]): void
  figures(): PeerFigures
  /** How many calls each peer was sent since the last time. */
  takeCallCounts(): ReadonlyMap<NodeId, number>
  /** Called when a link opens. */
  onLinked(listener: () => void): void
  /** Ends the calls that this node executes for peers, with an unknown outcome. */
  abandonServed(why: OperatingError): void
  /** Announces the departure to the other members first. */
  close(): Promise<void>
}

export async function openPeerNetwork(options: PeerNetworkOptions): Promise<PeerNetwork> {
  const { config, version, consensus, here, waiting, http, clock, random, log, failed } = options
  const { node, directory, generation, boot, raftAddress, consensus: thread } = consensus.started
  const { listen, advertise, cluster } = config
  // The port is known only once the listener is bound, and no handshake can happen earlier.
  let addresses: Addresses = { http, peer: listen.peer, raft: raftAddress }

  const { levels, secrets } = consensus
  const linked = new Map<NodeId, PeerHello>()
  const gossiping = new Map<NodeId, PeerHello>()
  let gossip: GossipDriver | null = null
  let distances: GossipedDistances | null = null
  const departedGeneration = (peer: NodeId): number => gossip?.departedGeneration(peer) ?? 0
  const joins = new Joins({
    clusterName: cluster.name,
    get secret() {
      return secrets.texts.secret
    },
    clusterId: () => consensus.status().clusterId,
    cluster: consensus.cluster,
    enrolments: options.enrolments,
    statefulSet: cluster.statefulSet,
    isAlive: (peer) =>
      peer === node ||
      linked.has(peer) ||
      gossip?.members().some((member) => member.node === peer && isLive(member)) === true,
    lastGeneration: departedGeneration,
    clock,
    log,
  })
  const linkTimeouts = new LinkTimeouts({ self: node, clock })
  const members = (): readonly NodeId[] => consensus.status().committedMembers
  const refusalOf = (hello: PeerHello): OperatingError | null => {
    const { raft } = consensus.status()
    return refuseOutdated(hello, levels.current) ?? refuseReplaced(hello, raft) ?? refuseOtherHistory(hello, raft)
  }
  /** Applies only to new links, because a node that leaves needs its open ones until it has stopped. */
  const admit = (hello: PeerHello): OperatingError | null => {
    const { raft } = consensus.status()
    const listed = consensus.cluster.state.members().find((each) => each.node === hello.node)?.generation ?? 0
    return (
      refusalOf(hello) ??
      // A pod is admitted by its name, and asks for that over these links.
      (cluster.statefulSet === null ? refuseRemoved(hello, raft) : null) ??
      refuseStaleGeneration(hello, raft, { departed: departedGeneration(hello.node), listed })
    )
  }
  const transport = await options.network.peerTransport({
    ...transportDefaults,
    heartbeatMs: peerHeartbeatMs,
    livenessMs,
    livenessMsOf: (peer) => linkTimeouts.livenessMs(peer),
    listen: listenAddress(listen.peer),
    kind: 'peer',
    lanes: peerLanes,
    hello: (): PeerHello => {
      const { clusterId, promised, raft } = consensus.status()
      return {
        node,
        directory,
        commitIndex: raft?.commitIndex ?? 0,
        history: historyClaim(raft),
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
    admit,
    checkHistory(hello) {
      const refusal = refuseOtherHistory(hello, consensus.status().raft)
      if (refusal !== null) thread.metOtherHistory(hello)
      return refusal
    },
    refuseBeside: (hello) => refuseEmptyBeside(hello, linked.get(hello.node), consensus.status().raft),
    relayPolicy: {
      isEnabled: cluster.relay,
      members,
      addressOf: (member): string | undefined => others.peerAddressOf(member),
    },
    posts: { path: joinPath, answer: joins.answer, answerMs: joinAnswerMs },
    log,
    clock,
    random,
  })
  secrets.onChange(() => transport.setSecrets(parseSecrets(secrets.texts)))
  /** Links stay open while the feature level and the members change. */
  const dropRefused = (): void => {
    for (const hello of [...linked.values(), ...gossiping.values()]) {
      if (refusalOf(hello) === null) continue
      // The lanes close a moment later. Until then, nothing may register the peer as a member.
      linked.delete(hello.node)
      transport.disconnect(hello.node)
    }
  }
  levels.onRaised(dropRefused)
  consensus.onStatus(dropRefused)
  const asked: CancellableCalls = { cancelRequest: (...request) => lane.calls.cancelRequest(...request) }
  const control = new LocalControl({ calls: [here.resumableCalls, asked, waiting], upstreams: here.upstreams })
  const { serve, notificationQueues } = here
  const limits = peerLanes.calls
  // The consensus links can open before these.
  const expectsLink = (peer: NodeId): boolean => consensus.status().reached.includes(peer) || transport.isDialing
  const lane = new CallsLane({
    ...callsLaneDefaults,
    expectsLink,
    measured: (peer, ms) => distances?.measured(peer, ms),
    isFar: (peer) => isFar(distances?.to(peer) ?? 0, 0),
    transit: options.transit,
    traffic: options.traffic,
    node,
    transport,
    serve,
    notificationQueues,
    control,
    log,
    clock,
    limits,
    linkWaitMs: (other) => linkTimeouts.linkWaitMs(other),
  })
  const links = new PeerLinks({ transport, calls: lane, join: cluster.join, log })
  const listeners: (() => void)[] = []
  const mismatch = new VersionMismatch(failed)
  const duplicateStop = new DuplicateStop(clock, failed)
  const bound = await links.open({
    gossip: {
      opened(hello) {
        gossiping.set(hello.node, hello)
        gossip?.opened(hello)
      },
      closed(peer) {
        gossiping.delete(peer)
        gossip?.closed(peer)
      },
      frame: (...frame) => gossip?.frame(...frame),
      gone(peer) {
        linkTimeouts.setRefused(peer, true)
        gossip?.gone(peer)
      },
    },
    opened(hello) {
      duplicateStop.linked()
      mismatch.linked(hello.node)
      linked.set(hello.node, hello)
      linkTimeouts.setRefused(hello.node, false)
      levels.peerConnected(hello.node, hello)
      for (const listener of listeners) listener()
    },
    closed(peer) {
      linked.delete(peer)
      levels.peerDisconnected(peer)
    },
    otherHistory: (hello) => thread.metOtherHistory(hello),
    incompatible: (peer, error) => mismatch.met(peer, error),
    replaced() {
      if ((consensus.status().raft?.commitIndex ?? 0) === 0) failed(emptyBesideError(node))
    },
    failed(error) {
      if (error.code === 'stale-generation') thread.renewGeneration()
      if (error.code === 'duplicate-node') duplicateStop.refused(error)
      else failed(error)
    },
  })
  addresses = { ...addresses, peer: advertise.peer ?? formatAddress(bound) }
  // Start in the same event loop tick as the listener, so that no lane opens first.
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
  distances = new GossipedDistances({ self: node, gossip: driver, members, clock })
  const voting = new Voting({
    self: node,
    mayVote: config.node.voter,
    gossip: driver,
    consensus: () => consensus.status(),
  })
  const others = new PeerAddresses({
    node,
    directory: () => consensus.cluster.state.members(),
    linked: () => linked.values(),
    gossiped: () => driver.members(),
    gossipedRaftAddress: (peer) => driver.published(peer).state.get('address.raft'),
    configuration: () => consensus.status().raft?.configuration ?? null,
    // After a long absence, this node's configuration may name none of the present voters.
    alsoDials: (peer) =>
      driver.published(peer).state.get('role') === 'voter' || voting.fellowCandidates().includes(peer),
    dial: (peers) => links.setDirectory(peers),
    learn: (peer, raft) => thread.learnPeer(peer, raft),
  })
  const linkReports = new LinkReports({ self: node, usesRelays: cluster.relay, gossip: driver, members, clock })
  const dialReports = new DialReports({
    gossip: driver,
    clock,
    linked: () => members().flatMap((member) => linked.get(member) ?? []),
    voters: () => (consensus.status().raft?.configuration.voters ?? []).filter((id) => id === node || linked.has(id)),
    sourceOf: (member) => transport.sourceOf?.(member),
  })
  let voters = ''
  let memberList = ''
  const followStatus = (): void => {
    const { raft, reached, brokenLinks, failingAddresses } = consensus.status()
    mismatch.status(raft)
    linkTimeouts.update(raft?.configuration ?? null, reached)
    const votersNow = `${raft?.leader} ${raft?.configuration.voters.join()} ${raft?.configuration.votersOutgoing.join()}`
    if (votersNow !== voters) others.follow()
    voters = votersNow
    const membersNow = members().join()
    if (membersNow !== memberList) transport.relays?.review()
    memberList = membersNow
    linkReports.publish({ raft: brokenLinks, peer: transport.relays?.broken() ?? [] })
    dialReports.publish({ raft: failingAddresses, peer: transport.failingAddresses?.() ?? [] })
    voting.reportLinks()
  }
  consensus.onStatus(followStatus)
  followStatus()
  consensus.onNews(() => others.follow())
  listeners.push(() => others.follow())
  driver.onMember(() => others.follow())
  driver.onChange(({ key }) => {
    if (key !== candidatesKey && key !== 'role') return
    others.follow()
    voting.reportLinks()
  })
  const firstLinks = new FirstLinks({
    opening: () =>
      memberIdsOf(consensus.status().raft?.configuration).filter(
        (peer) => peer !== node && !links.reachable(peer) && expectsLink(peer),
      ),
    knowsMembers: () =>
      consensus.cluster.state.members().some((each) => each.node === node && each.generation === generation),
    clock,
  })
  return {
    calls: lane.calls,
    rpc: lane.rpc,
    responsiveness: lane.responsiveness,
    control: new ControlRouter({ self: node, here: control, links: lane.control }),
    notifications: lane.notifications,
    handoffs: lane.handoffs,
    distances,
    linkReports,
    dialReports,
    voting,
    gossip: driver,
    addresses,
    reachable: (other) => links.reachable(other),
    pinWaitMs: (other) => linkTimeouts.pinWaitMs(other),
    linked: () => [...linked.values()],
    isDialing: () => transport.isDialing,
    awaitedLinks: () => firstLinks.awaited(),
    setJoin: (join) => links.setJoin(join),
    onLinked: (listener) => listeners.push(listener),
    takeCallCounts: () => lane.calls.takeCounts(),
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
      duplicateStop.cancel()
    },
  }
}

/** Enough for a few gossip rounds. A node that misses them declares this one dead a little later. */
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
  readonly enrolments: JoinsOptions['enrolments']
  /** Calls of this node's clients that are not yet routed. */
  readonly waiting: CancellableCalls
  /** The advertised address of the HTTP listener. */
  readonly http: string
  readonly transit: Transit
  readonly traffic: ActiveWork
  readonly network: Network
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
  readonly failed: (error: OperatingError) => void
}
