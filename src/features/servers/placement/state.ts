import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'
import type { Placement } from './core/model.ts'

/** The replicated assignments of servers that have `placement.replicas`. */
export const placementState = defineModule({
  name: 'placement',
  level: 2,
  tables: {
    placements: table<Placement & { readonly revision: number }>(),
    /** By node. */
    absences: table<Absence>(),
  },
  commands: {
    /** A change that was planned from an outdated record, as by a deposed leader, is skipped. */
    commit({ tables: { placements }, index }, changes: readonly PlannedChange[]) {
      for (const { server, revision, placement } of changes) {
        if ((placements.get(server)?.revision ?? 0) !== revision) continue
        const assignments = placement.assignments.map((each) => ({ ...each, epoch: each.epoch || index }))
        if (assignments.length === 0 && placement.pending === null) placements.delete(server)
        else placements.set(server, { ...placement, assignments, revision: index })
      }
      return null
    },
    /** A node reports on its own assignments. */
    report({ tables: { placements }, index, time }, reports: readonly ReplicaReport[]) {
      for (const { server, node, epoch, kind } of reports) {
        const placement = placements.get(server)
        const own = placement?.assignments.find((each) => each.node === node && each.epoch === epoch)
        if (placement === undefined || own === undefined) continue
        if (kind === 'stopped') {
          const assignments = placement.assignments.map((each) => (each === own ? { ...own, leaseMs: 0 } : each))
          if (own.state === 'stopping') placements.set(server, { ...placement, assignments, revision: index })
          continue
        }
        const failures = placement.failures.filter((failure) => failure.node !== node)
        if (kind === 'failing') failures.push({ node, at: time })
        placements.set(server, { ...placement, failures, revision: index })
      }
      return null
    },
    beginAbsence({ tables, index }, { node, servers }: Pick<Absence, 'servers'> & { readonly node: string }) {
      if (!tables.absences.has(node)) tables.absences.set(node, { since: index, servers })
      return null
    },
    endAbsence: ({ tables }, node: string) => tables.absences.delete(node),
  },
  commandLevels: { beginAbsence: levelOf.absences, endAbsence: levelOf.absences },
  // Assignments survive a restore, so that the planner waits out the leases of nodes that are no longer members.
})

/** The servers that a node was running when it went down. `since` is a log index. */
export type Absence = { readonly since: number; readonly servers: readonly string[] }

export type PlannedChange = { readonly server: string; readonly revision: number; readonly placement: Placement }

export type ReplicaReport = {
  readonly server: string
  readonly node: string
  readonly epoch: number
  /** `stopped` returns the lease of a revoked replica. */
  readonly kind: 'stopped' | 'failing' | 'recovered'
}
