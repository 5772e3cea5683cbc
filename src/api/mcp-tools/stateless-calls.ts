import type { Call, Outcome, Upstreams } from '../../mcp/calls/call.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../net/peers/rpc.ts'

/**
 * A stateless client answers a sampling request by repeating its call, possibly through another node. This takes the
 * repetition to the node where the tool waits. It can only continue a call, never start one.
 */
export function resumingAnywhere(
  suspended: Upstreams,
  { self, rpc }: { readonly self: NodeId; readonly rpc: Rpc },
): Upstreams {
  rpc.handle(resume, async (call, { signal }) => {
    const outcome = await suspended.call(call, { onEvent: () => undefined, hasCaller: true }, signal)
    if ('error' in outcome && outcome.kind !== 'error') throw outcome.error
    return outcome
  })
  return {
    call(call, listener, signal) {
      const { node = self, suspended: id } = call.continuation ?? {}
      if (id === undefined || node === self) return suspended.call(call, listener, signal)
      return rpc.request(node, resume, call, { signal, timeoutMs }).catch((error: unknown): Outcome => {
        if (!(error instanceof OperatingError)) throw error
        return signal.aborted ? { kind: 'cancelled' } : { kind: 'unknown', error }
      })
    },
  }
}

const resume: RpcMethod<Call, Outcome> = { name: 'builtin.resume' }
/** The largest `query.timeoutMs`. */
const timeoutMs = 3_600_000
