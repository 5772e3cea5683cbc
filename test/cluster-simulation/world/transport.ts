/**
 * The links between nodes on the simulated network, with the real dialer and the real timeouts, but without sockets,
 * TLS or proofs. Each lane is a connection of its own. Its frames wait while the wire is cut, and are lost when an end
 * gives up. The real `Relays` chooses the paths. A relayed frame crosses two wires and the relay's process.
 */
import { formatAddress } from '../../../src/model/addresses.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { areNamesakes, displaces, isNamesakeOfLinked } from '../../../src/net/identity/namesakes.ts'
import { Dialer } from '../../../src/net/transport/dialer.ts'
import { duplicateError, DuplicateRefusals } from '../../../src/net/transport/duplicates.ts'
import { RefusalReports } from '../../../src/net/transport/refusal-reports.ts'
import type { Transport, TransportEvents } from '../../../src/net/transport/transport.ts'
import type { WebSocketTransportOptions } from '../../../src/net/transport/websocket-transport.ts'
import { fatalCodes, yieldsTo } from '../../../src/net/identity/handshake.ts'
import { wireVersions } from '../../../src/net/wire/handshake-codec.ts'
import { payloadBytesMax } from '../../../src/net/wire/limits.ts'
import { Relays } from '../../../src/net/transport/relay/relays.ts'
import { isRelayFrame } from '../../../src/net/wire/frame-types.ts'
import { decodeRelayMessage } from '../../../src/net/wire/relay-codec.ts'
import type { Host, Network } from './network.ts'
import type { NodeProcess } from './node-process.ts'

/** One end of a connection. `unsent` is what waits for the wire, which is busy until `freeAt`. */
type End = {
  owner: SimulatedTransport
  other: End
  peer
  /** What the other end said in the handshake. */
  hello?
  lane
  dialer
  openedAt
  isOpen
  unsent
  freeAt
  arrivesAt?: number
  isAccepted?: boolean
  watch
  tunnel: Tunnel | null
  relayed
}
/** Both ends of a relayed connection share it. Each end's `relayed` holds its frames that have not left the relay. */
type Tunnel = { relay: SimulatedTransport; ends: End[]; isOpen: boolean; release: () => void }

export class SimulatedTransport implements Transport {
  readonly counters = { framesIn: 0, framesOut: 0, framesRejected: 0 }
  readonly options: WebSocketTransportOptions
  readonly relays: Relays
  readonly #network: Network
  readonly #host: Host
  readonly #process: NodeProcess
  /** By peer and lane. */
  readonly #ends = new Map<string, End>()
  /** By address and lane. */
  readonly #dialers = new Map<string, Dialer>()
  /** The node that each dialer's last attempt reached, or null if it failed. */
  readonly #reached = new WeakMap<Dialer, string | null>()
  readonly #gone = new Set<string>()
  readonly #refusals = new RefusalReports()
  readonly #duplicateRefusals: DuplicateRefusals
  #events: TransportEvents
  #isClosed = false

  constructor(network: Network, host: Host, options: WebSocketTransportOptions) {
    this.#network = network
    this.#host = host
    this.#process = host.process
    this.options = options
    this.#duplicateRefusals = new DuplicateRefusals(options.clock, options.backoff.maxMs + options.handshakeTimeoutMs)
    let tickets = 0
    this.relays = new Relays({
      self: host.id as never,
      policy: options.relayPolicy,
      clock: options.clock,
      lanes: Object.keys(options.lanes),
      relayOf: (peer, lane) => {
        const end = this.#ends.get(`${peer} ${lane}`)
        return end && end.tunnel && (end.tunnel.relay.#host.id as never)
      },
      isAccepted: (peer, lane) => this.#ends.get(`${peer} ${lane}`)?.isAccepted === true,
      // The dialer's `#tunnel` makes this connection.
      callBack: () => undefined,
      isDialled: (address, lane) => this.#dialers.has(`${address} ${lane}`),
      send: (...frame) => void this.send(...frame),
      probe: async (address, timeoutMs) => (await this.#connect(host, address, timeoutMs)) !== null,
      tunnel: (offer, lane) => this.#tunnel(offer, lane),
      move: (peer, address, lane) => this.#move(this.#ends.get(`${peer} ${lane}`), address),
      newTicket: () => `${options.hello().generation}-${(tickets += 1)}`,
    })
  }

  get isDialing(): boolean {
    return [...this.#dialers.values()].some((dialer) => {
      const peer = this.#reached.get(dialer)
      return !dialer.isStopped && peer !== null && (peer === undefined || !this.isOpen(peer, dialer.lane))
    })
  }

  failingAddresses(): string[] {
    const dialers = [...this.#dialers.values()].filter(({ isStopped }) => !isStopped)
    const hasReached = (address: string) => dialers.some((each) => each.address === address && this.#reached.get(each))
    const failed = dialers.filter((each) => this.#reached.get(each) === null).map(({ address }) => address)
    return [...new Set(failed)].filter((address) => !hasReached(address))
  }

  async open(events: TransportEvents) {
    const address = formatAddress(this.options.listen)
    if (this.#network.listeners.has(address)) throw new OperatingError('listen-failed', `listen on ${address}: taken`)
    this.#events = events
    this.#network.listeners.set(address, this)
    this.#network.watchers.add(this.#onNetwork)
    this.#process.onEnd(() => void this.close())
    return this.options.listen
  }

  dial(address: string, only?: string): void {
    for (const lane of this.#lanesOr(only)) {
      if (this.#isClosed || this.#dialers.has(`${address} ${lane}`)) continue
      const dialer = new Dialer(address, lane, { ...this.options, attempt: () => this.#attempt(dialer, 0) })
      this.#dialers.set(`${address} ${lane}`, dialer)
      dialer.dialNow()
    }
    this.relays.review()
  }

  undial(address: string, only?: string): void {
    for (const lane of this.#lanesOr(only)) {
      this.#dialers.get(`${address} ${lane}`)?.stop()
      this.#dialers.delete(`${address} ${lane}`)
    }
  }

  send(peer, lane: string, type: number, payload: Uint8Array): boolean {
    const end = this.#ends.get(`${peer} ${lane}`)
    if (end === undefined || payload.length > payloadBytesMax(this.options.lanes[lane])) return false
    const [{ other }, copy] = [end, new Uint8Array(payload)]
    this.counters.framesOut += 1
    this.#transmit(
      end,
      () => {
        if (!other.isOpen) return
        other.owner.counters.framesIn += 1
        if (isRelayFrame(type)) other.owner.relays.receive(other.peer, decodeRelayMessage(type, copy) as never)
        else other.owner.#events.frame(other.peer, lane, type, copy)
      },
      payload.length,
    )
    return true
  }

  /** An unanswered ping never ends here, because its lane closes first. */
  probe(peer, lane: string, _timeoutMs: number, done: (isAnswered: boolean) => void): void {
    const end = this.#ends.get(`${peer} ${lane}`)
    if (end === undefined) return done(false)
    const { other } = end
    this.#transmit(end, () => other.isOpen && other.owner.#transmit(other, () => end.isOpen && done(true)))
  }

  disconnect(peer, only?: string): void {
    for (const lane of this.#lanesOr(only)) this.#close(this.#ends.get(`${peer} ${lane}`))
  }

  isOpen(peer, lane: string): boolean {
    return this.#ends.has(`${peer} ${lane}`)
  }

  /** Proofs of the secret are tested on real sockets. */
  setSecrets(): void {}

  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.relays.stop()
    this.#duplicateRefusals.stop()
    for (const dialer of this.#dialers.values()) dialer.stop()
    if (this.#events !== undefined) this.#network.listeners.delete(formatAddress(this.options.listen))
    this.#network.watchers.delete(this.#onNetwork)
    for (const end of this.#ends.values()) this.#close(end)
  }

  #lanesOr(lane: string | undefined): string[] {
    return lane === undefined ? Object.keys(this.options.lanes) : [lane]
  }

  #transmit(end: End, arrive?: () => void, bytes = 0): void {
    if (arrive !== undefined) end.unsent.push({ arrive, bytes })
    const { tunnel } = end
    const to = tunnel?.relay ?? end.other.owner
    if (!this.#network.isWired(this.#host, to.#host)) return
    const { time, bytesPerMs } = this.#network
    for (const frame of end.unsent.splice(0)) {
      this.#network.bytesSent += frame.bytes
      end.freeAt = Math.max(end.freeAt, time.elapsed) + frame.bytes / bytesPerMs
      const atRelay = (): void => {
        frame.isAtRelay = true
        this.#forward(end)
      }
      if (tunnel) end.relayed.push(frame)
      this.#cross(to, end, Math.floor(end.freeAt), tunnel ? atRelay : frame.arrive)
    }
  }

  /** Frames keep their order on a wire, also when it becomes shorter. A busy main thread reads them late. */
  #cross(to: SimulatedTransport, wire: { arrivesAt?: number }, leavesAt: number, arrive: () => void): void {
    const busyMs = to.options.kind === 'peer' ? (to.#host.loopDelayMs ?? 0) : 0
    const dueAt = leavesAt + this.#network.latencyBetween(this.#host, to.#host) + busyMs
    wire.arrivesAt = Math.max(wire.arrivesAt ?? 0, dueAt)
    to.#process.later(wire.arrivesAt - this.#network.time.elapsed, arrive)
  }

  /** The time of a handshake. */
  #connectMs(from: Host, address: string): number {
    return 4 * this.#network.latencyBetween(from, this.#network.hostAt(address))
  }

  /** The relay passes on what has reached it from this end. */
  #forward({ tunnel, relayed, other: { owner: to } }: End): void {
    if (!tunnel?.isOpen || !this.#network.isWired(tunnel.relay.#host, to.#host)) return
    while (relayed[0]?.isAtRelay) tunnel.relay.#cross(to, relayed, this.#network.time.elapsed, relayed.shift().arrive)
  }

  #hears(other: SimulatedTransport): boolean {
    return this.#network.isWired(this.#host, other.#host) && other.#host.process?.state !== 'frozen'
  }

  /** The listener that a new connection from this host reaches in time, or null. */
  async #connect(from: Host, address: string, timeoutMs: number): Promise<SimulatedTransport | null> {
    await this.#process.sleep(this.#connectMs(from, address))
    for (let leftMs = timeoutMs; leftMs > 0 && !this.#isClosed; leftMs -= retransmitMs) {
      const target = this.#network.reach(from, address)
      if (target !== 'silent') return target === 'refused' ? null : target
      await this.#process.sleep(Math.min(leftMs, retransmitMs))
    }
    return null
  }

  async #tunnel(offer, lane: string): Promise<void> {
    const { port } = this.options.listen
    const address = `${offer.target}:${port}`
    const relay = await this.#connect(this.#host, `${offer.relay}:${port}`, 2500)
    const target = relay && (await this.#onward(relay, offer.target))
    if (target === null || !this.#hears(relay)) return
    const tunnel: Tunnel = { relay, ends: [], isOpen: true, release: null }
    tunnel.release = relay.relays.grants.admit(offer.target, offer.ticket, { close: () => relay.#closeTunnel(tunnel) })
    if (tunnel.release === null) return
    this.#network.tunnelsOpened += 1
    if (this.#refusal(address, target) !== null || this.#open(target, lane, null, tunnel) !== 'opened') tunnel.release()
  }

  /** The transport of the target, if the relay gets a connection to it in time. */
  async #onward(relay: SimulatedTransport, node): Promise<SimulatedTransport | null> {
    const { port } = this.options.listen
    if (!relay.relays.requestCallback(node, 'ticket')) return this.#connect(relay.#host, `${node}:${port}`, 2500)
    const host = this.#network.hosts.get(node)
    const hasCalled = (await this.#connect(host, `${relay.#host.id}:${port}`, 4000)) === relay
    return (hasCalled && host.process?.state === 'running' && this.#network.listeners.get(`${node}:${port}`)) || null
  }

  /** An end that the reset does not reach finds the lane silent. */
  #closeTunnel(tunnel: Tunnel): void {
    tunnel.isOpen = false
    for (const end of tunnel.ends) {
      const { owner } = end
      if (this.#network.isWired(this.#host, owner.#host))
        owner.#process.later(this.#network.latencyBetween(this.#host, owner.#host), () => owner.#close(end))
      else if (end.watch === null) owner.#watch(end, 0)
    }
  }

  /** Both ends change paths at once, and keep the order of their frames. `LaneMove` is tested on real sockets. */
  async #move(end: End, address: string): Promise<void> {
    const target = await this.#connect(this.#host, address, this.options.handshakeTimeoutMs)
    const { tunnel, other } = end
    if (target !== other.owner || !tunnel?.isOpen || !end.isOpen || !other.isOpen) return
    tunnel.release()
    for (const each of tunnel.ends) {
      each.tunnel = null
      each.isAccepted = each !== end
      each.unsent.unshift(...each.relayed.splice(0))
      each.owner.#transmit(each)
    }
  }

  readonly #onNetwork = (): void => {
    for (const end of this.#ends.values()) {
      this.#transmit(end)
      this.#forward(end)
      if (end.watch === null) this.#watch(end, 0)
    }
  }

  /** Stands for the heartbeats. It runs only while a peer is silent. */
  #watch(end: End, silentMs: number): void {
    const { heartbeatMs, livenessMs, livenessMsOf = () => livenessMs } = this.options
    const { owner: to, isOpen } = end.other
    end.watch = null
    const { tunnel } = end
    const isHeard = tunnel ? tunnel.isOpen && this.#hears(tunnel.relay) && tunnel.relay.#hears(to) : this.#hears(to)
    if (!end.isOpen || (isHeard && isOpen)) return
    if (silentMs > (isHeard ? 0 : livenessMsOf(end.peer))) return this.#close(end)
    end.watch = this.#process.later(heartbeatMs, () => this.#watch(end, silentMs + heartbeatMs))
  }

  #close(end: End | undefined): void {
    if (end?.isOpen !== true) return
    const { peer, lane, other, dialer } = end
    end.isOpen = false
    end.watch?.cancel()
    this.#ends.delete(`${peer} ${lane}`)
    this.#transmit(end, () => other.owner.#close(other))
    end.unsent = []
    if (end.tunnel) this.#gone.add(peer)
    if (!other.isOpen) end.tunnel?.release()
    this.relays.review()
    queueMicrotask(() => this.#process.deliver(() => this.#events.closed(peer, lane)))
    for (const each of this.#dialers.values()) if (each.lane === lane) each.wake(peer)
    dialer?.closed(peer, this.options.clock.monotonic() - end.openedAt)
  }

  #attempt(dialer: Dialer, waitedMs: number): void {
    this.#process.later(waitedMs === 0 ? this.#connectMs(this.#host, dialer.address) : retransmitMs, () => {
      if (dialer.isStopped) return
      const target = this.#network.reach(this.#host, dialer.address)
      if (typeof target !== 'string') return this.#shakeHands(dialer, target)
      if (target === 'silent' && waitedMs < this.options.handshakeTimeoutMs)
        return this.#attempt(dialer, waitedMs + retransmitMs)
      const { lost } = dialer
      this.#reached.set(dialer, null)
      dialer.ended(null)
      if (target === 'silent' || lost === null || this.#gone.has(lost)) return
      if (this.#lanesOr(undefined).some((lane) => this.isOpen(lost, lane))) return
      this.#gone.add(lost)
      this.#events.gone?.(lost)
    })
  }

  #shakeHands(dialer: Dialer, target: SimulatedTransport): void {
    const peer = target.options.hello()
    if (this.options.hello().boot === peer.boot) return dialer.stop()
    const error = this.#refusal(dialer.address, target)
    this.#reached.set(dialer, error === null ? peer.node : null)
    if (error !== null) return dialer.ended({ why: 'refused', error } as never)
    const result = this.#open(target, dialer.lane, dialer, null)
    if (result === 'taken') dialer.park(peer.node)
    if (result === 'busy') dialer.ended(null)
    if (result === 'stale') this.#attempt(dialer, 0)
  }

  /** Runs the admission of both ends, and tells them of a refusal. */
  #refusal(address: string, target: SimulatedTransport): OperatingError | null {
    const [own, peer] = [this.options.hello(), target.options.hello()]
    const byUs = clusterError(own, peer) ?? this.#check(peer)
    const error = byUs ?? target.#check(own)
    if (error === null) return null
    this.#refused({ address, role: 'dialer', error }, peer, byUs === null)
    target.#refused({ address: formatAddress(this.options.listen), role: 'acceptor', error }, own, byUs !== null)
    return error
  }

  #check(peer): OperatingError | null {
    return this.options.checkHistory?.(peer) ?? this.#refuseDuplicate(peer) ?? this.options.admit(peer)
  }

  /** As in `Handshake` for a peer with this node's id, and as in `OpenLanes` for one with the id of a connected process. */
  #refuseDuplicate(peer): OperatingError | null {
    const own = this.options.hello()
    if (own.node === peer.node) return !areNamesakes(own, peer) && yieldsTo(peer, own) ? duplicateError(own.node) : null
    const answering = [...this.#ends.values()].find(
      ({ hello, other }) =>
        hello.node === peer.node && hello.boot !== peer.boot && other.isOpen && this.#hears(other.owner),
    )
    if (answering === undefined) return null
    const refusal = this.options.refuseBeside?.(peer)
    return refusal ?? (isNamesakeOfLinked(peer, answering.hello) ? null : duplicateError(peer.node))
  }

  #open(target: SimulatedTransport, lane: string, dialer: Dialer | null, tunnel: Tunnel | null) {
    const [own, peer] = [this.options.hello(), target.options.hello()]
    if (own.node === peer.node || this.#givesWayToNamesake(peer) || target.#givesWayToNamesake(own)) return 'busy'
    if (this.#ends.get(`${peer.node} ${lane}`)?.other.isOpen) return 'taken'
    // A connection that one end has given up yields to the new one, which opens once both have said so.
    const stale = [this.#ends.get(`${peer.node} ${lane}`), target.#ends.get(`${own.node} ${lane}`)]
    for (const end of stale) end?.owner.#close(end)
    if (stale.some(Boolean)) return 'stale'
    const [here, there] = [this.#newEnd(peer.node, lane, dialer, tunnel), target.#newEnd(own.node, lane, null, tunnel)]
    ;[here.other, there.other] = [there, here]
    ;[here.hello, there.hello] = [peer, own]
    there.isAccepted = true
    tunnel?.ends.push(here, there)
    target.#events.opened(own, lane, wireVersions.max)
    this.#events.opened(peer, lane, wireVersions.max)
    return 'opened'
  }

  /** Whether another machine with the peer's node id has the lanes. As in `OpenLanes`, it may lose them now. */
  #givesWayToNamesake(peer): boolean {
    const others = [...this.#ends.values()].filter(
      ({ hello }) => hello.node === peer.node && hello.directory !== peer.directory,
    )
    for (const end of others) if (isNamesakeOfLinked(peer, end.hello) && displaces(peer, end.hello)) this.#close(end)
    return others.some((end) => isNamesakeOfLinked(peer, end.hello) || end.other.isOpen)
  }

  #newEnd(peer: string, lane: string, dialer: Dialer | null, tunnel: Tunnel | null): End {
    const openedAt = this.options.clock.monotonic()
    const end = {
      owner: this,
      other: null,
      peer,
      lane,
      dialer,
      openedAt,
      isOpen: true,
      unsent: [],
      freeAt: 0,
      watch: null,
      tunnel,
      relayed: [],
    }
    this.#ends.set(`${peer} ${lane}`, end)
    this.#gone.delete(peer)
    this.#duplicateRefusals.admitted(peer as never)
    this.relays.review()
    return end
  }

  #refused({ address, role, error }, hello, isByPeer: boolean): void {
    const { node, clusterId } = hello
    if (isByPeer && error.code === 'history-diverged') this.#events.otherHistory?.(hello)
    if (isByPeer && ['denied', 'removed'].includes(error.code))
      this.#events.denied?.(node, clusterId, error.code === 'removed')
    const from = role === 'dialer' ? address : node
    const emit = (fatal: boolean): void => {
      const report = this.#refusals.report({ from, address, role, peer: node, error, fatal })
      if (report !== null) this.#events.refused(report)
    }
    const isCalledDuplicate = isByPeer && error.code === 'duplicate-node' && node !== this.options.hello().node
    if (isCalledDuplicate) emit(!this.#duplicateRefusals.tolerates(node, () => emit(true)))
    else emit(isByPeer && fatalCodes.has(error.code))
  }
}

/** TCP repeats an unanswered connection attempt after this long. */
const retransmitMs = 1000

function clusterError(own, peer): OperatingError | null {
  if (own.clusterId === null || peer.clusterId === null || own.clusterId === peer.clusterId) return null
  return new OperatingError('wrong-cluster', `${own.node} is of cluster ${own.clusterId}, ${peer.node} of another`)
}
