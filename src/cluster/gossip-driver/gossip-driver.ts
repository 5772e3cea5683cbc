import { gossipTiming } from '../gossip/effects.ts'
import type {
  Contact,
  GossipCounters,
  GossipEvent,
  GossipStatus,
  KeyChange,
  MemberEvent,
  MemberView,
} from '../gossip/effects.ts'
import { Gossip } from '../gossip/gossip.ts'
import type { GossipMessage } from '../gossip/messages.ts'
import type { Log } from '../../std/log/log.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import { decodeGossipMessage } from './gossip-codec.ts'
import { GossipLinks } from './gossip-links.ts'
import type { GossipLinksOptions } from './gossip-links.ts'

/**
 * Drives the gossip core: feeds it ticks and frames from the `gossip` lane, and performs its effects immediately and in
 * order. A message is accepted only if its sender is the process that authenticated the connection. A late tick means
 * that this node was paused, so pending input is read first and the core is told of the missed ticks.
 */
export class GossipDriver {
  readonly #options: GossipDriverOptions
  readonly #core: Gossip
  readonly #links: GossipLinks
  readonly #listeners: ((event: MemberEvent) => void)[] = []
  readonly #changeListeners: ((change: KeyChange) => void)[] = []
  readonly #roundTripListeners: ((peer: NodeId, ms: number) => void)[] = []
  readonly #endListeners: ((phase: 'removed' | 'superseded') => void)[] = []
  readonly #refusals: LogThrottle
  readonly #counters = { messagesIn: 0, bytesIn: 0, messagesRefused: 0 }
  #timer: Timer | null = null
  #dueMs = 0
  #isRunning = false
  #left: PromiseWithResolvers<void> | null = null

  constructor(options: GossipDriverOptions) {
    const { node, generation, address, seed, probeIntervalMs, probeTimeoutMs, transport, clock } = options
    this.#options = options
    this.#refusals = new LogThrottle(clock)
    const timing = gossipTiming({ tickMs, probeIntervalMs, probeTimeoutMs })
    this.#core = new Gossip({ ...timing, id: node, generation, address, seed, firstVersion: seed % 2 ** 24 })
    const addressOf = (peer: NodeId): string | undefined => this.#core.addressOf(peer)
    this.#links = new GossipLinks({ transport, clock, addressOf, waitMs: probeTimeoutMs })
  }

  start(): void {
    this.#isRunning = true
    // Ticks on multiples of the interval share their wake-ups with the event loop delay samplers.
    this.#dueMs = Math.floor(this.#options.clock.monotonic() / tickMs) * tickMs
    this.#arm()
  }

  /** Called when the lane to the peer opens. */
  opened(hello: PeerHello): void {
    this.#links.opened(hello)
  }

  closed(peer: NodeId): void {
    if (this.#links.closed(peer)) this.#step({ kind: 'link-down', peer })
  }

  /** Called when the peer's host refuses connections to its address. */
  gone(peer: NodeId): void {
    this.#step({ kind: 'link-down', peer })
  }

  frame(peer: NodeId, type: number, payload: Uint8Array): void {
    const generation = this.#links.heard(peer)
    this.#counters.messagesIn += 1
    this.#counters.bytesIn += payload.length
    const message = decodeGossipMessage(type, payload)
    if ('malformed' in message) return this.#refuse(peer, message.malformed)
    const { from } = message
    if (from.node !== peer || from.generation !== generation) {
      return this.#refuse(peer, `the sender claims to be ${from.node} in generation ${from.generation}`)
    }
    const roundTripMs = message.kind === 'ack' ? this.#links.roundTripMs(peer, message.seq) : undefined
    this.#step({ kind: 'message', message })
    if (roundTripMs !== undefined) for (const listener of this.#roundTripListeners) listener(peer, roundTripMs)
  }

  /** Replaces the list of initial contacts. */
  setContacts(contacts: readonly Contact[]): void {
    this.#step({ kind: 'contacts', contacts })
  }

  /** Replaces the set of nodes whose lanes stay open while idle. */
  keepOpen(nodes: ReadonlySet<NodeId>): void {
    this.#links.keep(nodes)
  }

  setState(key: string, value: string): void {
    this.#step({ kind: 'set-state', key, value })
  }

  setGauges(gauges: ReadonlyMap<string, number>): void {
    this.#step({ kind: 'set-gauges', gauges })
  }

  /** Subscribes to membership events. */
  onMember(listener: (event: MemberEvent) => void): void {
    this.#listeners.push(listener)
  }

  /** Subscribes to future changes and deletions of other nodes' values. */
  onChange(listener: (change: KeyChange) => void): void {
    this.#changeListeners.push(listener)
  }

  /** Subscribes to the round trips of this node's pings. */
  onRoundTrip(listener: (peer: NodeId, ms: number) => void): void {
    this.#roundTripListeners.push(listener)
  }

  /**
   * Calls the listener when gossip ends because this process was removed or superseded, or at once if it already has.
   */
  onEnded(listener: (phase: 'removed' | 'superseded') => void): void {
    this.#endListeners.push(listener)
    const { phase } = this.#core.status()
    if (phase === 'removed' || phase === 'superseded') listener(phase)
  }

  /** Marks the node's known process as left, after an operator removed the node. */
  remove(node: NodeId): void {
    this.#step({ kind: 'remove', node })
  }

  members(): readonly MemberView[] {
    return this.#core.members()
  }

  /** See `Gossip.departedGeneration`. */
  departedGeneration(node: NodeId): number {
    return this.#core.departedGeneration(node)
  }

  /** How long the member has had its status. */
  statusAgeMs({ sinceTick }: MemberView): number {
    return (this.#core.tick - sinceTick) * tickMs
  }

  /** The values that a node publishes. It may be this node. */
  published(node: NodeId): {
    readonly state: ReadonlyMap<string, string>
    readonly gauges: ReadonlyMap<string, number>
  } {
    return { state: this.#core.state(node), gauges: this.#core.gauges(node) }
  }

  /** One of those values, without the cost of copying them all. */
  stateValue(node: NodeId, key: string): string | undefined {
    return this.#core.stateValue(node, key)
  }

  status(): GossipStatus {
    return this.#core.status()
  }

  get counters(): Readonly<GossipCounters & GossipTraffic> {
    const core = this.#core.counters()
    const messagesRefused = core.messagesRefused + this.#counters.messagesRefused
    return { ...core, ...this.#links.counters, ...this.#counters, messagesRefused, openNow: this.#links.openCount }
  }

  /** Announces that this node is leaving. Resolves when enough members have been told, or on timeout. */
  async leave(timeoutMs: number): Promise<void> {
    if (!this.#isRunning) return
    this.#left ??= Promise.withResolvers()
    const timer = this.#options.clock.after(timeoutMs, () => this.#left?.resolve())
    this.#step({ kind: 'leave' })
    this.#onStatus(this.#core.status())
    await this.#left.promise
    timer.cancel()
  }

  stop(): void {
    this.#isRunning = false
    this.#timer?.cancel()
    this.#timer = null
    this.#left?.resolve()
  }

  #arm(): void {
    const { clock, afterIo } = this.#options
    this.#dueMs += tickMs
    this.#timer = clock.after(Math.max(0, this.#dueMs - clock.monotonic()), () => {
      if (this.#ticksMissed() === 0) this.#tick()
      else afterIo(() => afterIo(() => this.#tick()))
    })
  }

  #ticksMissed(): number {
    return Math.max(0, Math.floor((this.#options.clock.monotonic() - this.#dueMs) / tickMs))
  }

  #tick(): void {
    if (!this.#isRunning) return
    const ticks = this.#ticksMissed()
    if (ticks > 0) {
      this.#dueMs += ticks * tickMs
      this.#step({ kind: 'ticks-missed', ticks })
    }
    for (const message of this.#links.tick()) this.#step({ kind: 'unsent', message })
    this.#step({ kind: 'tick' })
    this.#arm()
  }

  #step(event: GossipEvent): void {
    if (!this.#isRunning) return
    this.#core.step(event)
    for (let unsent = this.#perform(); unsent.length > 0; unsent = this.#perform()) {
      for (const message of unsent) this.#core.step({ kind: 'unsent', message })
    }
  }

  /** Returns the messages that were certainly not sent. */
  #perform(): GossipMessage[] {
    const { send, members, changed, refused, status } = this.#core.take()
    const unsent = send.filter((message) => !this.#links.send(message))
    const { log } = this.#options
    for (const event of members) {
      const { kind, node, generation, incarnation, address, by } = event
      log.info(`member-${kind}`, { member: node, generation, incarnation, address, by })
      for (const listener of this.#listeners) listener(event)
    }
    for (const change of changed) for (const listener of this.#changeListeners) listener(change)
    for (const { class: of, key, why } of refused) log.warn('gossip-value-refused', { class: of, key, why })
    if (status !== null) this.#onStatus(status)
    return unsent
  }

  #onStatus({ phase }: GossipStatus): void {
    if (phase === 'running' || phase === 'leaving') return
    this.#left?.resolve()
    if (this.#left !== null || phase === 'left') return
    this.#options.log.warn('gossip-ended', { phase })
    for (const listener of this.#endListeners) listener(phase)
  }

  #refuse(peer: NodeId, why: string): void {
    this.#counters.messagesRefused += 1
    const count = this.#refusals.count()
    if (count !== null) this.#options.log.warn('gossip-message-refused', { peer, why, count })
  }
}

export type GossipDriverOptions = Pick<GossipLinksOptions, 'transport'> & {
  readonly node: NodeId
  /** This process's boot generation. */
  readonly generation: number
  /** The advertised `HOST:PORT` of this node's peer listener. */
  readonly address: string
  readonly seed: number
  readonly probeIntervalMs: number
  readonly probeTimeoutMs: number
  readonly clock: Clock
  /** Runs the callback after pending I/O has been read. */
  readonly afterIo: (run: () => void) => void
  readonly log: Log
}

/** Counters since startup, except for the gauge `openNow`. */
export type GossipTraffic = {
  messagesIn: number
  bytesIn: number
  messagesOut: number
  bytesOut: number
  /** The number of open lanes. */
  openNow: number
}

/** The core's unit of time. */
const tickMs = 100
