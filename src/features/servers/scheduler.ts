import type { RaftStatus } from '../../cluster/raft/effects.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { StateReader } from '../cluster-state/reader.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../state/reconcile-loop.ts'
import { sameValue } from '../../std/same-value.ts'
import { coalescingMs } from './registry/coalescing.ts'
import type { Registry } from './registry/registry.ts'
import type { ReplicaIndex } from '../../model/server/replica-table.ts'
import { hasSharedVolume } from '../../model/server/volume.ts'
import { RolloutController } from './rollout/controller.ts'
import { recordAbsences } from './placement/absences.ts'
import { Liveness, type Contact } from './placement/core/liveness.ts'
import type { Assignment, PlanInput, PlanNode } from './placement/core/model.ts'
import { failureMemoryMs, plan } from './placement/core/planner.ts'
import { lateStartWaitMs, leaseWaitMs, readLeaseWaitMs } from './placement/leases.ts'
import {
  holdsState,
  nodesWithFiles,
  onRolloutTargets,
  planNode,
  planServers,
  replicaFacts,
  withFixedReplicas,
} from './placement/plan-input.ts'
import type { placementState } from './placement/state.ts'

/**
 * Runs the planner and the rollouts on the leader whenever their input changes, commits the result, and cleans up after
 * lost nodes.
 */
export class Scheduler {
  readonly #options: SchedulerOptions
  readonly #loop: ReconcileLoop
  #liveness = new Liveness()
  #rollouts: RolloutController
  #contacts: readonly Contact[] = []
  /** The term in which this node last caught up as leader. */
  #term = 0
  /** When this node first saw each revocation, on its monotonic clock. */
  #revokedAt = new Map<string, number>()
  /** The members that this process has had a link to, as leader or not. */
  readonly #everLinked = new Set<string>()
  /** Whether the last plan found a leaving replica. */
  #isMoving = false

  constructor(options: SchedulerOptions) {
    this.#options = options
    this.#rollouts = new RolloutController(options)
    this.#loop = new ReconcileLoop(() => this.#pass(), options)
  }

  /** The replicated state has changed. */
  trigger(): void {
    const { raft, registry } = this.#options
    if (raft()?.role === 'leader') this.#loop.trigger(debounceMs + coalescingMs(registry.entries.size))
  }

  /** Raft's status, a link, a drain or a disk may have changed. Plans only if it did. */
  observe(): void {
    const { state, isLinked } = this.#options
    for (const { node } of state.members())
      if (!this.#everLinked.has(node) && isLinked(node)) this.#everLinked.add(node)
    const raft = this.#options.raft()
    if (raft?.role !== 'leader') return
    if (raft.term !== this.#term || !sameValue(this.#contacts, this.#contactsOf(raft))) this.trigger()
  }

  /** A move may have been waiting for one of them. */
  sessionsEnded(): void {
    if (this.#isMoving) this.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { placement, registry, state, load, clock } = this.#options
    const raft = this.#options.raft()
    if (raft?.role !== 'leader') return
    if (raft.term !== this.#term) {
      await placement.barrier()
      this.#term = raft.term
      this.#liveness = new Liveness()
      this.#rollouts = new RolloutController(this.#options)
      return this.#loop.trigger()
    }
    this.#contacts = this.#contactsOf(raft)
    const { verdicts, recheckInMs } = this.#liveness.evaluate(this.#contacts, clock.monotonic())
    this.#loop.trigger(recheckInMs)
    const nodes = state.members().map((member, at) => ({
      ...planNode(member, registry),
      ...verdicts[at],
      load: load(member.node),
      isClosed: this.#options.isClosed?.(member.node) === true,
      isDiskFull: this.#contacts[at]?.isDiskFull === true,
    }))
    await recordAbsences(this.#options, nodes)
    const isAwaitingNodes = verdicts.some(({ isAwaited }) => isAwaited)
    if (!isAwaitingNodes) await this.#roll(nodes)
    await this.#place(nodes, { defersNewServers: isAwaitingNodes })
    await this.#cleanUp(nodes)
  }

  async #roll(nodes: readonly PlanNode[]): Promise<void> {
    const { state } = this.#options.registry
    const { decided, recheckInMs } = this.#rollouts.decideAll(() => this.#planInput(nodes))
    this.#loop.trigger(recheckInMs)
    if (decided.length > 0) await state.propose('decideRollouts', firstBatch(decided))
  }

  #planInput(nodes: readonly PlanNode[]): PlanInput {
    const { placement, registry, replicas, state, clock } = this.#options
    const placements = new Map(placement.tables.placements.entries())
    let pins: ReadonlySet<string> | undefined
    const allPins = (): string[] =>
      state.clientSessions().flatMap((session) => [...session.pins].map(([server, node]) => `${server}/${node}`))
    return {
      nodes: withFixedReplicas(registry, nodes),
      servers: planServers(registry, placements.keys()).map((server) =>
        onRolloutTargets(server, registry.entries.get(server.name), placements.get(server.name)),
      ),
      placements,
      now: Math.max(placement.logTime, clock.now()),
      ...replicaFacts(replicas),
      hasSessions: (server, node) => (pins ??= new Set(allPins())).has(`${server}/${node}`),
      holdsState: (server) => {
        const entry = registry.entries.get(server)
        return entry !== undefined && holdsState(entry, replicas().get(server)?.values() ?? [])
      },
      nodesWithFiles: (server) => nodesWithFiles(registry, server, this.#options.volumeClaim?.(server)?.node ?? null),
      hasLeaseEnded: () => false,
    }
  }

  async #place(nodes: readonly PlanNode[], { defersNewServers }: { defersNewServers: boolean }): Promise<void> {
    const { placement, registry, clock } = this.#options
    if (placement.tables.placements.size === 0 && planServers(registry, []).length === 0) return
    const input = this.#planInput(nodes)
    const { servers, placements } = input
    this.#isMoving = [...placements.values()].some(({ assignments }) =>
      assignments.some(({ state }) => state === 'leaving'),
    )
    const revokedBefore = this.#revokedAt
    this.#revokedAt = new Map()
    const planned = plan({
      ...input,
      servers: defersNewServers ? servers.filter(({ name }) => placements.has(name)) : servers,
      hasLeaseEnded: (server, assignment) => {
        const { node, epoch } = assignment
        // A node that starts late gets its whole lease from then on, to store what it holds.
        const key = `${server}/${node}/${epoch}/${this.#hasAppeared(node, nodes)}`
        const revokedAt = revokedBefore.get(key) ?? clock.monotonic()
        this.#revokedAt.set(key, revokedAt)
        const leftMs = revokedAt + this.#waitMs(server, assignment, nodes) - clock.monotonic()
        if (leftMs > 0) this.#loop.trigger(leftMs)
        return leftMs <= 0
      },
    })
    if ([...placements.values()].some(({ failures }) => failures.length > 0)) this.#loop.trigger(failureMemoryMs / 10)
    const changes = [...planned].map(([server, next]) => ({
      server,
      revision: placement.tables.placements.get(server)?.revision ?? 0,
      placement: next,
    }))
    if (changes.length > 0) await placement.propose('commit', firstBatch(changes))
  }

  /**
   * How long to wait after an exclusive replica's assignment is revoked, before it can do no more harm.
   * placement/leases.ts explains both kinds of lease.
   *
   * Normally that is the whole lease, because a server that is stopping may still save data. If the node is down and
   * the server has a volume, the shorter read lease is enough.
   *
   * A volume's node that has not appeared since this process started gets `lateStartWaitMs`. After a stop of all nodes,
   * it may hold the only copy of what its server saved at exit, and a takeover would discard that.
   */
  #waitMs(server: string, { node, epoch, leaseMs }: Assignment, nodes: readonly PlanNode[]): number {
    const { registry, volumeClaim } = this.#options
    const claim = hasSharedVolume(registry.entries.get(server)?.policy) && volumeClaim?.(server)
    const hasReadLease = Boolean(claim && claim.node === node && claim.epoch === epoch)
    if (hasReadLease && !this.#hasAppeared(node, nodes)) return lateStartWaitMs
    const isDown = (nodes.find(({ id }) => id === node)?.status ?? 'down') === 'down'
    return Math.min(leaseWaitMs(leaseMs), hasReadLease && isDown ? readLeaseWaitMs : Infinity)
  }

  /** False for a member that has been down for as long as this process has run. */
  #hasAppeared(node: string, nodes: readonly PlanNode[]): boolean {
    return this.#everLinked.has(node) || nodes.find(({ id }) => id === node)?.status !== 'down'
  }

  /**
   * A node that is down cannot withdraw its own records, and one with a full disk may not learn that it should. They
   * would keep a removed server's tools listed.
   */
  async #cleanUp(nodes: readonly PlanNode[]): Promise<void> {
    const { registry, state, deleteReplica } = this.#options
    const { profiles } = registry.state.tables
    const members = new Set<string>(state.members().map(({ node }) => node))
    const departed = profiles.keys().filter((node) => !members.has(node))
    const unable = nodes.filter(({ status, isDiskFull }) => status === 'down' || isDiskFull)
    const absent = new Set(unable.map(({ id }) => id).filter((id) => profiles.has(id)))
    const candidates = absent.size === 0 ? [] : state.replicas()
    const obsolete = candidates.filter((replica) => absent.has(replica.node) && this.#isObsolete(replica, absent))
    await Promise.all([
      ...departed.slice(0, cleanUpsMax).map((node) => registry.state.propose('forgetNode', { node })),
      ...obsolete.slice(0, cleanUpsMax).map(deleteReplica),
    ])
  }

  #isObsolete({ server, node }: Replica, absent: ReadonlySet<string>): boolean {
    const { registry, placement, replicas } = this.#options
    const entry = registry.entries.get(server)
    if (entry === undefined || entry.disabled) return true
    const assignments = placement.tables.placements.get(server)?.assignments
    if (assignments === undefined || assignments.some((each) => each.node === node)) return false
    return [...(replicas().get(server)?.values() ?? [])].some(
      (each) => each.status === 'ready' && !absent.has(each.node),
    )
  }

  /** The members in order, followed by nodes that Raft hears and the directory does not list yet. */
  #contactsOf(raft: RaftStatus): Contact[] {
    const { state, registry, isLinked, isDraining } = this.#options
    const heard = new Set([raft.id, ...raft.progress.filter(({ isActive }) => isActive).map(({ node }) => node)])
    const generations = new Map(state.members().map(({ node, generation }) => [node, generation]))
    return [...new Set([...generations.keys(), ...heard])].map((node) => ({
      id: node,
      isHeard: heard.has(node),
      isLinked: node === raft.id || isLinked(node),
      isDraining: isDraining(node),
      isDiskFull: this.#options.hasFullDisk?.(node) === true,
      hasProfile: registry.state.tables.profiles.get(node)?.generation === (generations.get(node) ?? -1),
    }))
  }
}

export type SchedulerOptions = LoopPorts & {
  readonly raft: () => RaftStatus | null
  readonly state: Pick<StateReader, 'members' | 'replicas' | 'clientSessions'>
  readonly registry: Registry
  readonly placement: ModuleHandle<typeof placementState>
  readonly replicas: ReplicaIndex
  readonly isLinked: (node: NodeId) => boolean
  readonly isDraining: (node: NodeId) => boolean
  readonly isClosed?: (node: NodeId) => boolean
  readonly hasFullDisk?: (node: NodeId) => boolean
  /** The assignment under which a process last claimed the server's volume. */
  readonly volumeClaim?: (server: string) => { readonly node: string | null; readonly epoch: number } | undefined
  readonly load: (node: NodeId) => number
  readonly deleteReplica: (replica: Replica) => Promise<unknown>
}

const debounceMs = 20
const cleanUpsMax = 128
