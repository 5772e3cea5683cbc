import type { HandoffResponse, Handoffs } from '../../../mcp/calls/call.ts'
import type { LinkedHandoffs } from '../../../mcp/forwarding/handoffs.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { InboundTransfer } from '../identity/inbound-transfer.ts'

/**
 * Passes an HTTP+SSE message to the node that has its session. The plain frame for this has no
 * field for an identity, so a message with a principal or with forwarded headers travels over RPC instead.
 */
export function withAuthenticatedHandoffs(plain: LinkedHandoffs, rpc: Rpc, transfer?: InboundTransfer): Handoffs {
  return {
    async handOff(node, session, message, context) {
      const inbound = transfer?.seal(context)
      if (context === undefined || (!context.principal && inbound === undefined))
        return plain.handOff(node, session, message)
      await plain.waitForLink(node)
      const base64 = Buffer.from(message).toString('base64')
      return rpc.request(
        node,
        handOff,
        { session, base64, context, ...(inbound && { inbound }) },
        { timeoutMs: 15_000 },
      )
    },
    onHandoff(take) {
      rpc.handle(handOff, ({ session, base64, context, inbound }) =>
        take(session, Buffer.from(base64, 'base64'), transfer?.restore(context, inbound) ?? context),
      )
      return plain.onHandoff(take)
    },
  }
}

const handOff: RpcMethod<
  { session: SessionId; base64: string; context: RequestContext; inbound?: string },
  HandoffResponse
> = {
  name: 'access.hand-off',
}
