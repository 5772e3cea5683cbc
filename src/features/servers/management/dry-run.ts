/**
 * The dry run of a server's update: which keys change, and on which nodes a replica would start, be replaced or stop.
 */
import { planServers, replicaFacts, withFixedReplicas } from '../placement/plan-input.ts'
import { runsAlike } from '../../../replica/spec.ts'
import type { Revision } from '../registry/revisions.ts'
import { maskDefinition } from '../registry/masking.ts'
import type { ServerViewParts } from './views.ts'
import { subjectOf } from '../rollout/controller.ts'
import { changedPaths, valueAt } from '../rollout/core/differences.ts'
import { observer } from '../rollout/core/observe.ts'
import { stopsFirst } from '../registry/during-update.ts'
import type { UpdatePlan } from '../rollout/operations.ts'

/**
 * It uses this node's present view of the cluster. On the nodes in `alsoReplaced`, the process is replaced even if the
 * definition would allow it to stay.
 */
export function planUpdate(
  parts: ServerViewParts,
  { entry, stored, written, ...revision }: Revision,
  alsoReplaced: readonly string[] = [],
): UpdatePlan {
  const { registry, replicas, placementOf } = parts
  const next = registry.entryOf(revision.registration)
  const from = maskDefinition(entry.name, stored)
  const to = maskDefinition(entry.name, written)
  const changes = changedPaths(stored, written).map((path) => ({
    key: path.join('.'),
    from: valueAt(from, path) ?? null,
    to: valueAt(to, path) ?? null,
  }))
  if (revision.isDisabled !== entry.disabled)
    changes.push({ key: 'disabled', from: entry.disabled, to: !entry.disabled })

  const placements = [...registry.entries.keys()].flatMap((name) => {
    const placement = placementOf(name)
    return placement === undefined ? [] : [[name, placement] as const]
  })
  const { targets, whyNoTarget } = observer({
    nodes: withFixedReplicas(registry, parts.nodes()),
    servers: planServers(registry, []),
    placements: new Map(placements),
    now: registry.state.logTime,
    ...replicaFacts(replicas),
    hasLeaseEnded: () => true,
  })(subjectOf(next, { kind: 'update', targets: [] }, replicas))

  const hosts = [...(replicas().get(entry.name)?.keys() ?? [])]
  const problem = targets.length === 0 && !revision.isDisabled ? whyNoTarget : null
  const planned = revision.isDisabled ? [] : targets.map(({ node }) => node)
  // A rollout that finds no node changes nothing.
  const nodes = problem !== null && revision.isGated ? hosts : planned
  const a = entry.resolve()
  const b = next.resolve()
  const isAlike = 'server' in a && 'server' in b && runsAlike(a.server, b.server)
  const keepsProcesses = isAlike && entry.placement.exclusive === next.placement.exclusive
  const isReplaced = (node: string): boolean => problem === null && (!keepsProcesses || alsoReplaced.includes(node))
  const start = nodes.filter((node) => !hosts.includes(node))
  const replace = nodes.filter((node) => hosts.includes(node) && isReplaced(node))
  const stop = hosts.filter((node) => !nodes.includes(node))
  const gated = stopsFirst({ ...next, update: { previous: entry, next } }) ? 'stop-first' : 'rolling'
  const strategy = start.length + replace.length + stop.length === 0 ? 'none' : revision.isGated ? gated : 'immediate'
  return { changes, strategy, start, replace, stop, problem }
}
