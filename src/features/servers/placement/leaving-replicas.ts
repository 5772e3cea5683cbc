/**
 * A replica that is no longer wanted on its node stays until its sessions have ended. Routing asks here which replicas
 * those are, so that it sends them nothing new.
 */
import type { Member } from '../../../model/cluster/member.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Registry } from '../registry/registry.ts'
import { isRolloutHost } from '../registry/during-update.ts'
import { isCounted } from './core/model.ts'
import type { placementState } from './state.ts'

/** Answers are cached until the registry or a placement changes. */
export function leavingReplicas({ registry, placement, members }: Parts): (server: string, node: string) => boolean {
  const known = new Map<string, Map<string, boolean>>()
  registry.onChange(() => known.clear())
  placement.watch(() => known.clear())

  const isLeaving = (server: string, node: string): boolean => {
    const entry = registry.entries.get(server)
    if (entry === undefined || isRolloutHost(entry, node)) return false
    if (entry.placement.replicas !== null) {
      const assignments = placement.tables.placements.get(server)?.assignments
      return assignments !== undefined && !assignments.some((each) => each.node === node && isCounted(each))
    }
    const labels = members().find((member) => member.node === node)?.labels
    return labels !== undefined && entry.exclusion({ id: node, labels: { ...labels, node } }) !== null
  }

  return (server, node) => {
    let byNode = known.get(server)
    if (byNode === undefined) known.set(server, (byNode = new Map<string, boolean>()))
    let answer = byNode.get(node)
    if (answer === undefined) byNode.set(node, (answer = isLeaving(server, node)))
    return answer
  }
}

type Parts = {
  readonly registry: Pick<Registry, 'entries' | 'onChange'>
  readonly placement: ModuleHandle<typeof placementState>
  readonly members: () => readonly Member[]
}
