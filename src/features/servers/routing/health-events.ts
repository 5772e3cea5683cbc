import type { Health } from '../../../mcp/routing/health.ts'
import type { ReplicaState } from '../../../mcp/routing/router.ts'
import type { ServerName } from '../../../model/ids.ts'

/** A replica's state with the name of its server. */
export type ServerReplicaState = ReplicaState & { readonly server: ServerName }

/** Returns a function to call whenever health may have changed. It publishes one event for each replica whose health did. */
export function healthEvents(
  states: () => readonly ServerReplicaState[],
  publish: (kind: string, data: Readonly<Record<string, unknown>>) => void,
): () => void {
  let known = new Map<string, Health>()
  let isDue = false
  const compare = (): void => {
    isDue = false
    const current = new Map<string, Health>()
    for (const { server, node, health, reason } of states()) {
      const key = `${server} ${node}`
      const previous = known.get(key) ?? 'unknown'
      current.set(key, health)
      if (health !== previous) publish('server-health', { server, node, health, previous, reason })
    }
    known = current
  }
  return () => {
    // Deferred, because reading the states can itself close a breaker.
    if (!isDue) queueMicrotask(compare)
    isDue = true
  }
}
