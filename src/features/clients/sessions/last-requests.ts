/**
 * Finds out when each session last made a request. Its replicated record cannot tell, because a use is written to the
 * log only a few times per idle timeout. So each node remembers the requests that it has handled, and a list asks them.
 */
import type { NodeId, SessionId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'

export type LastRequestsOptions = {
  readonly rpc: Rpc
  readonly here: ReadonlyMap<SessionId, number>
  /** The other members. */
  readonly peers: () => readonly NodeId[]
}

export type LastRequests = { readonly times: ReadonlyMap<SessionId, number>; readonly unreachable: NodeId[] }

type Report = (readonly [session: SessionId, at: number])[]

const askLastRequests: RpcMethod<null, Report> = { name: 'sessions.last-requests' }
const timeoutMs = 1000
/** A node reports its most recently used sessions. */
const reportedMax = 10_000

/** Answers other nodes, and returns the function that asks them. */
export function shareLastRequests({ rpc, here, peers }: LastRequestsOptions): () => Promise<LastRequests> {
  rpc.handle(askLastRequests, () => [...here].sort(([, a], [, b]) => b - a).slice(0, reportedMax))
  return async () => {
    const nodes = peers()
    const asked = nodes.map((peer) => rpc.request(peer, askLastRequests, null, { timeoutMs }).catch(() => null))
    const reports = await Promise.all(asked)
    const times = new Map(here)
    for (const [id, at] of reports.flatMap((report) => report ?? [])) times.set(id, Math.max(at, times.get(id) ?? 0))
    return { times, unreachable: nodes.filter((_, at) => reports[at] === null) }
  }
}
