import type { Metrics } from '../../../std/metrics.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { placementState } from '../placement/state.ts'
import { rolloutEvent } from '../rollout/events.ts'
import type { ServerView } from './operations.ts'
import type { EntryChange, Registry } from '../registry/registry.ts'

/** Publishes registry and placement changes as events and metrics. Every node reports all of them. */
export function reportServers({ registry, placement, views, publish, metrics }: ReportingParts): void {
  const enabled = metrics.oncePerScrape(() => views().filter(({ disabled }) => !disabled))
  metrics.gauge('quorate_server_serving', '1 if the server would accept a call through this node.', ['server'], () =>
    enabled().map(({ name, isServing }) => [name, isServing]),
  )
  metrics.gauge('quorate_placement_desired_replicas', 'Configured placement.replicas.', ['server'], () =>
    enabled().flatMap(({ name, desiredReplicas }) =>
      desiredReplicas === null ? [] : [[name, desiredReplicas] as const],
    ),
  )
  metrics.gauge('quorate_placement_pending_replicas', 'Replicas that no node runs yet.', ['server'], () =>
    enabled().map(({ name, pending }) => [name, pending?.count ?? 0]),
  )
  const assigned = metrics.eventCounter(
    'quorate_placement_assignments_total',
    'Assignments of a replica to a node that this process has seen.',
  )

  registry.onChange((changes) => {
    for (const change of changes) {
      const kind = eventOf(change)
      if (kind !== null) publish(kind, { server: change.name })
      const installed = packageEvent(change)
      if (installed !== null) publish(...installed)
      const rollout = rolloutEvent(change)
      if (rollout !== null) publish(...rollout)
    }
  })

  const known = new Map(placement.tables.placements.entries())
  placement.watch(({ keys }) => {
    for (const server of keys.placements) {
      const before = known.get(server)
      const after = placement.tables.placements.get(server)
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
  readonly metrics: Metrics
}

/** The install that a definition has waited for has ended. */
function packageEvent({ name: server, before, after }: EntryChange): [string, Record<string, unknown>] | null {
  const was = before?.package
  const is = after?.package
  if (was?.stored !== null || is?.request !== was.request) return null
  if (is.stored !== null) return ['package-installed', { server }]
  return is.failure !== null && was.failure === null ? ['package-failed', { server, reason: is.failure }] : null
}

function eventOf({ before, after }: EntryChange): string | null {
  if (before === undefined) return after === undefined ? null : 'server-added'
  if (after === undefined) return 'server-removed'
  if (before.disabled !== after.disabled) return after.disabled ? 'server-disabled' : 'server-enabled'
  if (before.restartedAt !== after.restartedAt) return 'server-restarted'
  return before.revision === after.revision && sameValue(before.policy, after.policy) ? null : 'server-updated'
}
