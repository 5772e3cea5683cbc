import { randomBytes } from 'node:crypto'
import { TLSSocket } from 'node:tls'
import { WebSocket } from 'ws'
import { assert } from '../../std/assert.ts'
import type { BackoffLimits } from '../../std/backoff.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import type { Random } from '../../std/random.ts'
import { Handshake, nonceBytes, refusePlaintext } from '../identity/handshake.ts'
import { secretList, type ClusterSecret } from '../identity/secret.ts'
import type { Log } from '../../std/log/log.ts'
import { parseAddress } from '../../model/addresses.ts'
import type { Address } from '../../model/addresses.ts'
import type { AdmitPeer, ListenerKind, PeerHello, Secrets } from '../../model/cluster/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import { encodeHello, wireVersions } from '../wire/handshake-codec.ts'
import { payloadBytesMax } from '../wire/limits.ts'
import type { LaneLimits } from '../wire/limits.ts'
import type { Dialer } from './dialer.ts'
import { IdReservations } from './duplicates.ts'
import { LaneConnection } from './lane-connection.ts'
import type { FrameCounters, LaneConnectionEvents } from './lane-connection.ts'
import { OpenLanes } from './open-lanes.ts'
import type { Transport, TransportEvents } from './transport.ts'
import { lanePath, WebSocketListener } from './websocket-listener.ts'
import type { WebSocketListenerOptions } from './websocket-listener.ts'
import { findKey, memberKey } from '../identity/link-keys.ts'
import { connectLink, tlsFailureOf } from './link-tls.ts'
import { LinkAuthentication, type Link } from './link-authentication.ts'
import { frameTypes, isRelayFrame } from '../wire/frame-types.ts'
import { decodeRelayMessage } from '../wire/relay-codec.ts'
import { directPath, headersOfPath, type LanePath } from './lane-path.ts'
import type { RelayPolicy } from './relay/ports.ts'
import { RelayDriver } from './relay/relay-driver.ts'
import type { Relays } from './relay/relays.ts'
import { ConnectionFailures, keyRefusal } from './connection-failures.ts'
import { Dialers } from './dialers.ts'

/**
 * A Transport over WebSockets, with one accepted or dialed connection per lane and peer. OpenLanes chooses between
 * competing connections before the second one opens, so the two ends never close different ones.
 */
export class WebSocketTransport implements Transport {
  readonly #options: WebSocketTransportOptions
  readonly #listener: WebSocketListener
  readonly #lanes: OpenLanes
  readonly #relayDriver: RelayDriver | undefined
  readonly #failures: ConnectionFailures
  readonly #dialers: Dialers
  readonly #connections = new Map<LaneConnection, ConnectionContext>()
  /**
   * Peers for which `gone` is not emitted until a lane opens. Either it was emitted already, or their lane was relayed.
   */
  readonly #gone = new Set<NodeId>()
  readonly #counters: FrameCounters = { framesIn: 0, framesOut: 0, framesRejected: 0 }
  #events: TransportEvents | null = null
  #opening: Promise<Address> | null = null
  readonly #allGone = Promise.withResolvers<void>()
  #beat: Timer | null = null
  #secrets: readonly [ClusterSecret, ...ClusterSecret[]]
  #retirement: Timer | null = null
  #closed = false

  constructor(options: WebSocketTransportOptions) {
    this.#options = options
    const { clock, random, backoff, refusedRetryMs } = options
    this.#dialers = new Dialers({ clock, random, backoff, refusedRetryMs, attempt: (dialer) => this.#attempt(dialer) })
    this.#failures = new ConnectionFailures(options, () => this.#events)
    this.#secrets = secretList(options)
    const keyOf: WebSocketListenerOptions['keyOf'] = (identity, address) => {
      const key = findKey(identity, this.#secrets)
      if (key === null) this.#failures.refused({ address, role: 'acceptor' }, keyRefusal('us'))
      return key
    }
    this.#listener = new WebSocketListener({
      ...options,
      keyOf,
      unprovenMax,
      unprovenBytesMax,
      onEvicted: (limit) => this.#failures.evicted(limit),
      serveTunnel: (request) => this.#relayDriver?.serve(request) === true,
    })
    const reservations = new IdReservations(options.clock, Math.min(2 * options.livenessMs, probeTimeoutMsMax))
    this.#lanes = new OpenLanes({
      reservations,
      admit: options.admit,
      refuseBeside: options.refuseBeside,
      node: options.hello().node,
      probeTimeoutMs: Math.min(options.livenessMs, probeTimeoutMsMax),
      closed: (peer, lane) => this.#events?.closed(peer, lane),
    })
    this.#relayDriver = options.relayPolicy && this.#driveRelays(options.relayPolicy)
  }

  get relays(): Relays | undefined {
    return this.#relayDriver?.relays
  }

  get counters(): Readonly<FrameCounters> {
    return this.#counters
  }

  /** Whether some address has neither an open lane nor a failed attempt yet. */
  get isDialing(): boolean {
    return this.#dialers.isDialing((peer, lane) => this.isOpen(peer, lane))
  }

  failingAddresses(): string[] {
    return this.#dialers.failing()
  }

  sourceOf(peer: NodeId): string | undefined {
    for (const { peer: hello, role, isOpen, path, address } of this.#connections.keys())
      if (hello?.node === peer && role === 'acceptor' && isOpen && path.relay === null) return address
    return undefined
  }

  open(events: TransportEvents): Promise<Address> {
    assert(this.#events === null, 'a transport opens once')
    this.#events = events
    this.#opening = this.#listen()
    return this.#opening
  }

  dial(address: string, lane?: string): void {
    if (this.#closed) return
    const parsed = parseAddress(address)
    if (parsed === undefined || parsed.port === 0) {
      this.#options.log.warn('dial-address-invalid', { address })
      return
    }
    this.#dialers.add(address, this.#lanesOr(lane))
    this.relays?.review()
  }

  undial(address: string, lane?: string): void {
    const lanes = this.#lanesOr(lane)
    const wasLast = this.#dialers.remove(address, lanes)
    for (const connection of this.#connections.keys()) {
      if (connection.role !== 'dialer' || connection.address !== address || connection.isOpen) continue
      if (lanes.includes(connection.lane)) connection.terminate()
    }
    if (wasLast) this.#failures.forget(address)
  }

  send(peer: NodeId, lane: string, type: number, payload: Uint8Array): boolean {
    const limits = this.#options.lanes[lane]
    const connection = this.#lanes.find(peer, lane)
    if (connection === undefined || limits === undefined) return false
    if (payload.length > payloadBytesMax(limits)) {
      this.#options.log.error('frame-too-large', { peer, lane, type, bytes: payload.length })
      return false
    }
    return connection.send(type, payload)
  }

  probe(peer: NodeId, lane: string, timeoutMs: number, done: (isAnswered: boolean) => void): void {
    const connection = this.#lanes.find(peer, lane)
    if (connection === undefined) done(false)
    else connection.probe(timeoutMs, done)
  }

  disconnect(peer: NodeId, lane?: string): void {
    for (const each of this.#lanesOr(lane)) this.#lanes.find(peer, each)?.terminate()
  }

  isOpen(peer: NodeId, lane: string): boolean {
    return this.#lanes.find(peer, lane)?.isOpen === true
  }

  /**
   * Applies to new connections at once. The peer of an open one has `handshakeTimeoutMs` to prove one of these secrets.
   */
  setSecrets(secrets: Secrets<ClusterSecret>): void {
    if (this.#closed) return
    this.#secrets = secretList(secrets)
    for (const { authentication } of this.#connections.values()) authentication.prove(this.#secrets)
    this.#retirement?.cancel()
    this.#retirement = this.#options.clock.after(this.#options.handshakeTimeoutMs, () => {
      for (const [connection, { authentication }] of this.#connections)
        if (!this.#secrets.some((secret) => authentication.hasProven(secret))) connection.terminate()
    })
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#retirement?.cancel()
    this.#beat?.cancel()
    this.#relayDriver?.stop()
    for (const address of this.#dialers.addresses()) this.undial(address)
    await this.#opening?.catch(() => undefined)
    for (const connection of this.#connections.keys()) connection.terminate()
    this.#failures.stop()
    await this.#listener.close()
    if (this.#connections.size > 0) await this.#allGone.promise
  }

  async #listen(): Promise<Address> {
    const bound = await this.#listener.open(({ credential, ...accepted }) => {
      const secret = this.#secrets.find(({ id }) => credential === 'plaintext' || id === credential.id)
      const isUnwanted = accepted.path.relay !== null && this.#options.relayPolicy?.isEnabled !== true
      if (this.#closed || secret === undefined || isUnwanted) return accepted.socket.terminate()
      this.#connect({ ...accepted, role: 'acceptor', secret, dialer: null })
    })
    if (!this.#closed) this.#armBeat()
    return bound
  }

  #driveRelays(policy: RelayPolicy): RelayDriver {
    const { hello, kind, clock, lanes } = this.#options
    return new RelayDriver({
      self: hello().node,
      kind,
      clock,
      policy,
      lanes: Object.keys(lanes),
      open: this.#lanes,
      isDialled: (address, lane) => this.#dialers.has(address, lane),
      ownAddress: () => hello().addresses[kind],
      secrets: () => this.#secrets,
      sharedSecret: (connection) => {
        const authentication = this.#connections.get(connection as LaneConnection)?.authentication
        return this.#secrets.findLast((secret) => authentication?.hasProven(secret)) ?? this.#secrets[0]
      },
      accept: (socket) => this.#listener.adopt(socket),
      connect: (dial) => new Promise((settled) => this.#upgrade({ ...dial, dialer: null, settled })),
    })
  }

  /** One timer serves all connections, so that an idle node wakes once per heartbeat. */
  #armBeat(): void {
    this.#beat = this.#options.clock.after(this.#options.heartbeatMs, () => {
      this.#armBeat()
      const { lanes } = this.#options
      // Lanes that others rely on go first, so that all lanes to a silent peer close in the same beat.
      for (const connection of this.#connections.keys())
        if (lanes[connection.lane]?.livenessLane === undefined) connection.beat()
      for (const connection of this.#connections.keys()) {
        const lane = lanes[connection.lane]?.livenessLane
        if (lane === undefined || connection.peer === null) continue
        const sibling = this.#lanes.find(connection.peer.node, lane)
        connection.beat(sibling instanceof LaneConnection ? sibling : undefined)
      }
    })
  }

  #lanesOr(lane: string | undefined): readonly string[] {
    return lane === undefined ? Object.keys(this.#options.lanes) : [lane]
  }

  #attempt(dialer: Dialer, secret = this.#secrets[0]): void {
    const { address, lane } = dialer
    const raw = connectLink(address, memberKey(secret, this.#options.hello().node))
    this.#upgrade({ raw, secret, lane, address, dialer, path: directPath })
  }

  #upgrade(dial: Omit<ConnectionInit, 'role' | 'socket'>): void {
    const { raw, address, lane, path } = dial
    const limits = this.#options.lanes[lane]
    assert(limits !== undefined, 'only known lanes are dialled')
    const socket = new WebSocket(`ws://${address}${lanePath(this.#options.kind, lane)}`, {
      headers: headersOfPath(path),
      createConnection: () => raw,
      perMessageDeflate: false,
      maxPayload: limits.frameBytesMax,
      // Masking protects caches between a browser and a server. A zero mask disables it and costs nothing.
      generateMask: (mask) => mask.fill(0),
    })
    this.#connect({ ...dial, role: 'dialer', socket })
  }

  #connect(init: ConnectionInit): void {
    const { kind, clock, handshakeTimeoutMs, heartbeatMs, livenessMs } = this.#options
    const { socket, raw, role, secret, lane, address } = init
    const admit: AdmitPeer = (peer) =>
      (raw instanceof TLSSocket ? null : refusePlaintext(peer)) ?? this.#options.admit(peer)
    const limits = this.#options.lanes[lane]
    assert(limits !== undefined, 'only known lanes connect')
    const nonce = new Uint8Array(randomBytes(nonceBytes))
    const hello = this.#options.hello()
    const own = encodeHello({ versions: wireVersions, nonce, kind, lane, peer: hello })
    const isHelloStale = (): boolean => {
      const { clusterId, promised } = this.#options.hello()
      return clusterId !== hello.clusterId || promised !== hello.promised
    }
    const handshake = new Handshake({
      role,
      own,
      secret,
      admit,
      checkHistory: this.#options.checkHistory,
      isHelloStale,
    })
    const connection = new LaneConnection({
      socket,
      raw,
      role,
      address,
      lane,
      path: init.path,
      limits,
      handshake,
      clock,
      handshakeTimeoutMs,
      heartbeatMs,
      livenessMs: this.#options.livenessMsOf ?? (() => livenessMs),
      counters: this.#counters,
      events: this.#connectionEvents,
    })
    this.#connections.set(connection, { ...init, authentication: new LinkAuthentication(init), openedAt: null })
  }

  readonly #connectionEvents: LaneConnectionEvents = {
    proven: (connection, peer) => {
      const raw = this.#connections.get(connection)?.raw
      if (raw !== undefined) this.#listener.proven(raw)
      this.#lanes.decide(connection, peer)
    },
    opened: (connection, peer, version) => this.#opened(connection, peer, version),
    frame: (connection, type, payload) => {
      if (connection.peer === null) return
      if (isRelayFrame(type)) this.#relayFrame(connection, connection.peer.node, type, payload)
      else this.#events?.frame(connection.peer.node, connection.lane, type, payload)
    },
    rejected: (connection, why) => {
      this.#counters.framesRejected += 1
      this.#options.frameRejected?.()
      const { address, lane, peer } = connection
      this.#options.log.warn('frame-rejected', { address, lane, peer: peer?.node ?? null, why })
    },
    closed: (connection) => this.#ended(connection),
    gone: (connection) => {
      this.#connections.delete(connection)
      if (this.#closed && this.#connections.size === 0) this.#allGone.resolve()
    },
  }

  #relayFrame(connection: LaneConnection, peer: NodeId, type: number, payload: Uint8Array): void {
    if (type === frameTypes['lane-moved']) return this.#lanes.finishMove(connection)
    const message = decodeRelayMessage(type, payload)
    if ('malformed' in message) this.#connectionEvents.rejected(connection, message.malformed)
    else this.relays?.receive(peer, message)
  }

  #opened(connection: LaneConnection, peer: PeerHello, version: number): void {
    const context = this.#connections.get(connection)
    if (context !== undefined) context.openedAt = this.#options.clock.monotonic()
    if (context?.dialer) this.#dialers.noteReached(context.dialer, peer.node)
    context?.authentication.prove(this.#secrets)
    this.#gone.delete(peer.node)
    this.#failures.opened(connection, peer)
    context?.settled?.({ isKeyRefused: false })
    if (connection.path.isMove) return this.#lanes.beginMove(connection, peer)
    this.#lanes.opened(connection, peer)
    this.relays?.review()
    this.#events?.opened(peer, connection.lane, version)
  }

  /** Handles a closed connection: frees its lane, reports why it ended, and tells its dialer how to go on. */
  #ended(connection: LaneConnection): void {
    const { end } = connection
    const context = this.#connections.get(connection)
    if (end?.why === 'refused') this.#failures.refused(connection, end)
    const { peer: hello, lane, path } = connection
    // A firewall that rejects the redial looks like a host whose process has exited.
    if (hello !== null && path.relay !== null && this.#lanes.find(hello.node, lane) === connection)
      this.#gone.add(hello.node)
    this.#lanes.release(connection)
    this.relays?.review()
    context?.settled?.({ isKeyRefused: tlsFailureOf(connection.failure) === 'wrong-key' })
    if (hello !== null && !this.#lanes.isTaken(hello.node, lane)) this.#dialers.wake(hello.node, lane)
    const dialer = context?.dialer
    if (!dialer || dialer.isStopped) return
    if (this.#handleTlsFailure(connection, context, dialer)) return
    if (end?.why === 'self') return this.#dialers.disable(dialer.address)
    const peer = connection.peer?.node
    this.#dialers.noteReached(dialer, peer ?? null)
    if (peer !== undefined && this.#lanes.isTaken(peer, connection.lane)) return dialer.park(peer)
    if (end === null && connection.failure !== null) this.#failures.failed(connection, connection.failure)
    const openedAt = context?.openedAt ?? null
    if (peer !== undefined && openedAt !== null) return dialer.closed(peer, this.#options.clock.monotonic() - openedAt)
    if (dialer.lost !== null && isRefusal(connection.failure)) this.#reportGone(dialer.lost)
    dialer.ended(end)
  }

  /** After a failed TLS handshake, tries the next secret. False: not handled. */
  #handleTlsFailure(connection: LaneConnection, { raw, secret }: ConnectionContext, dialer: Dialer): boolean {
    const failure = raw instanceof TLSSocket && !raw.authorized ? tlsFailureOf(connection.failure) : 'other'
    if (failure !== 'wrong-key') return false
    const next = this.#secrets[this.#secrets.findIndex(({ id }) => id === secret.id) + 1]
    if (next === undefined) {
      this.#failures.refused(connection, keyRefusal('peer'))
      dialer.ended(keyRefusal('peer'))
    } else this.#attempt(dialer, next)
    return true
  }

  #reportGone(peer: NodeId): void {
    const isLinked = Object.keys(this.#options.lanes).some((lane) => this.#lanes.isTaken(peer, lane))
    if (isLinked || this.#gone.has(peer)) return
    this.#gone.add(peer)
    this.#events?.gone?.(peer)
  }
}

export type WebSocketTransportOptions = Secrets<ClusterSecret> & {
  readonly listen: Address
  readonly kind: ListenerKind
  readonly lanes: Readonly<Record<string, LaneLimits>>
  /** This node's current hello. `node` and `boot` never change. */
  readonly hello: () => PeerHello
  readonly admit: AdmitPeer
  /** See `HandshakeOptions`. */
  readonly checkHistory?: AdmitPeer
  /** A refusal that applies only while another process with the peer's id is connected, and answers a ping. */
  readonly refuseBeside?: AdmitPeer
  /** Without it, the transport neither uses nor serves relays. */
  readonly relayPolicy?: RelayPolicy
  /** The plain POST endpoint, if any. */
  readonly posts?: NonNullable<WebSocketListenerOptions['posts']>
  /** Called when a frame is dropped for violating the protocol. It has already been logged. */
  readonly frameRejected?: () => void
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly backoff: BackoffLimits
  /** The delay after a refusal that a quick retry cannot fix: wrong cluster, wrong secret, no common version. */
  readonly refusedRetryMs: number
  /** Time allowed from connecting to the welcome. Must exceed `livenessMs`, which probing an older process may take. */
  readonly handshakeTimeoutMs: number
  /** The interval at which open connections are checked, and pinged if needed. */
  readonly heartbeatMs: number
  /** The silence after which a connection is closed. */
  readonly livenessMs: number
  /** Overrides `livenessMs` per peer. */
  readonly livenessMsOf?: (peer: NodeId) => number
}

/** The settings of both listeners. Tests use shorter ones. */
export const transportDefaults = {
  backoff: { minMs: 50, maxMs: 3000 },
  refusedRetryMs: 30_000,
  handshakeTimeoutMs: 5000,
} as const

type ConnectionContext = ConnectionInit & {
  readonly authentication: LinkAuthentication
  /** Monotonic ms; null until it opened. */
  openedAt: number | null
}

type ConnectionInit = Link & {
  readonly lane: string
  readonly address: string
  readonly path: LanePath
  readonly dialer: Dialer | null
  /** For a dial without a dialer: called when the connection opens or fails. */
  readonly settled?: (result: { readonly isKeyRefused: boolean }) => void
}

/** The host actively refused the connection, as opposed to the silence of a firewall or a dead machine. */
function isRefusal(failure: Error | null): boolean {
  const code = failure !== null && 'code' in failure ? failure.code : undefined
  return code === 'ECONNREFUSED' || code === 'ECONNRESET'
}

/**
 * Maximum unauthenticated connections, and maximum bytes from each. A hundred nodes that start at once open three lanes
 * each.
 */
const unprovenMax = 320
const unprovenBytesMax = 64 * 1024

/** How long an older process with the same node id has to answer a probe, and then to reconnect. */
const probeTimeoutMsMax = 2000
