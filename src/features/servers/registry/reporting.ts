import { Counter, Gauge, type Registry as MetricsRegistry } from 'prom-client'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { placementState } from '../placement/state.ts'
import type { ServerView } from './operations.ts'
import type { EntryChange, Registry } from './registry.ts'

/** Publishes registry and placement changes as events and metrics. Every node reports all of them. */
export function reportServers({ registry, placement, views, publish, metrics }: ReportingParts): void {
  const gauge = (name: string, help: string, valueOf: (view: ServerView) => number | null): Gauge =>
    new Gauge({
      name,
      help,
      labelNames: ['server'],
      registers: [metrics],
      collect() {
        this.reset()
        for (const view of views()) {
          const value = view.disabled ? null : valueOf(view)
          if (value !== null) this.set({ server: view.name }, value)
        }
      },
    })
  gauge('quorate_placement_desired_replicas', 'Configured placement.replicas', (view) => view.desiredReplicas)
  gauge('quorate_placement_pending_replicas', 'Replicas that no node runs yet', (view) => view.pending?.count ?? 0)
  const assigned = new Counter({
    name: 'quorate_placement_assignments_total',
    help: 'Assignments of a replica to a node that this process has seen',
    registers: [metrics],
  })

  registry.onChange((changes) => {
    for (const change of changes) {
      const kind = eventOf(change)
      if (kind !== null) publish(kind, { server: change.name })
    }
  })

  const known = new Map(placement.tables.placements.entries())
  placement.watch(({ keys }) => {
    for (const server of keys.placements) {
      const [before, after] = [known.get(server), placement.tables.placements.get(server)]
      if (after === undefined) known.delete(server)
      else known.set(server, after)
      const earlier = new Map(before?.assignments.map(({ node, epoch }) => [node, epoch]))
      for (const { node, epoch, reason } of after?.assignments ?? []) {
        if (earlier.get(node) !== epoch) {
          assigned.inc()
          publish('replica-assigned', { server, node, reason })
        }
        earlier.delete(node)
      }
      for (const node of earlier.keys()) publish('replica-unassigned', { server, node })
      if (after?.pending && !sameValue(before?.pending, after.pending))
        publish('replica-pending', { server, ...after.pending })
    }
  })
}

export type ReportingParts = {
  readonly registry: Registry
  readonly placement: ModuleHandle<typeof placementState>
  readonly views: () => readonly ServerView[]
  readonly publish: (kind: string, data: Readonly<Record<string, unknown>>) => void
  readonly metrics: MetricsRegistry
}

function eventOf({ before, after }: EntryChange): string | null {
  if (before === undefined) return after === undefined ? null : 'server-added'
  if (after === undefined) return 'server-removed'
  if (before.disabled !== after.disabled) return after.disabled ? 'server-disabled' : 'server-enabled'
  if (before.restartedAt !== after.restartedAt) return 'server-restarted'
  return before.revision === after.revision && sameValue(before.policy, after.policy) ? null : 'server-updated'
}
