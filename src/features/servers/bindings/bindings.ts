/**
 * A binding says where one owner's state at one server is: on which node, and in which process. It outlives that
 * process, through sleep, eviction and updates, so that the owner's calls return to the same node and its clients learn
 * when the process is another.
 *
 * | Part of a binding                      | Stored in                                  | File                       |
 * | -------------------------------------- | ------------------------------------------ | -------------------------- |
 * | The node                               | A session's record, or the table `affinity` | `pins.ts`                  |
 * | The process, and the clients not told  | The table `processes`                      | `process-records.ts`       |
 * | The place that it is moving to         | The memory of the node that it leaves      | `replica/mover.ts`         |
 *
 * No call waits for the cluster: a change applies on this node at once, and is replicated in the background.
 * `receipts.ts` ends the notification of lost state, `other-nodes.ts` leads a binding off a node that leaves, and
 * `subscription-failover.ts` off one that has failed.
 */
import type { CallSessions } from '../../../mcp/calls/affinity.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import type { Stage } from '../../../std/stage.ts'
import type { ClientSessions } from '../../clients/sessions/client-sessions.ts'
import type { Cluster } from '../../cluster-state/cluster.ts'
import { LateMoves, type LateMovesOptions } from './late-moves.ts'
import { principalPins, sessionPins, type PinTable } from './pins.ts'
import { StoredProcessRecords, type RecordsOptions } from './process-records.ts'
import { affinityState, processesState } from './state.ts'

export type BindingStores = {
  readonly sessions: CallSessions
  readonly principals: PinTable<string>
  readonly processes: StoredProcessRecords
  /**
   * A full node passes a user without a process on to a node with capacity. A user who may have written to a sandbox
   * home or a package here would leave those files behind, so with this stage that user takes the place of an idle
   * process instead.
   */
  readonly keepNearFiles: Stage<Execute>
}

export type BindingsOptions = Omit<RecordsOptions, 'state' | 'onSessionUse' | 'lateMoves'> & {
  readonly linkedGeneration: LateMovesOptions['linkedGeneration']
  readonly node: NodeId
  readonly cluster: Pick<Cluster, 'watch' | 'module' | 'state'>
  readonly sessions: ClientSessions
  readonly policyOf: PolicyLookup
}

export function makeBindings(options: BindingsOptions): BindingStores {
  const { node, cluster, policyOf, log } = options
  const asks: CallSessions['asks'] = (session) => options.sessions.asks(session)
  const distancesOf: CallSessions['distancesOf'] = (session, server) => {
    const distances = options.sessions.find(session)?.distances
    return distances === undefined || policyOf(server)?.hasOwnBalancing === true ? undefined : distances
  }
  const sessions = Object.assign(sessionPins(options.sessions, log), { asks, distancesOf })
  const lateMoves = new LateMoves({
    ...options,
    knownGeneration: (id) => cluster.state.members().find((member) => member.node === id)?.generation,
  })
  const onSessionUse = (server: string, session: string): void => {
    const id = session as SessionId
    const name = server as ServerName
    const committed = options.sessions.find(id)?.pins.get(name) ?? node
    if (committed !== node) lateMoves.began(`${server} ${session}`, committed)
    if ((sessions.pinOf(id, name) ?? node) !== node) sessions.pin(id, name, node)
  }
  const processes = new StoredProcessRecords({
    ...options,
    state: cluster.module(processesState),
    onSessionUse,
    lateMoves,
  })
  cluster.watch(({ sessionsPinned }) => {
    for (const pin of sessionsPinned) {
      const { server, session } = pin
      const key = `${server} ${session}`
      if (pin.node === node) lateMoves.committed(key, () => processes.repeatSessionNotification(server, session))
      else if (processes.hasServedSince(pin)) sessions.pin(session, server, node)
      else lateMoves.abandoned(key)
    }
  })
  return {
    sessions,
    principals: principalPins(cluster.module(affinityState), options),
    processes,
    keepNearFiles: (next) => (call, listener, cancelled) => {
      if (call.skipsEviction !== true) return next(call, listener, cancelled)
      const { skipsEviction: _skips, ...plain } = call
      const { sandbox, package: code, volume } = policyOf(call.server) ?? {}
      const hasFiles =
        (sandbox || code) && !volume && processes.nodeOf(call.server, callerKeys.process(call.context) ?? '') === node
      return next(hasFiles ? plain : call, listener, cancelled)
    },
  }
}
