import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { Collision } from '../../../mcp/routing/public-lists.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { causeOf, isSleeping, phaseOf, type Cause, type Phase, type Replica } from '../../../model/server/replica.ts'
import { isCounted, type Placement, type PlanNode } from '../placement/core/model.ts'
import { explainExclusions } from '../placement/core/node-pool.ts'
import { describeOutage, type ApiOutage } from '../apis/outages.ts'
import { isRolloutHost } from '../registry/during-update.ts'
import { nodeDown } from '../registry/state/replicas.ts'
import { rolloutViewOf } from '../rollout/views.ts'
import type { ServerView } from './operations.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { Absence } from '../placement/state.ts'
import { outageSubject } from '../outages/reports.ts'

/** The servers of the cluster as this node sees them, sorted by name. */
export function serverViews(
  parts: ServerViewParts,
  isWanted: (name: ServerName) => boolean = () => true,
): ServerView[] {
  const names = new Set([...parts.registry.entries.keys(), ...parts.replicas().keys()] as ServerName[])
  return [...names]
    .filter(isWanted)
    .sort()
    .flatMap((name) => serverView(name, parts) ?? [])
}

type ObservedServer = ServerView & { isNew: boolean; hasFailedToStart: boolean }

/** The part of `serverViews` that alerts check. A server with a healthy replica that serves is left out. */
export function troubledServers(parts: ServerViewParts): ObservedServer[] {
  return serversUnless(parts, (name) => parts.routingOf(name).some(isSound))
}

/** Also the servers that serve with fewer replicas than they should. */
export function impairedServers(parts: ServerViewParts): ObservedServer[] {
  return serversUnless(parts, (name) => {
    const replicas = parts.routingOf(name)
    return replicas.length > 0 && replicas.every(isSound) && !parts.placementOf(name)?.pending
  })
}

/** The servers whose calls all fail, although they run and are healthy. */
export function failingServers(parts: ServerViewParts): { server: string; since: number }[] {
  const subjects = parts.failingSubjects()
  if (subjects.size === 0) return []
  const isReported = (name: ServerName): boolean =>
    subjects.has(outageSubject(name, parts.registry.entries.get(name)?.revision))
  return serverViews(parts, isReported).flatMap(({ name, callsFailingSince }) =>
    callsFailingSince === null ? [] : [{ server: name, since: callsFailingSince }],
  )
}

function serversUnless(parts: ServerViewParts, isFine: (name: ServerName) => boolean): ObservedServer[] {
  const isNew = (name: string): boolean =>
    [...(parts.replicas().get(name)?.values() ?? [])].every(({ offer }) => offer === null)
  const isWanted = (name: ServerName): boolean =>
    !parts.replicas().has(name) || !isFine(name) || parts.outageOf(name) !== undefined
  const hasFailedToStart = (name: string): boolean => isNew(name) && (parts.placementOf(name)?.failures.length ?? 0) > 0
  return serverViews(parts, isWanted).map((view) =>
    Object.assign(view, { isNew: isNew(view.name), hasFailedToStart: hasFailedToStart(view.name) }),
  )
}

const isSound = ({ isServing, health }: Pick<ReplicaView, 'isServing' | 'health'>): boolean =>
  isServing && health === 'healthy'

/** Combines a server's definition, placement, published replicas and this node's routing state. Asks no other node. */
export function serverView(name: ServerName, parts: ServerViewParts): ServerView | undefined {
  const entry = parts.registry.entries.get(name)
  const published = parts.replicas().get(name)
  if (entry === undefined && published === undefined) return undefined
  const placement = parts.placementOf(name)
  const pending = entry === undefined || entry.disabled ? null : pendingOf(entry, parts)
  const movedFrom = formerNodes([...(published?.values() ?? [])], placement, pending)
  // Routing and the catalog are rebuilt on demand, which a server that was just registered does not need.
  const routing = new Map(published && parts.routingOf(name).map((state) => [state.node, state]))
  const apiOutage = parts.outageOf(name)
  const outage = apiOutage && describeOutage(apiOutage)
  const openBreakers = shownBreakers(name, [...routing.values()], parts)
  const replicas = [...(published?.values() ?? [])].map((replica): ReplicaView => {
    const { health = 'unknown', breaker = 'closed', isServing = false, reason = '' } = routing.get(replica.node) ?? {}
    const reported = replicaStatus(replica, parts)
    const openOn = (isServing && openBreakers.get(replica.node)) || []
    const trouble = outage ?? (openOn.length === 0 ? '' : `its circuit breaker is open on ${openOn.join(', ')}`)
    const absent = reported.status === 'stopped' ? 'stopped' : 'failed'
    return {
      ...reported,
      isServing,
      reason: isServing || reported.status === 'starting' ? reported.reason || trouble : reported.reason || reason,
      phase: parts.reachable(replica.node) ? shownPhase(replica, placement, movedFrom) : absent,
      cause: parts.reachable(replica.node) ? shownCause(replica) : 'unreachable',
      health: health === 'healthy' && trouble !== '' ? 'unhealthy' : health,
      breaker,
      placement: placementReason(replica.node, placement, entry),
    }
  })
  const catalog = published && parts.catalog()
  const lists = catalog?.servers.get(name)
  const hidden = (catalog && hiddenEntries(catalog).get(name)) ?? []
  const statuses = replicas.filter(({ node }) => !movedFrom.includes(node)).map(statusForServer)
  const status = statusOrder.find((each) => statuses.includes(each)) ?? 'pending'
  const isServing = replicas.some((replica) => replica.isServing)
  const serverHealth = healthOrder.find((each) => replicas.some((replica) => replica.health === each)) ?? 'unknown'
  // Any other server has a problem of its own, which says more.
  const seemsFine = isServing && serverHealth !== 'unhealthy' && entry?.disabled === false
  const failingSince = seemsFine ? parts.failingSubjects().get(outageSubject(name, entry.revision)) : undefined
  const isFormer = (node: string): boolean => isUnassigned(node, placement, entry)
  const desired = entry?.rollout?.status === 'running' ? (entry.update?.next ?? entry) : entry
  return {
    name,
    status: entry?.disabled === true && status !== 'ready' ? 'disabled' : status,
    isServing,
    problem: isServing ? null : entry?.disabled === true ? 'it is disabled' : problemOf(replicas, pending, isFormer),
    replicas,
    tools: lists?.tools.entries.length ?? 0,
    resources: lists?.resources.entries.length ?? 0,
    resourceTemplates: lists?.resourceTemplates.entries.length ?? 0,
    prompts: lists?.prompts.entries.length ?? 0,
    hidden: hidden.map(({ path, list, name: there, own, shown }) => ({ path, list, name: there, own, shown })),
    source: entry?.source ?? 'file',
    disabled: entry?.disabled ?? false,
    health: serverHealth,
    callsFailingSince: failingSince ?? null,
    refusals: [],
    desiredReplicas: desired?.placement.replicas ?? null,
    pending,
    domains: entry?.policy.domains ?? [],
    capabilities: entry?.policy.capabilities ?? {},
    metadata: entry?.policy.metadata ?? {},
    version: entry?.version ?? null,
    rollout: rolloutViewOf(entry, (index) => absentHosts(parts, name, index)),
  }
}

/** The server's nodes that have been down since before this log index, except for those that announced their stop. */
function absentHosts({ absences, reachable, absenceOf }: ServerViewParts, server: string, index: number): string[] {
  return absences()
    .filter(([, { since, servers }]) => since < index && servers.includes(server))
    .map(([node]) => node as NodeId)
    .filter((node) => !reachable(node) && absenceOf(node) !== 'stopped')
}

/**
 * For each replica, the other nodes whose circuit breaker for it is open. The map is empty in one case. One caller's
 * errors can make each node open the breaker of its own replica, though never that of its last one. Every replica then
 * has an open breaker somewhere, although every node still has a replica to call. Showing those breakers would suggest
 * an outage that no caller sees.
 */
function shownBreakers(
  name: ServerName,
  states: ReturnType<ServerViewParts['routingOf']>,
  parts: Pick<ServerViewParts, 'openBreakers'>,
): ReadonlyMap<string, readonly NodeId[]> {
  const running = states.filter((state) => isSound(state) || state.breaker !== 'closed')
  const open = new Map(states.map(({ node }) => [node, parts.openBreakers(name, node as NodeId)]))
  const openOn = ({ node }: { readonly node: string }): readonly NodeId[] => open.get(node) ?? []
  const coverAll = running.filter(isSound).every((state) => openOn(state).length > 0)
  const hasNoneLeft = (other: NodeId): boolean => running.every((state) => openOn(state).includes(other))
  return coverAll && !running.flatMap(openOn).some(hasNoneLeft) ? new Map() : open
}

export type ServerViewParts = {
  readonly node: NodeId
  readonly registry: Registry
  readonly replicas: ReplicaIndex
  readonly placementOf: (server: string) => Placement | undefined
  readonly absences: () => readonly (readonly [node: string, absence: Absence])[]
  readonly routingOf: (
    server: ServerName,
  ) => readonly Pick<ReplicaView, 'node' | 'health' | 'breaker' | 'isServing' | 'reason'>[]
  readonly nodes: () => readonly PlanNode[]
  readonly catalog: () => Catalog
  /** The other nodes whose circuit breaker for the replica is open. */
  readonly openBreakers: (server: ServerName, node: NodeId) => readonly NodeId[]
  /** Set if an HTTP API counts as down, although its replicas take calls. */
  readonly outageOf: (server: ServerName) => ApiOutage | undefined
  /** The subjects whose calls all fail, each with the time of its first report. */
  readonly failingSubjects: () => ReadonlyMap<string, number>
  /** Set if the node has ended its calls on purpose. */
  readonly absenceOf: (node: NodeId) => 'drained' | 'stopped' | null
  /** True for this node too. */
  readonly reachable: (node: NodeId) => boolean
}

type ReplicaView = ServerView['replicas'][number]

/** Per server; the log lists the rest. */
const hiddenShownMax = 100
const causesShownMax = 3
const statusOrder = ['ready', 'sleeping', 'starting', 'failed'] as const
const healthOrder = ['healthy', 'unknown', 'unhealthy', 'disconnected'] as const

const hiddenByCatalog = new WeakMap<Catalog, Map<string, Collision[]>>()

function hiddenEntries(catalog: Catalog): ReadonlyMap<string, readonly Collision[]> {
  let byServer = hiddenByCatalog.get(catalog)
  if (byServer !== undefined) return byServer
  hiddenByCatalog.set(catalog, (byServer = new Map<string, Collision[]>()))
  for (const collision of catalog.collisions) {
    const hidden = byServer.get(collision.hidden) ?? []
    if (hidden.length < hiddenShownMax) hidden.push(collision)
    byServer.set(collision.hidden, hidden)
  }
  return byServer
}

function replicaStatus(
  { node, transport, status, reason, priority }: Replica,
  parts: ServerViewParts,
): Omit<ReplicaView, 'isServing' | 'phase' | 'cause' | 'health' | 'breaker' | 'placement'> {
  const absence = parts.absenceOf(node)
  if (absence === 'stopped' || (absence === 'drained' && status === 'ready'))
    return { node, transport, status: absence, reason: `its node is ${absence}`, priority }
  if (!parts.reachable(node))
    return {
      node,
      transport,
      status: 'failed',
      reason: `its node can not be reached from node ${parts.node}`,
      priority,
    }
  if (isSleeping({ status, reason })) return { node, transport, status: 'sleeping', reason: '', priority }
  return { node, transport, status, reason, priority }
}

/** A process that runs where no call can get to it does not make its server ready. */
function statusForServer({ status, health }: ReplicaView): ReplicaView['status'] {
  return health === 'disconnected' ? 'failed' : status
}

/** A replica that has tried to run says more than one that has only been stopped, so it comes first. */
function problemOf(
  replicas: readonly ReplicaView[],
  pending: ServerView['pending'],
  isFormer: (node: string) => boolean,
): string {
  const nodesByReason = new Map<string, string[]>()
  for (const { node, reason } of replicas.toSorted((a, b) => Number(isFormer(a.node)) - Number(isFormer(b.node)))) {
    const text = reason || 'it is starting'
    nodesByReason.set(text, [...(nodesByReason.get(text) ?? []), node])
  }
  const causes = [...nodesByReason]
    .slice(0, causesShownMax)
    .map(([reason, nodes]) => `on ${nodes.join(', ')}: ${reason}`)
  return [...causes, ...(pending === null ? [] : [pending.reason])].join('; ') || 'no node runs it'
}

/** The nodes that have stopped the server for a successor that exists or is on its way. Nothing has failed there. */
function formerNodes(
  replicas: readonly Replica[],
  placement: Placement | undefined,
  pending: ServerView['pending'],
): string[] {
  const isAssigned = (node: NodeId): boolean =>
    placement?.assignments.some((each) => each.node === node && each.state !== 'stopping') ?? true
  const former = replicas.filter((replica) => causeOf(replica) === 'moved' && !isAssigned(replica.node))
  return pending?.blocked === false || former.length < replicas.length ? former.map(({ node }) => node) : []
}

/** A node that was down and is reachable again has yet to report its replicas. */
function shownCause(replica: Replica): Cause | null {
  return replica.reason === nodeDown ? 'unreported' : causeOf(replica)
}

function shownPhase(replica: Replica, placement: Placement | undefined, movedFrom: readonly string[]): Phase {
  if (movedFrom.includes(replica.node)) return 'stopping'
  const isStopping = placement?.assignments.some(({ node, state }) => node === replica.node && state === 'stopping')
  return isStopping === true && replica.status !== 'ready' ? 'stopping' : phaseOf(replica)
}

function isUnassigned(node: string, placement: Placement | undefined, entry: RegistryEntry | undefined): boolean {
  return placement?.assignments.every((each) => each.node !== node) === true && !(entry && isRolloutHost(entry, node))
}

function placementReason(node: string, placement: Placement | undefined, entry: RegistryEntry | undefined): string {
  const assignment = placement?.assignments.find((each) => each.node === node)
  if (assignment === undefined && entry !== undefined && isRolloutHost(entry, node))
    return `runs version ${entry.version}`
  if (placement === undefined) return 'runs on every eligible node'
  if (assignment === undefined) return 'no longer assigned to this node'
  return assignment.state === 'stopping' ? `stopping: ${assignment.reason}` : assignment.reason
}

function pendingOf(entry: RegistryEntry, parts: ServerViewParts): ServerView['pending'] {
  const published = parts.replicas().get(entry.name)
  const placement = parts.placementOf(entry.name)
  if (placement?.pending) return { ...placement.pending, blocked: placement.assignments.every(isCounted) }
  if (placement !== undefined) {
    const late = placement.assignments.filter((each) => isCounted(each) && published?.has(each.node) !== true)
    const reason = `waiting for ${late.map(({ node }) => node).join(', ')} to start it`
    return late.length === 0 ? null : { count: late.length, reason, blocked: false }
  }
  if (published !== undefined) return null
  const count = entry.placement.replicas ?? 1
  const exclusions = parts.nodes().map((node) => {
    return [node.id, entry.exclusion(node) ?? (node.status === 'down' ? 'down' : '')] as const
  })
  const blocked = exclusions.every(([, reason]) => reason !== '')
  return { count, reason: blocked ? explainExclusions(exclusions) : 'waiting to be placed and started', blocked }
}
