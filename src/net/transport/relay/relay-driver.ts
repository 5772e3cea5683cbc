/** Runs `Relays` on the sockets and lanes of a `WebSocketTransport`. */
import { randomUUID } from 'node:crypto'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { ListenerKind } from '../../../model/cluster/handshake.ts'
import type { NodeId } from '../../../model/ids.ts'
import { memberKey } from '../../identity/link-keys.ts'
import type { ClusterSecret } from '../../identity/secret.ts'
import type { LanePath } from '../lane-path.ts'
import { connectLink } from '../link-tls.ts'
import type { Contender, OpenLanes } from '../open-lanes.ts'
import type { RelayOffer, RelayPorts } from './ports.ts'
import { RelaySockets, type TunnelRequest } from './relay-sockets.ts'
import { Relays } from './relays.ts'

export type LaneDial = {
  readonly raw: TLSSocket
  readonly secret: ClusterSecret
  readonly address: string
  readonly lane: string
  readonly path: LanePath
}

export type RelayDriverOptions = Pick<RelayPorts, 'self' | 'policy' | 'clock' | 'lanes' | 'isDialled'> & {
  readonly kind: ListenerKind
  readonly open: Pick<OpenLanes, 'find'>
  /** What this node advertises for this listener. */
  ownAddress(): string
  secrets(): readonly [ClusterSecret, ...ClusterSecret[]]
  /** The newest secret that both ends of the connection hold. */
  sharedSecret(connection: Contender): ClusterSecret
  /** Hands a connection to the listener, as if that had accepted it. */
  accept(socket: Socket): void
  /** Runs a lane's handshake on the socket. Resolves when the lane has opened or failed. */
  connect(dial: LaneDial): Promise<{ readonly isKeyRefused: boolean }>
}

export class RelayDriver {
  readonly relays: Relays
  readonly #options: RelayDriverOptions
  readonly #sockets: RelaySockets

  constructor(options: RelayDriverOptions) {
    const { open } = options
    this.#options = options
    this.#sockets = new RelaySockets(options.clock)
    this.relays = new Relays({
      ...options,
      relayOf: (peer, lane) => open.find(peer, lane)?.path.relay,
      isAccepted: (peer, lane) => open.find(peer, lane)?.role === 'acceptor',
      send: (peer, lane, type, payload) => void open.find(peer, lane)?.send(type, payload),
      probe: (address, timeoutMs) => this.#probe(address, timeoutMs),
      tunnel: (offer, lane) => this.#tunnel(offer, lane),
      callBack: (relay, ticket) => void this.#callBack(relay, ticket),
      move: (peer, address, lane) => this.#move(peer, address, lane),
      newTicket: randomUUID,
    })
  }

  /** Returns false if the request is refused. */
  serve(request: TunnelRequest): boolean {
    const { self, kind } = this.#options
    const { target } = request
    if (target === self) return this.#sockets.takeCallback(request)
    const address = this.#linkTo(target)?.peer?.addresses[kind]
    if (address === undefined) return false
    return this.#sockets.serve(request, this.relays.grants, () => {
      const ticket = randomUUID()
      return this.relays.requestCallback(target, ticket)
        ? this.#sockets.awaitCallback(ticket)
        : this.#sockets.dial(address)
    })
  }

  stop(): void {
    this.relays.stop()
    this.#sockets.close()
  }

  /** Nodes behind different routers can have the same private address. A probe of it would only reach this node. */
  async #probe(address: string, timeoutMs: number): Promise<boolean> {
    const options = this.#options
    if (address === options.ownAddress()) return false
    return this.#sockets.probe(address, memberKey(options.secrets()[0], options.self), timeoutMs)
  }

  async #tunnel(offer: RelayOffer, lane: string): Promise<void> {
    const options = this.#options
    const { relay, target } = offer
    // During a rotation, the target may hold either secret.
    for (const secret of options.secrets()) {
      const link = this.#linkTo(relay)
      const address = options.policy.addressOf(target)
      if (!link?.peer || address === undefined) return
      const key = memberKey(options.sharedSecret(link), options.self)
      const tunnel = await this.#sockets.open(link.peer.addresses[options.kind], key, offer)
      if (tunnel === null) return
      // The key's label is for packet captures and proxies, which see this connection come from the relay.
      const raw = connectLink(tunnel, memberKey(secret, relay))
      const { isKeyRefused } = await options.connect({ raw, secret, address, lane, path: { relay, isMove: false } })
      if (!isKeyRefused) return
    }
  }

  async #callBack(relay: NodeId, ticket: string): Promise<void> {
    const options = this.#options
    const link = this.#linkTo(relay)
    if (!link?.peer) return
    const key = memberKey(options.sharedSecret(link), options.self)
    const socket = await this.#sockets.callBack(link.peer.addresses[options.kind], key, { target: relay, ticket })
    if (socket !== null) options.accept(socket)
  }

  async #move(peer: NodeId, address: string, lane: string): Promise<void> {
    const relayed = this.#options.open.find(peer, lane)
    if (relayed === undefined) return
    const secret = this.#options.sharedSecret(relayed)
    const raw = connectLink(address, memberKey(secret, this.#options.self))
    await this.#options.connect({ raw, secret, address, lane, path: { relay: null, isMove: true } })
  }

  #linkTo(peer: NodeId): Contender | undefined {
    return this.#options.open.find(peer, this.#options.lanes[0] ?? '')
  }
}
