/**
 * After a restart, a node starts all its servers, a few at a time. A call that needs the last of them would wait for
 * all the others. It waits on the node that received it, because no replica accepts it yet, so that node has to tell a
 * starting replica's node which server to put first.
 *
 * Likewise, a server that keeps failing is restarted ever more rarely. A call that finds only failed replicas asks their
 * nodes to try again sooner, because the fault may have been repaired.
 *
 * The request lapses by itself, and is repeated while calls wait. So a lost message or a dead node leaves nothing behind.
 */
import type { View } from '../../../mcp/routing/view.ts'
import type { Distances } from '../../../model/cluster/distance.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { StartTurns } from '../../../process/start-turns.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { Clock } from '../../../std/clock.ts'

export type AwaitedStartsOptions = {
  readonly view: Pick<View, 'self' | 'startingReplicas' | 'replicasOf' | 'canReach'>
  readonly distances: Pick<Distances, 'to'>
  readonly startTurns: Pick<StartTurns, 'hurryFor'>
  readonly upstreams: Pick<LocalReplicas, 'get'>
  readonly rpc: Rpc
  readonly clock: Pick<Clock, 'monotonic'>
}

const hurryStart: RpcMethod<ServerName, null> = { name: 'routing.hurry-start' }
const repeatMs = 1000
const lapseMs = 3000

/**
 * Returns the function to call when a call finds no replica of the server. Among the replicas that are starting, it
 * asks the one on the node to which the caller is pinned (`pin`), or else the nearest. If none is starting, it asks all
 * that have failed.
 */
export function awaitedStarts(options: AwaitedStartsOptions): (server: ServerName, pin: NodeId | undefined) => void {
  const { view, distances, startTurns, upstreams, rpc, clock } = options
  /** The requests of the current interval, as `server node`. */
  const sent = new Set<string>()
  let sentSince = -Infinity
  const hurryHere = (server: ServerName): void => {
    startTurns.hurryFor(server, lapseMs)
    const replica = upstreams.get(server)
    const instance = replica?.state.current
    if (instance?.phase === 'failed') replica?.observe({ kind: 'missed', instance })
  }
  rpc.handle(hurryStart, (server) => {
    hurryHere(server)
    return null
  })
  const distanceTo = (node: NodeId): number => (node === view.self ? -1 : (distances.to(node) ?? 0))
  const ask = (node: NodeId, server: ServerName): void => {
    if (node === view.self) return hurryHere(server)
    if (clock.monotonic() - sentSince >= repeatMs) {
      sent.clear()
      sentSince = clock.monotonic()
    }
    if (sent.has(`${server} ${node}`)) return
    sent.add(`${server} ${node}`)
    rpc.request(node, hurryStart, server, { timeoutMs: repeatMs }).catch(() => undefined)
  }
  return (server, pin) => {
    const starting = view.startingReplicas(server).map(({ node }) => node)
    const first = starting.find((each) => each === pin) ?? starting.toSorted((a, b) => distanceTo(a) - distanceTo(b))[0]
    if (first !== undefined) return ask(first, server)
    for (const { node, status } of view.replicasOf(server))
      if (status === 'failed' && view.canReach(node)) ask(node, server)
  }
}
