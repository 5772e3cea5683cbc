/**
 * Since when a member is down, and why a former member was removed. The log keeps both, because a leader's own
 * measurements end with its term, and gossip forgets a dead node after a day.
 */
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../../state/machine/module.ts'

/** `since` is in log time. The leader deletes the record soon after the member has returned. */
export type Outage = { readonly since: number }

/** `down`: autopilot removed it. `requested`: an operator did. `left`: it left. `scaled`: its pod was surplus. */
export type RemovalCause = 'down' | 'requested' | 'replaced' | 'left' | 'scaled'

/** Written just before a removal is proposed. It means nothing while the node is a member. */
export type Removal = { readonly at: number; readonly cause: RemovalCause; readonly downSince: number | null }

/** Beyond this, the oldest removal is forgotten. */
export const removalsMax = 256

export const outagesState = defineModule({
  name: 'outages',
  level: levelOf.demotion,
  tables: { down: table<Outage>(), removals: table<Removal>() },
  commands: {
    /** The member has been down for `forMs`. An earlier record stays. */
    down({ tables: { down }, time }, { node, forMs }: { readonly node: string; readonly forMs: number }) {
      if (!down.has(node)) down.set(node, { since: time - forMs })
      return null
    },
    /** The node has returned, or is no longer a member. */
    clear({ tables: { down } }, node: string) {
      down.delete(node)
      return null
    },
    removing({ tables, time }, { node, cause }: { readonly node: string; readonly cause: RemovalCause }) {
      const { down, removals } = tables
      removals.set(node, { at: time, cause, downSince: down.get(node)?.since ?? null })
      if (removals.size <= removalsMax) return null
      const [oldest] = removals.entries().sort(([, a], [, b]) => a.at - b.at)
      if (oldest !== undefined) removals.delete(oldest[0])
      return null
    },
  },
  // A restored cluster has other members.
  onRestore({ tables }) {
    tables.down.clear()
    tables.removals.clear()
  },
})
