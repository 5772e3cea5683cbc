/** Links between members that cannot be made directly. */
import type { ListenerKind } from './handshake.ts'
import type { NodeId } from '../ids.ts'

/** As one listener of one end sees it. Without a relay, the two have no link. */
export type BrokenLink = { readonly peer: NodeId; readonly relay: NodeId | null }

/** As the cluster sees it. A link serves both directions, so `from` is simply the smaller id. */
export type LinkFault = {
  readonly from: NodeId
  readonly to: NodeId
  readonly port: ListenerKind
  readonly relay: NodeId | null
}

export function describeLinkFault({ from, to, port, relay }: LinkFault): string {
  return `${from} cannot reach ${to} on its ${port === 'raft' ? 'Raft' : port} port; ${relay ?? 'no member'} relays`
}
