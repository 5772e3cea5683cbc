import type { HandoffResponse, Handoffs } from '../../../mcp/calls/call.ts'
import type { LinkedHandoffs } from '../../../mcp/forwarding/handoffs.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'

/** The level 1 handoff frame has no room for an identity, so authenticated HTTP+SSE messages travel over RPC instead. */
export function withAuthenticatedHandoffs(plain: LinkedHandoffs, rpc: Rpc): Handoffs {
  return {
    async handOff(node, session, message, context) {
      if (!context?.principal) return plain.handOff(node, session, message)
      await plain.waitForLink(node)
      const base64 = Buffer.from(message).toString('base64')
      return rpc.request(node, handOff, { session, base64, context }, { timeoutMs: 15_000 })
    },
    onHandoff(take) {
      rpc.handle(handOff, ({ session, base64, context }) => take(session, Buffer.from(base64, 'base64'), context))
      return plain.onHandoff(take)
    },
  }
}

const handOff: RpcMethod<{ session: SessionId; base64: string; context: RequestContext }, HandoffResponse> = {
  name: 'access.hand-off',
}
