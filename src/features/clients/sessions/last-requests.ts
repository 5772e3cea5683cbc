/**
 * Finds out when each session last made a request. Its replicated record cannot tell, because a use is written to the
 * log only a few times per idle timeout. So each node remembers the requests that it has handled, and a list asks them.
 */
import type { NodeId, SessionId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'

export type LastRequestsOptions = {
  readonly rpc: Rpc
  readonly here: ReadonlyMap<SessionId, number>
  /** The other nodes that can answer now. */
  readonly peers: () => readonly NodeId[]
}

type Report = (readonly [session: SessionId, at: number])[]

const askLastRequests: RpcMethod<null, Report> = { name: 'sessions.last-requests' }
const timeoutMs = 1000
/** A node reports its most recently used sessions. */
const reportedMax = 10_000

/** Answers other nodes, and returns the function that asks them. A node that does not answer is left out. */
export function shareLastRequests({ rpc, here, peers }: LastRequestsOptions): () => Promise<Map<SessionId, number>> {
  rpc.handle(askLastRequests, () => [...here].sort(([, a], [, b]) => b - a).slice(0, reportedMax))
  return async () => {
    const asked = peers().map((peer) => rpc.request(peer, askLastRequests, null, { timeoutMs }).catch((): Report => []))
    const reports = await Promise.all(asked)
    const latest = new Map(here)
    for (const [id, at] of reports.flat()) latest.set(id, Math.max(at, latest.get(id) ?? 0))
    return latest
  }
}
