import type { Socket } from 'node:net'
import { WebSocket } from 'ws'
import type { Clock, Timer } from '../../std/clock.ts'
import type { Handshake, HandshakeEnd, HandshakeRole, HandshakeStep } from '../identity/handshake.ts'
import type { HandshakeMessage, PeerHello } from '../../model/cluster/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import { decodeFrame, encodeFrame, nextSeq, type Frame } from '../wire/frame.ts'
import { decodeHandshakeMessage, encodeHandshakeMessage } from '../wire/handshake-codec.ts'
import type { LaneLimits } from '../wire/limits.ts'
import type { LanePath } from './lane-path.ts'

/**
 * The WebSocket of one lane. It runs the handshake, carries frames, checks their sequence and detects a silent peer. It
 * emits `closed` exactly once, and `gone` when the socket is fully released. The transport decides between competing
 * connections.
 */
export class LaneConnection {
  readonly lane: string
  readonly role: HandshakeRole
  readonly address: string
  readonly path: LanePath
  readonly #options: LaneConnectionOptions
  readonly #socket: WebSocket
  readonly #raw: Socket
  #state: 'handshake' | 'open' | 'closed' = 'handshake'
  #peer: PeerHello | null = null
  #end: HandshakeEnd | null = null
  #failure: Error | null = null
  #wasSilent = false
  #seqIn = 0
  #seqOut = 0
  #timer: Timer | null
  #bytesRead = 0
  /** Time since the last traffic on this lane or its liveness lane. */
  #silentMs = 0
  #sinceReadMs = 0
  /** No frame or pong has arrived since the last frame was sent. */
  #isUnanswered = false
  /** The frames that were read before `hold` took effect. Null unless the connection is held. */
  #held: Frame[] | null = null
  #probes = 0
  readonly #probing = new Map<string, { timer: Timer; done: (alive: boolean) => void }>()

  constructor(options: LaneConnectionOptions) {
    this.lane = options.lane
    this.role = options.role
    this.address = options.address
    this.path = options.path
    this.#options = options
    this.#socket = options.socket
    this.#raw = options.raw
    this.#timer = options.clock.after(options.handshakeTimeoutMs, () => this.giveUp('handshake timed out'))
    if (options.role === 'dialer') this.#socket.on('open', () => this.#applyStep(options.handshake.start()))
    this.#socket.on('message', (data, isBinary) => this.#receive(data as Buffer, isBinary))
    this.#socket.on('pong', (data) => {
      this.#isUnanswered = false
      this.#settleProbe(data.toString('latin1'), true)
    })
    this.#socket.on('error', (error) => this.#socketFailed(error))
    this.#socket.on('close', () => {
      this.#markClosed()
      this.#timer?.cancel()
      options.events.gone(this)
    })
  }

  /** False as soon as the socket starts closing, which is before `closed` is emitted. */
  get isOpen(): boolean {
    return this.#state === 'open' && this.#socket.readyState === WebSocket.OPEN
  }

  get isClosed(): boolean {
    return this.#state === 'closed'
  }

  /** The peer, once it has proven the secret. */
  get peer(): PeerHello | null {
    return this.#peer
  }

  /** Why the handshake ended, if it did not open. */
  get end(): HandshakeEnd | null {
    return this.#end
  }

  /** Why the socket failed, if it did. */
  get failure(): Error | null {
    return this.#failure
  }

  /** Whether it was closed because the peer did not answer. */
  get wasSilent(): boolean {
    return this.#wasSilent
  }

  admit(): void {
    this.#applyStep(this.#options.handshake.admit())
  }

  refuse(error: OperatingError): void {
    this.#applyStep(this.#options.handshake.refuse(error))
  }

  giveWay(): void {
    this.#applyStep(this.#options.handshake.giveWay())
  }

  /** Returns false if the frame was not sent. */
  send(type: number, payload: Uint8Array): boolean {
    if (this.#state !== 'open' || this.#socket.bufferedAmount > this.#options.limits.sendBufferBytesMax) return false
    this.#isUnanswered = true
    return this.#write(type, payload)
  }

  /** Sends an empty frame, however full the send buffer is. */
  sendMark(type: number): void {
    this.#isUnanswered = true
    this.#write(type, new Uint8Array(0))
  }

  /**
   * Stops reading, and delivers no frame until `release`. A lane does this while it changes connections
   * (relay/lane-move.ts).
   */
  hold(): void {
    this.#held = []
    this.#socket.pause()
  }

  release(): void {
    const held = this.#held ?? []
    this.#held = null
    for (const { type, payload } of held) if (this.#state === 'open') this.#options.events.frame(this, type, payload)
    this.#socket.resume()
  }

  /** Checks liveness with a ping. `done` is called exactly once. */
  probe(timeoutMs: number, done: (alive: boolean) => void): void {
    if (this.#state === 'closed') return done(false)
    const token = `probe ${(this.#probes += 1)}`
    const timer = this.#options.clock.after(timeoutMs, () => this.#settleProbe(token, false))
    this.#probing.set(token, { timer, done })
    this.#socket.ping(Buffer.from(token, 'latin1'))
  }

  /**
   * Runs every `heartbeatMs`. Pings after a fifth of the liveness timeout in silence, or on every beat if the timeout
   * is only a few beats long. It counts beats instead of wall time, so a paused process reads its sockets before it
   * gives up on a peer. A lane with no unanswered frame relies on `sibling`, its `livenessLane`, because pings are most
   * of an idle node's traffic.
   */
  beat(sibling?: LaneConnection): void {
    const peer = this.#peer
    if (this.#state !== 'open' || peer === null) return
    // A held connection hears nothing and answers no ping, so it only shows the peer that this node is alive.
    if (this.#held !== null) return this.#socket.ping()
    const { heartbeatMs } = this.#options
    const bytesRead = this.#raw.bytesRead
    this.#silentMs += heartbeatMs
    this.#sinceReadMs += heartbeatMs
    const newBytes = bytesRead - this.#bytesRead
    this.#bytesRead = bytesRead
    if (newBytes > 0) this.#silentMs = this.#sinceReadMs = 0
    // An uploading peer's pings queue behind its data, so send it traffic unprompted.
    if (newBytes >= uploadBytesMin) return this.#socket.ping()
    const livenessMs = this.#options.livenessMs(peer.node)
    const hasFewBeats = livenessMs < manyBeats * heartbeatMs
    const needsOwnCheck = this.#isUnanswered || this.#sinceReadMs >= 5 * livenessMs
    if (sibling !== undefined && !needsOwnCheck) {
      this.#silentMs = Math.min(this.#silentMs, sibling.#silentMs)
      if (2 * this.#silentMs < livenessMs) return
    }
    if (this.#silentMs > livenessMs) this.giveUp(`no data received for ${livenessMs} ms`)
    else if (5 * this.#silentMs >= livenessMs || hasFewBeats) this.#socket.ping()
  }

  /** Closes the connection to a silent peer. */
  giveUp(why: string): void {
    if (this.#state === 'closed') return
    this.#wasSilent = true
    this.#failure ??= new Error(why)
    this.terminate()
  }

  /** Closes immediately, without a closing handshake. */
  terminate(): void {
    this.#markClosed()
    this.#socket.terminate()
  }

  /** Sends a close frame, and terminates after a grace period. */
  #close(code: number, reason: string): void {
    this.#markClosed()
    this.#socket.close(code, reason)
    this.#timer = this.#options.clock.after(closeGraceMs, () => this.#socket.terminate())
  }

  #markClosed(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#timer?.cancel()
    this.#timer = null
    // Emit first, so that probe callbacks find the lane free.
    this.#options.events.closed(this)
    for (const token of this.#probing.keys()) this.#settleProbe(token, false)
  }

  /** `ws` closes the socket itself after an error. `WS_ERR_` codes are protocol violations by the peer. */
  #socketFailed(error: Error): void {
    this.#failure ??= error
    if ('code' in error && String(error.code).startsWith('WS_ERR_')) this.#options.events.rejected(this, error.message)
  }

  #receive(data: Buffer, isBinary: boolean): void {
    if (this.#state === 'closed') return
    if (!isBinary) return this.#reject(1003, 'text frame')
    const frame = decodeFrame(data)
    if ('malformed' in frame) return this.#reject(1002, frame.malformed)
    if (frame.seq !== this.#seqIn) return this.#reject(1002, `frame ${frame.seq} instead of ${this.#seqIn}`)
    this.#seqIn = nextSeq(this.#seqIn)
    this.#isUnanswered = false
    this.#options.counters.framesIn += 1
    if (this.#held !== null) return void this.#held.push(frame)
    if (this.#state === 'open') return this.#options.events.frame(this, frame.type, frame.payload)
    const message = decodeHandshakeMessage(frame.type, frame.payload)
    if ('malformed' in message) return this.#reject(1002, message.malformed)
    this.#applyStep(this.#options.handshake.receive(message))
  }

  #reject(code: number, why: string): void {
    this.#failure ??= new Error(why)
    this.#options.events.rejected(this, why)
    this.#close(code, why)
  }

  #applyStep(step: HandshakeStep): void {
    if (this.#state !== 'handshake') return
    if (step.kind === 'proven') {
      this.#peer = step.peer
      return this.#options.events.proven(this, step.peer)
    }
    for (const message of step.send) this.#sendHandshake(message)
    if (step.kind === 'open') return this.#opened(step.peer, step.version)
    if (step.kind === 'ended') {
      this.#end = step.end
      if (step.end.why === 'malformed') return this.#reject(1002, step.end.detail)
      this.#close(1000, '')
    }
  }

  #opened(peer: PeerHello, version: number): void {
    this.#state = 'open'
    this.#timer?.cancel()
    this.#timer = null
    this.#options.events.opened(this, peer, version)
  }

  #settleProbe(token: string, alive: boolean): void {
    const probe = this.#probing.get(token)
    if (probe === undefined) return
    this.#probing.delete(token)
    probe.timer.cancel()
    probe.done(alive)
  }

  #sendHandshake(message: HandshakeMessage): void {
    const { type, payload } = encodeHandshakeMessage(message)
    this.#write(type, payload)
  }

  #write(type: number, payload: Uint8Array): boolean {
    if (this.#socket.readyState !== WebSocket.OPEN) return false
    this.#socket.send(encodeFrame({ type, seq: this.#seqOut, payload }), { binary: true, compress: false })
    this.#seqOut = nextSeq(this.#seqOut)
    this.#options.counters.framesOut += 1
    return true
  }
}

export type LaneConnectionOptions = {
  readonly socket: WebSocket
  /** The TLS or TCP socket. */
  readonly raw: Socket
  readonly role: HandshakeRole
  /** The `HOST:PORT` that was dialed, or the remote address of an accepted connection. */
  readonly address: string
  readonly lane: string
  readonly path: LanePath
  readonly limits: LaneLimits
  readonly handshake: Handshake
  readonly clock: Clock
  readonly handshakeTimeoutMs: number
  /** The interval at which `beat` is called. */
  readonly heartbeatMs: number
  /** The silence after which the connection is closed. Evaluated on every beat. */
  readonly livenessMs: (peer: NodeId) => number
  readonly counters: FrameCounters
  readonly events: LaneConnectionEvents
}

export type LaneConnectionEvents = {
  /** Respond with `admit`, `refuse` or `giveWay`, now or later. */
  proven(connection: LaneConnection, peer: PeerHello): void
  opened(connection: LaneConnection, peer: PeerHello, version: number): void
  frame(connection: LaneConnection, type: number, payload: Uint8Array): void
  /** The peer sent an invalid frame, and the connection is closing. */
  rejected(connection: LaneConnection, why: string): void
  closed(connection: LaneConnection): void
  gone(connection: LaneConnection): void
}

/** Counters since the transport was created. */
export type FrameCounters = { framesIn: number; framesOut: number; framesRejected: number }

const closeGraceMs = 1000
const manyBeats = 10
/** Per beat; more than the heartbeats and probes of an idle lane. */
const uploadBytesMin = 4096
