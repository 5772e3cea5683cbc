/**
 * Routes a link around a broken path, through a third member. The relay only copies bytes between two sockets. TLS and
 * the handshake run from end to end, so the users of a `Transport` see nothing but a slower link.
 *
 * 1. A node whose lane stays closed sends `relay-wanted` to members that it reaches directly.
 * 2. Each of those that reaches the target directly sends it `relay-check`, and the target answers `relay-accepted`.
 * 3. The relay sends the dialer `relay-offer`, with a ticket. A dead or frozen target thus causes no tunnel.
 * 4. The dialer now knows that the target is alive, and probes the direct path. If that fails, it opens a tunnel for
 *    each lane with the ticket. The relay's connection to the target goes the same way as their link. So if the target
 *    has dialled that, perhaps from behind NAT, the relay sends it `relay-callback`, and it dials again.
 * 5. Both ends keep probing. When the direct path works again, each lane moves to it without closing.
 *
 * `Detours` is the side of the two ends, and `RelayGrants` that of the relay. Neither touches a socket. The ordinary
 * dialers go on meanwhile and learn nothing from a relay, so its failure says nothing about the target.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { BrokenLink } from '../../../model/cluster/links.ts'
import { unreachable } from '../../../std/assert.ts'
import { encodeRelayMessage, type RelayMessage } from '../../wire/relay-codec.ts'
import { Detours } from './detours.ts'
import type { RelayContext, RelayPorts } from './ports.ts'
import { RelayGrants } from './relay-grants.ts'

export class Relays {
  readonly grants: RelayGrants
  readonly #context: RelayContext
  readonly #detours: Detours

  constructor(ports: RelayPorts) {
    const { policy } = ports
    const [lane = ''] = ports.lanes
    this.#context = {
      ...ports,
      isNeighbour: (peer) => policy.isEnabled && ports.relayOf(peer, lane) === null && policy.members().includes(peer),
      tell(peer, message) {
        const { type, payload } = encodeRelayMessage(message)
        ports.send(peer, lane, type, payload)
      },
    }
    this.grants = new RelayGrants(this.#context)
    this.#detours = new Detours(this.#context)
  }

  /** Call when a lane is dialled, opens or closes, and when the members change. */
  review(): void {
    this.grants.review()
    this.#detours.review()
  }

  /** The members that this node dials in vain, or reaches through a relay. It does not know which of them are down. */
  broken(): BrokenLink[] {
    return this.#detours.broken()
  }

  /** Returns false if this node has to dial the target instead. */
  requestCallback(target: NodeId, ticket: string): boolean {
    const context = this.#context
    if (!context.isAccepted(target, context.lanes[0] ?? '')) return false
    context.tell(target, { kind: 'relay-callback', node: context.self, ticket })
    return true
  }

  receive(from: NodeId, message: RelayMessage): void {
    const { node } = message
    switch (message.kind) {
      case 'relay-wanted':
        return this.grants.wanted(from, node)
      case 'relay-check':
        // A joining node knows neither the members nor the level yet. The relay has checked both.
        if (this.#context.policy.isEnabled) this.#context.tell(from, { kind: 'relay-accepted', node })
        return undefined
      case 'relay-accepted':
        return this.grants.accepted(node, from)
      case 'relay-offer':
        return void this.#detours.offered({ relay: from, target: node, ticket: message.ticket })
      case 'relay-callback':
        if (this.#context.policy.isEnabled) this.#context.callBack(from, message.ticket)
        return undefined
      default:
        return unreachable(message)
    }
  }

  stop(): void {
    this.#detours.stop()
  }
}
