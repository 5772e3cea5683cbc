import { effectiveAffinity } from '../../../model/server/routing-policy.ts'
import { writingToolsOf } from '../../../mcp/routing/writing-tools.ts'
import type { Member } from '../../../model/cluster/member.ts'
import { acceptsCalls, type Replica } from '../../../model/server/replica.ts'
import { hasSharedVolume } from '../../../model/server/volume.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { Placement, PlanInput, PlanNode, PlanServer } from './core/model.ts'
import { removalsOf } from '../registry/state/removed.ts'

/**
 * Translates the registry into the planner's terms. A server in `placed` is planned down to zero if it is removed,
 * disabled or has no `placement.replicas`.
 */
export function planServers({ entries }: Pick<Registry, 'entries'>, placed: Iterable<string>): PlanServer[] {
  const servers = new Map<string, PlanServer>()
  for (const name of placed) servers.set(name, { ...unwanted, name })
  for (const entry of entries.values())
    if (!entry.disabled && entry.placement.replicas !== null) servers.set(entry.name, planServer(entry))
  return [...servers.values()]
}

/** What the planner asks about published replicas. It checks their nodes by itself. */
export function replicaFacts(replicas: ReplicaIndex): Required<Pick<PlanInput, 'isReady' | 'hasServed' | 'problemOf'>> {
  const find = (server: string, node: string): Replica | undefined => replicas().get(server)?.get(node)
  return {
    isReady(server, node) {
      const replica = find(server, node)
      return replica !== undefined && acceptsCalls(replica, 'serving')
    },
    hasServed: (server, node) => (find(server, node)?.offer ?? null) !== null,
    problemOf: (server, node) => find(server, node)?.reason ?? '',
  }
}

export function planNode({ node, labels }: Member, { state }: Pick<Registry, 'state'>): PlanNode {
  const capacity = state.tables.profiles.get(node)?.capacity ?? {}
  return { id: node, labels: { ...labels, node }, capacity, status: 'up', load: 0, isStable: true }
}

export function withFixedReplicas({ entries }: Pick<Registry, 'entries'>, nodes: readonly PlanNode[]): PlanNode[] {
  const fixed = [...entries.values()].filter(({ disabled, placement }) => !disabled && placement.replicas === null)
  return nodes.map((node) => ({
    ...node,
    fixedReplicas: fixed.filter((entry) => entry.exclusion(node) === null).length,
  }))
}

export function planServer({ name, placement, policy, exclusion, rollout }: RegistryEntry): PlanServer {
  const toolResources = Object.values(policy.tools).map(({ resources }) => resources)
  return {
    name,
    replicas: placement.replicas ?? 0,
    spread: placement.spread,
    leaseMs: placement.exclusive ? placement.leaseMs : 0,
    resources: placement.resources,
    toolResources: toolResources.filter((amounts) => Object.keys(amounts).length > 0),
    skipsBalancing: rollout?.status === 'running',
    exclusion,
  }
}

/** Once a rollout has switched the placement, the planner may use only the nodes that the rollout chose. */
export function onRolloutTargets(server: PlanServer, entry?: RegistryEntry, placement?: Placement): PlanServer {
  const rollout = entry?.update && entry.rollout
  if (rollout?.isPlaced !== true) return server
  const leaving = placement?.assignments.filter(({ state }) => state === 'leaving').map(({ node }) => node) ?? []
  const allowed = new Set([...rollout.targets, ...leaving])
  const reason = `not chosen for version ${rollout.version}`
  return { ...server, exclusion: (node) => server.exclusion(node) ?? (allowed.has(node.id) ? null : reason) }
}

/**
 * Whether a move would lose state that callers rely on beyond a session. That holds for a stdio server with writing
 * tools if it has one replica, or if each caller has its own. Other replicas already differ between sessions, and a
 * move waits for those.
 */
export function holdsState(
  { policy, placement }: Pick<RegistryEntry, 'policy' | 'placement'>,
  replicas: Iterable<Pick<Replica, 'offer'>>,
): boolean {
  // With `isolation: session`, a caller without a session has a process too, and no move can wait for that to end.
  const isPerCaller = effectiveAffinity(policy) === 'principal' || sharingOf(policy).keepsSessionState
  if (policy.transport !== 'stdio' || (placement.replicas !== 1 && !isPerCaller)) return false
  // An entry with `lostState` does not take the server's word that a tool only reads.
  return Boolean(policy.lostState) || writingToolsOf(policy, replicas).length > 0
}

/**
 * The node that last used the server's volume, or else the nodes that ran a removed server of this name. Files outside
 * a volume stay there, so after `server enable` or `server restore` the server finds them only on those nodes.
 */
export function nodesWithFiles(
  { state, entries }: Pick<Registry, 'state' | 'entries'>,
  server: string,
  volumeNode: string | null,
): readonly string[] {
  if (volumeNode !== null && hasSharedVolume(entries.get(server)?.policy)) return [volumeNode]
  const removals = removalsOf(state.tables, server)
  const removed = removals.find(({ restored }) => restored === 'server') ?? removals[0]
  const { sandbox, package: code } = removed?.registered.policy ?? {}
  return sandbox || code ? (removed?.surroundings?.hosts ?? []) : []
}

const unwanted = { replicas: 0, spread: null, leaseMs: 0, resources: {}, toolResources: [], exclusion: () => null }
