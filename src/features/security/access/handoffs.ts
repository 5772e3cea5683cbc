import type { HandAnswer, Handing } from '../../../mcp/calls/call.ts'
import type { PeerHanding } from '../../../mcp/forwarding/handoffs.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'

/** The level 1 handoff frame has no room for an identity, so authenticated HTTP+SSE messages travel over RPC instead. */
export function withAuthenticatedHandoffs(plain: PeerHanding, rpc: Rpc): Handing {
  return {
    async hand(node, session, message, context) {
      if (!context?.principal) return plain.hand(node, session, message)
      await plain.waitForLink(node)
      const base64 = Buffer.from(message).toString('base64')
      return rpc.request(node, handOff, { session, base64, context }, { timeoutMs: 15_000 })
    },
    onHanded(take) {
      rpc.handle(handOff, ({ session, base64, context }) => take(session, Buffer.from(base64, 'base64'), context))
      return plain.onHanded(take)
    },
  }
}

const handOff: RpcMethod<{ session: SessionId; base64: string; context: RequestContext }, HandAnswer> = {
  name: 'access.hand-off',
}
