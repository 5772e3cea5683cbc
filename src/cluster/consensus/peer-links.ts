import type { Clock } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { Message, MessageKind } from '../raft/messages.ts'
import type { PeerHello, Transport, TransportEvents } from '../../net/transport/transport.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import { describeError } from '../../model/operating-error.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import { decodeBootstrapMessage, encodeBootstrapMessage } from './bootstrap-codec.ts'
import type { BootstrapMessage } from './bootstrap-messages.ts'
import { frameTypes, isBootstrapFrame, isSnapshotFrame } from '../../net/wire/frame-types.ts'
import { raftLanes } from '../../net/wire/limits.ts'
import { decodeMessage, decodeProposals, encodeMessage, encodeProposals } from './raft-codec.ts'
import { decodeSnapshotMessage, encodeSnapshotMessage } from './snapshot-codec.ts'
import type { SnapshotMessage } from './snapshot-codec.ts'
import { decodeClockReading, encodeClockReading } from './cluster-time.ts'
import type { ConsensusEvents } from './consensus.ts'
import { learnedPeersMax, proposalFrameBytesMax } from './limits.ts'
import { decodeStart, encodeStart, type Start } from './start-check.ts'
import type { MutableCounters } from './status-report.ts'
import type { Command } from './thread-messages.ts'
import { decodeWatermarks, encodeWatermarks, type WatermarkMessage } from './watermark-codec.ts'

/**
 * Tracks the open lanes to peers, encodes and decodes messages, and assigns each message to a lane. A frame that does
 * not decode is counted, logged at most once a second, and dropped.
 *
 * A lane is one connection to a peer. There are three: `ctl` for small messages, `log` for entries and proposals, and
 * `bulk` for snapshots.
 */
export class PeerLinks implements TransportEvents {
  readonly #options: PeerLinksOptions
  readonly #transport: Transport
  /** Peers with an open lane, and their latest handshake. All lanes to a peer lead to one process. */
  readonly #peers = new Map<NodeId, { readonly lanes: Set<string>; readonly hello: PeerHello }>()
  readonly #addresses = new Map<NodeId, string>()
  #lastAppend: { readonly message: AppendRequest; readonly encoded: EncodedMessage } | null = null
  #lastResponse: { readonly message: HeartbeatResponse; readonly atMs: number } | null = null
  readonly #rejections: LogThrottle

  constructor(transport: Transport, options: PeerLinksOptions) {
    this.#transport = transport
    this.#options = options
    this.#rejections = new LogThrottle(options.clock)
  }

  /** Peers with all lanes open, sorted. */
  connected(): NodeId[] {
    const all = Object.keys(raftLanes).length
    return [...this.#peers].flatMap(([peer, { lanes }]) => (lanes.size === all ? [peer] : [])).sort()
  }

  /** Peers with at least one open lane, sorted. */
  reached(): NodeId[] {
    return [...this.#peers.keys()].sort()
  }

  /** The handshakes of the peers with at least one open lane. */
  hellos(): PeerHello[] {
    return [...this.#peers.values()].map(({ hello }) => hello)
  }

  /** Closes the lanes of these peers. Their redial goes through admission again. */
  disconnect(isUnwanted: (hello: PeerHello) => boolean): void {
    for (const { node } of this.hellos().filter(isUnwanted)) this.#transport.disconnect(node)
  }

  /** Sends the messages in order and in few frames. Returns those that were certainly not sent. */
  send(messages: readonly Message[]): Message[] {
    const unsent: Message[] = []
    for (let at = 0; at < messages.length;) {
      const message = messages[at] as Message
      const commands = commandsFrom(messages, at)
      const count = Math.max(1, commands.length)
      if (!isSuperseded(message, messages[at + 1]) && !this.#isRepeat(message)) {
        const frame = count > 1 ? encodeProposals(message.term, commands) : this.#encode(message)
        if (!this.#send(message.to, laneOf[message.kind], frame)) unsent.push(...messages.slice(at, at + count))
      }
      at += count
    }
    return unsent
  }

  sendBootstrap(to: NodeId, message: BootstrapMessage): void {
    this.#send(to, 'ctl', encodeBootstrapMessage(message))
  }

  sendWatermarks(to: NodeId, message: WatermarkMessage): void {
    if (this.#peers.has(to)) this.#send(to, 'ctl', encodeWatermarks(message))
  }

  sendRecordedStart(to: NodeId, start: Start): void {
    this.#send(to, 'ctl', encodeStart(start))
  }

  sendClock(to: NodeId, systemNow: number): void {
    if (this.#peers.has(to)) this.#send(to, 'ctl', encodeClockReading(systemNow))
  }

  sendSnapshot(to: NodeId, message: SnapshotMessage): void {
    this.#send(to, 'bulk', encodeSnapshotMessage(message))
  }

  /**
   * Dials the peer's new address instead of its old one. At the limit, the oldest peer without a link is evicted,
   * because nodes come and go under new ids.
   */
  learn(peer: NodeId, address: string): void {
    const before = this.#addresses.get(peer)
    if (before === address || peer === this.#options.self) return
    if (before === undefined && this.#addresses.size >= learnedPeersMax && !this.#evictOne()) {
      this.#options.log('warn', 'peer-not-dialled', { peer, address, limit: learnedPeersMax })
      return
    }
    const dialled = new Set(this.#addresses.values())
    this.#addresses.set(peer, address)
    if (before !== undefined) this.#undial(before)
    if (!dialled.has(address)) this.#transport.dial(address)
  }

  addressOf(peer: NodeId): string | undefined {
    return this.#addresses.get(peer)
  }

  opened(peer: PeerHello, lane: string, wire: number): void {
    const { lanes } = this.#peers.get(peer.node) ?? { lanes: new Set() }
    this.#peers.set(peer.node, { lanes: lanes.add(lane), hello: peer })
    this.#options.log('debug', 'lane-opened', { peer: peer.node, lane, wire })
    this.#options.opened(peer, lane)
  }

  closed(peer: NodeId, lane: string): void {
    const lanes = this.#peers.get(peer)?.lanes
    lanes?.delete(lane)
    if (lanes?.size === 0) this.#peers.delete(peer)
    this.#options.log('debug', 'lane-closed', { peer, lane })
    this.#options.closed(peer, lane)
  }

  gone(peer: NodeId): void {
    this.#options.log('info', 'peer-gone', { peer })
    this.#options.gone(peer)
  }

  frame(peer: NodeId, _lane: string, type: number, payload: Uint8Array): void {
    this.#options.counters.framesIn += 1
    if (isBootstrapFrame(type)) {
      const message = decodeBootstrapMessage(type, payload)
      if ('malformed' in message) this.#reject(peer, message.malformed)
      else this.#options.bootstrapMessage(peer, message)
      return
    }
    if (isSnapshotFrame(type)) {
      const message = decodeSnapshotMessage(type, payload)
      if ('malformed' in message) this.#reject(peer, message.malformed)
      else this.#options.snapshotMessage(peer, message)
      return
    }
    if (type === frameTypes.watermarks) {
      const message = decodeWatermarks(payload)
      if ('malformed' in message) this.#reject(peer, message.malformed)
      else this.#options.watermarks(peer, message)
      return
    }
    if (type === frameTypes['recorded-start']) {
      const start = decodeStart(payload)
      if ('malformed' in start) this.#reject(peer, start.malformed)
      else this.#options.recordedStart(start)
      return
    }
    if (type === frameTypes.clock) {
      const reading = decodeClockReading(payload)
      if (typeof reading === 'number') this.#options.clockReading(peer, reading)
      else this.#reject(peer, reading.malformed)
      return
    }
    const envelope = { from: peer, to: this.#options.self, directory: this.#peers.get(peer)?.hello.directory }
    const decoded =
      type === frameTypes.proposals ? decodeProposals(payload, envelope) : decodeMessage(type, payload, envelope)
    if ('malformed' in decoded) this.#reject(peer, decoded.malformed)
    else if (Array.isArray(decoded)) for (const message of decoded) this.#options.message(message)
    else this.#options.message(decoded)
  }

  denied(peer: NodeId, clusterId: ClusterId | null, isReplaced = false): void {
    this.#options.denied(peer, clusterId, isReplaced)
  }

  otherHistory(peer: PeerHello): void {
    this.#options.otherHistory(peer)
  }

  refused(refusal: Parameters<TransportEvents['refused']>[0]): void {
    const { address, peer, error, fatal } = refusal
    this.#options.log('warn', 'peer-refused', { address, peer, code: error.code, error: describeError(error) })
    if (fatal) this.#options.fatal(error)
  }

  /** Counts a dropped frame, and logs at most one per second. */
  #reject(peer: NodeId, why: string): void {
    this.#options.counters.framesRejected += 1
    const count = this.#rejections.count()
    if (count !== null) this.#options.log('warn', 'frame-rejected', { peer, why, count })
  }

  #evictOne(): boolean {
    const disconnected = [...this.#addresses].find(([peer]) => !this.#peers.has(peer))
    if (disconnected === undefined) return false
    const [peer, address] = disconnected
    this.#addresses.delete(peer)
    this.#undial(address)
    return true
  }

  /** Keeps dialing if another peer has the same address. */
  #undial(address: string): void {
    if (![...this.#addresses.values()].includes(address)) this.#transport.undial(address)
  }

  /**
   * Under load, most heartbeats only carry a commit index, and their responses tell the leader nothing new. To Raft, a
   * skipped response is a lost one. The leader still gets one in each heartbeat interval.
   */
  #isRepeat(message: Message): boolean {
    if (message.kind !== 'heartbeat-response') return false
    const { clock, heartbeatMs } = this.#options
    const last = this.#lastResponse
    const atMs = clock.monotonic()
    if (last !== null && atMs - last.atMs < heartbeatMs / 2 && isSameResponse(last.message, message)) return true
    this.#lastResponse = { message, atMs }
    return false
  }

  /** Reuses the encoding when the same append request goes to several members. */
  #encode(message: Message): EncodedMessage {
    if (message.kind !== 'append-request') return encodeMessage(message)
    if (this.#lastAppend === null || !isSameAppend(this.#lastAppend.message, message))
      this.#lastAppend = { message, encoded: encodeMessage(message) }
    return this.#lastAppend.encoded
  }

  #send(to: NodeId, lane: string, frame: { type: number; payload: Uint8Array }): boolean {
    const isSent = this.#transport.send(to, lane, frame.type, frame.payload)
    if (isSent) this.#options.counters.framesOut += 1
    return isSent
  }
}

export type PeerLinksOptions = {
  readonly self: NodeId
  readonly clock: Clock
  readonly heartbeatMs: number
  readonly counters: MutableCounters
  readonly log: ConsensusEvents['log']
  readonly opened: (peer: PeerHello, lane: string) => void
  readonly closed: (peer: NodeId, lane: string) => void
  readonly message: (message: Message) => void
  readonly bootstrapMessage: (from: NodeId, message: BootstrapMessage) => void
  readonly clockReading: (from: NodeId, systemNow: number) => void
  readonly watermarks: (from: NodeId, message: WatermarkMessage) => void
  /** A peer says that this is the latest start of this node. */
  readonly recordedStart: (start: Start) => void
  /** The peer has refused this node, because their histories differ. */
  readonly otherHistory: (peer: PeerHello) => void
  /** A chunk's bytes are a view of its frame, which nothing else references. */
  readonly snapshotMessage: (from: NodeId, message: SnapshotMessage) => void
  /** The peer's host reports that its process has exited. */
  readonly gone: (peer: NodeId) => void
  /** The peer refused this node, which was removed, replaced or not yet added. `clusterId` is the peer's cluster. */
  readonly denied: (peer: NodeId, clusterId: ClusterId | null, isReplaced: boolean) => void
  /** This node must stop. */
  readonly fatal: (error: OperatingError) => void
}

type AppendRequest = Extract<Message, { kind: 'append-request' }>
type HeartbeatResponse = Extract<Message, { kind: 'heartbeat-response' }>
type EncodedMessage = ReturnType<typeof encodeMessage>

/** The forwarded commands from this position on that can share a frame: they have one receiver and one term. */
function commandsFrom(messages: readonly Message[], from: number): Command[] {
  const first = messages[from]
  const commands: Command[] = []
  let bytes = 0
  for (let at = from; ; at += 1) {
    const message = messages[at]
    if (message?.kind !== 'propose' || message.content.kind !== 'command') return commands
    if (message.to !== first?.to || message.term !== first.term) return commands
    bytes += message.content.data.length
    if (bytes > proposalFrameBytesMax) return commands
    commands.push({ id: message.id, data: message.content.data })
  }
}

/** An acknowledgement is cumulative, so one fsync needs only its highest. */
function isSuperseded(message: Message, next: Message | undefined): boolean {
  if (message.kind !== 'append-accepted' || next?.kind !== 'append-accepted') return false
  return next.to === message.to && next.term === message.term && next.match >= message.match
}

function isSameResponse(a: HeartbeatResponse, b: HeartbeatResponse): boolean {
  return a.to === b.to && a.term === b.term && a.read === b.read && a.isDiskFull === b.isDiskFull
}

/** Entries are immutable and contiguous, so comparing the first and last is enough. */
function isSameAppend(a: AppendRequest, b: AppendRequest): boolean {
  return (
    a.term === b.term &&
    a.prevIndex === b.prevIndex &&
    a.prevTerm === b.prevTerm &&
    a.commit === b.commit &&
    a.terms === b.terms &&
    a.entries.length === b.entries.length &&
    a.entries[0] === b.entries[0] &&
    a.entries.at(-1) === b.entries.at(-1)
  )
}

/** Entries and proposals use their own lane, so that they cannot delay heartbeats. */
const laneOf: Record<MessageKind, keyof typeof raftLanes> = {
  'pre-vote-request': 'ctl',
  'pre-vote-response': 'ctl',
  'vote-request': 'ctl',
  'vote-response': 'ctl',
  'append-request': 'log',
  'append-accepted': 'ctl',
  'append-rejected': 'ctl',
  'heartbeat-request': 'ctl',
  'heartbeat-response': 'ctl',
  'history-request': 'ctl',
  propose: 'log',
  'propose-refused': 'ctl',
  'read-request': 'ctl',
  'read-response': 'ctl',
  'read-refused': 'ctl',
  'snapshot-installed': 'ctl',
  'timeout-now': 'ctl',
  'recovery-request': 'ctl',
  'recovery-response': 'ctl',
}
