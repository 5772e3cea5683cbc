/**
 * The links between nodes on the simulated network, with the real dialer and the real timeouts, but without sockets,
 * TLS or proofs. Each lane is a connection of its own. Its frames wait while the wire is cut, and are lost when an end
 * gives up.
 */
import { formatAddress } from '../../../src/model/addresses.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { Dialer } from '../../../src/net/transport/dialer.ts'
import { RefusalReports } from '../../../src/net/transport/refusal-reports.ts'
import type { Transport, TransportEvents } from '../../../src/net/transport/transport.ts'
import type { WebSocketTransportOptions } from '../../../src/net/transport/websocket-transport.ts'
import { wireVersions } from '../../../src/net/wire/handshake-codec.ts'
import { payloadBytesMax } from '../../../src/net/wire/limits.ts'
import type { Host, Network } from './network.ts'
import type { NodeProcess } from './node-process.ts'

/** One end of a connection. `unsent` is what waits for the wire, which is busy until `freeAt`. */
type End = { owner: SimulatedTransport; other: End; peer; lane; dialer; openedAt; isOpen; unsent; freeAt; watch }

export class SimulatedTransport implements Transport {
  readonly counters = { framesIn: 0, framesOut: 0, framesRejected: 0 }
  readonly options: WebSocketTransportOptions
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
  #events: TransportEvents
  #isClosed = false

  constructor(network: Network, host: Host, options: WebSocketTransportOptions) {
    this.#network = network
    this.#host = host
    this.#process = host.process
    this.options = options
  }

  get isDialing(): boolean {
    return [...this.#dialers.values()].some((dialer) => {
      const peer = this.#reached.get(dialer)
      return !dialer.isStopped && peer !== null && (peer === undefined || !this.isOpen(peer, dialer.lane))
    })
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
        other.owner.#events.frame(other.peer, lane, type, copy)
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
    const { owner: to } = end.other
    if (!this.#network.isWired(this.#host, to.#host)) return
    const { time, latencyMs, bytesPerMs } = this.#network
    for (const frame of end.unsent.splice(0)) {
      this.#network.bytesSent += frame.bytes
      end.freeAt = Math.max(end.freeAt, time.elapsed) + frame.bytes / bytesPerMs
      to.#process.later(Math.floor(end.freeAt - time.elapsed) + latencyMs, frame.arrive)
    }
  }

  readonly #onNetwork = (): void => {
    for (const end of this.#ends.values()) {
      this.#transmit(end)
      if (end.watch === null) this.#watch(end, 0)
    }
  }

  /** Stands for the heartbeats. It runs only while a peer is silent. */
  #watch(end: End, silentMs: number): void {
    const { heartbeatMs, livenessMs, livenessMsOf = () => livenessMs } = this.options
    const { owner: to, isOpen } = end.other
    end.watch = null
    const isHeard = this.#network.isWired(this.#host, to.#host) && to.#host.process?.state !== 'frozen'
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
    queueMicrotask(() => this.#process.deliver(() => this.#events.closed(peer, lane)))
    for (const each of this.#dialers.values()) if (each.lane === lane) each.wake(peer)
    dialer?.closed(peer, this.options.clock.monotonic() - end.openedAt)
  }

  #attempt(dialer: Dialer, waitedMs: number): void {
    this.#process.later(waitedMs === 0 ? 4 * this.#network.latencyMs : retransmitMs, () => {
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
    const [own, peer] = [this.options.hello(), target.options.hello()]
    if (own.boot === peer.boot) return dialer.stop()
    const byUs = clusterError(own, peer) ?? this.options.admit(peer)
    const error = byUs ?? target.options.admit(own)
    this.#reached.set(dialer, error === null ? peer.node : null)
    if (error !== null) {
      this.#refused({ address: dialer.address, role: 'dialer', error }, peer, byUs === null)
      target.#refused({ address: formatAddress(this.options.listen), role: 'acceptor', error }, own, byUs !== null)
      return dialer.ended({ why: 'refused', error } as never)
    }
    const { lane } = dialer
    if (this.#ends.get(`${peer.node} ${lane}`)?.other.isOpen) return dialer.park(peer.node)
    // A connection that one end has given up yields to the new one, which opens once both have said so.
    const stale = [this.#ends.get(`${peer.node} ${lane}`), target.#ends.get(`${own.node} ${lane}`)]
    if (stale.some(Boolean)) {
      for (const end of stale) end?.owner.#close(end)
      return this.#attempt(dialer, 0)
    }
    const [here, there] = [this.#newEnd(peer.node, lane, dialer), target.#newEnd(own.node, lane, null)]
    ;[here.other, there.other] = [there, here]
    target.#events.opened(own, lane, wireVersions.max)
    this.#events.opened(peer, lane, wireVersions.max)
  }

  #newEnd(peer: string, lane: string, dialer: Dialer | null): End {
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
    }
    this.#ends.set(`${peer} ${lane}`, end)
    this.#gone.delete(peer)
    return end
  }

  #refused({ address, role, error }, { node, clusterId }, isByPeer: boolean): void {
    if (isByPeer && error.code === 'denied') this.#events.denied?.(node, clusterId)
    const fatal = isByPeer && (error.code === 'wiped-node' || error.code === 'duplicate-node')
    const from = role === 'dialer' ? address : node
    const report = this.#refusals.report({ from, address, role, peer: node, error, fatal })
    if (report !== null) this.#events.refused(report)
  }
}

/** TCP repeats an unanswered connection attempt after this long. */
const retransmitMs = 1000

function clusterError(own, peer): OperatingError | null {
  if (own.clusterId === null || peer.clusterId === null || own.clusterId === peer.clusterId) return null
  return new OperatingError('wrong-cluster', `${own.node} is of cluster ${own.clusterId}, ${peer.node} of another`)
}
