import { handleGroups } from '../features/clients/groups/handlers.ts'
import { groupsState } from '../features/clients/groups/state.ts'
import { GroupStore } from '../features/clients/groups/store.ts'
import { ReconcileLoop } from '../state/reconcile-loop.ts'
import type { Parts } from './parts.ts'

/** Puts the definitions of groups into the catalog, and replicates those of this node's file. Returns the source of its warnings. */
export function wireGroups(
  parts: Parts<
    'catalog' | 'catchUp' | 'cluster' | 'consensus' | 'events' | 'operations' | 'reloader' | 'storedCredentials'
  >,
): () => string[] {
  const { node, config, catalog, catchUp, consensus, events } = parts
  const show = (): void =>
    catalog.setGroups(new Map([...store.current].map(([name, { definition }]) => [name, definition])))
  const store = new GroupStore(parts.cluster.module(groupsState), { node, groups: config.groups }, () => {
    show()
    events.publish('groups-changed', {})
    loop.trigger()
  })
  const loop = new ReconcileLoop(async () => {
    if (!catchUp.isDone) return loop.trigger(500)
    const { voters = [], votersOutgoing = [], learners = [] } = consensus.status().raft?.configuration ?? {}
    await store.publish([...voters, ...votersOutgoing, ...learners])
  }, parts)
  parts.stops.add('groups', () => loop.stop())
  consensus.onNews(() => loop.trigger(500))
  consensus.levels.onRaised(() => store.levelRaised())
  parts.reloader.handle(['groups'], (next) => () => store.reload(next.groups))
  handleGroups(parts.operations, store, (caller) => parts.storedCredentials.listings.catalogOf(caller))
  show()
  loop.trigger()
  return () => store.warnings()
}
