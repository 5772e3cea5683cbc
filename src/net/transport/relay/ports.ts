/** What the relay logic needs from the node and from its transport. The simulator's transport provides the same. */
import type { NodeId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import type { RelayMessage } from '../../wire/relay-codec.ts'

export type RelayPolicy = {
  /** `cluster.relay`. */
  readonly isEnabled: boolean
  /** The members of the last committed configuration, voters first. */
  members(): readonly NodeId[]
  /** Where this node dials the member. Undefined if it does not know, or needs no link to it. */
  addressOf(member: NodeId): string | undefined
}

export type RelayOffer = { readonly relay: NodeId; readonly target: NodeId; readonly ticket: string }

export type RelayPorts = {
  readonly self: NodeId
  readonly policy: RelayPolicy
  readonly clock: Clock
  /** The first lane is always dialled, and carries the relay messages. */
  readonly lanes: readonly string[]
  /** The relay of an open lane, null for a direct one, and undefined for a closed one. */
  relayOf(peer: NodeId, lane: string): NodeId | null | undefined
  /** Whether the peer has dialled this open lane. */
  isAccepted(peer: NodeId, lane: string): boolean
  isDialled(address: string, lane: string): boolean
  send(peer: NodeId, lane: string, type: number, payload: Uint8Array): void
  /** Tests the direct path with a TLS handshake, and opens no lane. */
  probe(address: string, timeoutMs: number): Promise<boolean>
  /** Dials one lane through the relay. Resolves when it has opened or failed. */
  tunnel(offer: RelayOffer, lane: string): Promise<void>
  /** Connects to the relay with its ticket, and treats that connection like one that the listener has accepted. */
  callBack(relay: NodeId, ticket: string): void
  /** Moves a relayed lane to a direct connection. Resolves when it has moved, or stays as it was. */
  move(peer: NodeId, address: string, lane: string): Promise<void>
  /** Unguessable. */
  newTicket(): string
}

/** What `Detours` and `RelayGrants` share. */
export type RelayContext = RelayPorts & {
  /** Whether relays are on, and the peer is a member with a direct link to this node. */
  isNeighbour(peer: NodeId): boolean
  tell(peer: NodeId, message: RelayMessage): void
}
