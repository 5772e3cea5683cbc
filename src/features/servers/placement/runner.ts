import type { LookupFunction } from 'node:net'
import type { RunningUpstreams } from '../../../mcp/upstream/upstreams.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { rolloutSettingsOf } from '../../../model/rollout-settings.ts'
import type { ServerPolicy } from '../../../model/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Registry, RegistryEntry, Runnable } from '../registry/registry.ts'
import { changedServers, type ReplicaIndex } from '../registry/replica-index.ts'
import type { Step, Turn } from '../rollout/core/model.ts'
import { isRolloutHost, turnOn } from '../rollout/entry.ts'
import type { Assignment } from './core/model.ts'
import { Leases } from './leases.ts'
import type { Timer } from '../../../std/clock.ts'
import { Reporter, startFailuresMax } from './reporter.ts'
import { Retirements } from './retirements.ts'
import type { placementState } from './state.ts'
import {
  differsBySecrets,
  runsAlike,
  Supervisor,
  type Gate,
  type ReplicaSpec,
  type SupervisorOptions,
} from './supervisor.ts'

/**
 * Decides which version of each server this node runs, from the registry, the assignments and the rollouts. It reads only local
 * state, so replicas keep running without a quorum; exclusive ones do so until their lease ends.
 */
export class Runner {
  readonly supervisor: Supervisor
  readonly #options: RunnerOptions
  readonly #leases: Leases
  readonly #reporter: Reporter
  readonly #retirements: Retirements
  readonly #changedServers: () => string[]
  /** Servers that are published as failed although they do not run here, with the reason. */
  readonly #placeholders = new Map<ServerName, string>()
  /** Servers whose last assignment here was `leaving`. */
  readonly #moved = new Set<ServerName>()
  #plannerWait: Timer | null = null
  #isWithoutPlanner = false
  #isActive = false

  constructor(options: RunnerOptions) {
    const { upstreams, clock } = options
    const recheck = (name: ServerName): void => this.#reconcile([name])
    this.#options = options
    this.#changedServers = changedServers(options.replicas)
    this.#leases = new Leases({ ...options, changed: (names) => this.#reconcile(names as ServerName[]) })
    this.#retirements = new Retirements({ clock, recheck, hasSessions: (name) => upstreams.hasSessions(name) })
    this.#reporter = new Reporter({
      ...options,
      isGone: (name) => this.supervisor.running(name) === undefined && !this.supervisor.stopping.has(name),
    })
    this.supervisor = new Supervisor({
      ...options,
      changed: recheck,
      failed: options.replacementFailed,
      started: (name) => this.#reporter.startFailures.delete(name),
    })
    // Without names, a node's profile or the feature level has changed.
    const changed = (names: string[]): void =>
      names.length > 0 ? this.#reconcile(names as ServerName[]) : this.reconcile()
    options.registry.onChange((changes) => changed(changes.map(({ name }) => name)))
    options.placement.watch(({ keys }) => changed([...keys.placements]))
  }

  /** Call once leftover processes are reaped and the stored state is loaded. */
  start(): void {
    this.#isActive = true
    this.reconcile()
  }

  stop(): void {
    this.#isActive = false
    this.#plannerWait?.cancel()
    this.#leases.stop()
    this.#reporter.stop()
    this.#retirements.stop()
    this.supervisor.stop()
  }

  /** Whether this node's replica record of the server should be kept. */
  isPublished(name: ServerName): boolean {
    return !this.#isActive || this.#options.upstreams.has(name) || this.#placeholders.has(name)
  }

  /** Whether a drain should wait, because a replica here may still be handed over or has sessions to finish. */
  get hasReplicasToMove(): boolean {
    const { upstreams } = this.#options
    return [...this.supervisor.names(), ...this.supervisor.stopping.keys()].some(
      (name) =>
        (this.#assignment(name)?.state ?? 'stranded') !== 'stranded' ||
        (this.#awaitsSessions && this.#isServedElsewhere(name) && upstreams.hasSessions(name) === true),
    )
  }

  stopped(name: ServerName): Promise<void> {
    return this.supervisor.stopping.get(name) ?? Promise.resolve()
  }

  recordStart(name: ServerName, outcome: 'ready' | 'failed'): void {
    if (this.supervisor.running(name) === undefined) return
    const { startFailures } = this.#reporter
    startFailures.set(name, outcome === 'ready' ? 0 : (startFailures.get(name) ?? 0) + 1)
    this.#reporter.trigger()
  }

  /** The replica has failed. That ends a rollout which has already replaced it. */
  recordFailure(name: ServerName, reason: string): void {
    const entry = this.#options.registry.entries.get(name)
    const step = entry?.rollout?.steps.find(({ node }) => node === this.#options.node)
    const running = this.supervisor.running(name)
    if (entry === undefined || running === undefined || step?.replaces !== 'ready') return
    if (turnOn(entry, step.node) !== 'next' || keepsProcess(entry, running)) return
    this.#reportStep(entry, 'failed', reason)
    this.#reporter.trigger()
  }

  /** The published replicas or the leader may have changed. */
  replicasChanged(): void {
    this.#reconcile(this.#changedServers() as ServerName[])
  }

  /** Looks at every server, so it is only for changes that may affect them all. */
  reconcile(): void {
    const { entries } = this.#options.registry
    this.#reconcile(
      new Set([...this.supervisor.names(), ...this.#placeholders.keys(), ...entries.keys()] as ServerName[]),
    )
  }

  #reconcile(names: Iterable<ServerName>): void {
    if (!this.#isActive) return
    const { registry, publishFailure, changed } = this.#options
    for (const name of names) {
      const entry = registry.entries.get(name)
      const before = this.#placeholders.get(name)
      const reason = entry === undefined ? this.#forget(name) : this.#converge(entry)
      if (reason === null) this.#placeholders.delete(name)
      else this.#placeholders.set(name, reason)
      if (entry !== undefined && reason !== null && reason !== before) publishFailure(entry.policy, reason)
    }
    changed()
    this.#reporter.trigger()
  }

  /** Returns the reason for a placeholder, if the server needs one. */
  #converge(entry: RegistryEntry): string | null {
    const { name } = entry
    const turn = turnOn(entry, this.#options.node)
    const version = (turn === 'previous' ? entry.update?.previous : entry.update?.next) ?? entry
    const wanted = this.#shouldRun(entry, version) ? version.resolve() : null
    if (wanted instanceof OperatingError) {
      if (turn === 'trial') {
        this.#reportStep(entry, 'failed', wanted.message)
        return null
      }
      this.#remove(name, entry)
      this.#reporter.startFailures.set(name, startFailuresMax)
      return wanted.message
    }
    if (wanted !== null) this.#run(entry, wanted, turn)
    else if (this.#staysForSessions(entry)) this.supervisor.hold(name)
    else return this.#withdraw(entry)
    return null
  }

  /**
   * Feature level 1 has no planner, so every eligible node runs the server. A new cluster only passes through that level, and
   * its extra copies would take writes that are lost when the first plan stops them.
   */
  #staysWithoutPlanner(): boolean {
    this.#plannerWait ??= this.#options.clock.after(plannerWaitMs, () => {
      this.#isWithoutPlanner = true
      this.reconcile()
    })
    return this.#isWithoutPlanner
  }

  #shouldRun(entry: RegistryEntry, version: RegistryEntry): boolean {
    const { node, labels, placement, isMember } = this.#options
    const { name, disabled, placement: policy } = entry
    if (disabled || version.exclusion({ id: node, labels }) !== null) return false
    if (isRolloutHost(entry, node)) return true
    if (version !== entry && entry.exclusion({ id: node, labels }) !== null) return false
    if (policy.replicas === null) return true
    const assignment = this.#assignment(name)
    if (assignment?.state === 'stopping') return false
    if (policy.exclusive) return assignment !== undefined && this.#leases.remainingMs(name, assignment.epoch) > 0
    if (!placement.isEnabled) return isMember() && this.#staysWithoutPlanner()
    if (placement.tables.placements.has(name)) return assignment !== undefined
    return this.supervisor.running(name) !== undefined
  }

  #run(entry: RegistryEntry, { server, links }: Runnable, turn: Turn | null): void {
    const { name, source, restartedAt, placement, rollout } = entry
    const assignment = this.#assignment(name)
    const hasTurn = turn === 'trial' || turn === 'next'
    const epoch = placement.exclusive ? (assignment?.epoch ?? 0) : 0
    const rolledAt = hasTurn && rollout?.kind === 'restart' ? rollout.id : 0
    const spec = { server, links, source, restartedAt, epoch, rolledAt }
    if (assignment?.state === 'leaving') this.#moved.add(name)
    else this.#moved.delete(name)
    this.#retirements.cancel(name)
    this.supervisor.run(spec, this.#gate(entry, spec, turn))
    if (!hasTurn) return
    const attempt = this.supervisor.attempt(name)
    if (attempt === undefined) this.#reportStep(entry, this.#options.upstreams.isDraining(name) ? 'draining' : 'done')
    else if (attempt.failure !== null) this.#reportStep(entry, 'failed', attempt.failure)
  }

  /** What a replacement must prove before the running process is given up. */
  #gate(entry: RegistryEntry, spec: ReplicaSpec, turn: Turn | null): Gate | null {
    const { upstreams, placement } = this.#options
    const { name, source, rollout } = entry
    const { healthyMs } = rolloutSettingsOf(spec.server)
    if (source === 'mounted' || placement.featureLevel < 3) return null
    if (turn === 'trial') return { healthyMs: keepsProcess(entry, spec) ? 0 : healthyMs, rollout: rollout?.id ?? null }
    const current = this.supervisor.running(name)
    if (current?.epoch !== spec.epoch || spec.restartedAt > current.restartedAt) return null
    if (upstreams.status(name)?.status !== 'ready') return null
    if (source === 'file' || differsBySecrets(current.server, spec.server)) return { healthyMs, rollout: null }
    // A rollback, or a node that missed the rollout: the version is already proven.
    return rollout === undefined || spec.epoch > 0 ? null : { healthyMs: 0, rollout: null }
  }

  /** A replica that has only moved stays until its last session ends. One whose definition changed has `drainMs`. */
  #staysForSessions(entry: RegistryEntry): boolean {
    const { node, labels } = this.#options
    const { name, policy, placement, disabled, restartedAt } = entry
    const running = this.supervisor.running(name)
    if (running === undefined || running.epoch > 0 || placement.exclusive || disabled) return false
    if (!this.#awaitsSessions || restartedAt > running.restartedAt) return false
    // A guard stops a replica at once; a label does not.
    const { where } = entry.update && !entry.rollout?.isPlaced ? placement : policy.placement
    if (entry.exclusion({ id: node, labels: { ...labels, ...where } }) !== null) return false
    const resolved = this.#moved.has(name) ? entry.resolve() : null
    const isMove = resolved !== null && 'server' in resolved && runsAlike(running.server, resolved.server)
    return this.#retirements.keeps(name, isMove ? Infinity : rolloutSettingsOf(policy).drainMs)
  }

  #withdraw(entry: RegistryEntry): string | null {
    this.#remove(entry.name, entry)
    if (entry.disabled || entry.placement.replicas === null) return null
    // The last record keeps the server's tools listed while it moves.
    if (!this.#options.replicas().get(entry.name)?.get(this.#options.node)?.offer) return null
    return this.#isServedElsewhere(entry.name) ? null : 'stopped on this node; waiting for a lease or a replacement'
  }

  #remove(name: ServerName, entry: RegistryEntry | undefined): void {
    const epoch = this.supervisor.running(name)?.epoch ?? 0
    const isExclusive = epoch > 0 || entry?.placement.exclusive === true
    this.#reporter.startFailures.delete(name)
    this.#retirements.cancel(name)
    this.#moved.delete(name)
    this.supervisor.remove(name, isExclusive ? this.#leases.remainingMs(name, epoch) : null)
  }

  #forget(name: ServerName): null {
    this.#remove(name, undefined)
    this.#reporter.forget(name)
    this.supervisor.forget(name)
    return null
  }

  #reportStep({ name, rollout }: RegistryEntry, state: Step['state'], reason = ''): void {
    const { steps } = this.#reporter
    const known = steps.get(name)
    if (rollout === undefined || (known?.id === rollout.id && known.state === 'failed')) return
    steps.set(name, { name, id: rollout.id, node: this.#options.node, state, reason: reason.slice(0, reasonLengthMax) })
  }

  get #awaitsSessions(): boolean {
    return this.#options.placement.featureLevel >= 3 && this.#options.awaitsSessions()
  }

  #isServedElsewhere(name: ServerName): boolean {
    const replicas = [...(this.#options.replicas().get(name)?.values() ?? [])]
    return replicas.some(({ node, status }) => node !== this.#options.node && status === 'ready')
  }

  #assignment(name: string): Assignment | undefined {
    const { placement, node } = this.#options
    return placement.tables.placements.get(name)?.assignments.find((each) => each.node === node)
  }
}

const plannerWaitMs = 5000

export type RunnerOptions = LoopPorts & {
  readonly node: NodeId
  /** Includes `node`. */
  readonly labels: Readonly<Record<string, string>>
  readonly registry: Pick<Registry, 'entries' | 'onChange' | 'state'>
  readonly placement: ModuleHandle<typeof placementState>
  readonly upstreams: SupervisorOptions['upstreams'] &
    Pick<RunningUpstreams, 'has' | 'status' | 'hasSessions' | 'isDraining'>
  readonly replicas: ReplicaIndex
  readonly guardedLookup: LookupFunction
  /** Whether the state lists this node. Before that, the cluster's feature level is unknown. */
  readonly isMember: () => boolean
  /** False once this node is stopping, or its drain has run out of time. */
  readonly awaitsSessions: () => boolean
  readonly publishFailure: (server: ServerPolicy, reason: string) => void
  readonly replacementFailed: SupervisorOptions['failed']
  /** Servers may have been replaced or withdrawn. */
  readonly changed: () => void
}

const reasonLengthMax = 500

/** Whether an update changes only settings that need no new process. */
function keepsProcess({ update }: RegistryEntry, { server }: Runnable): boolean {
  const previous = update?.previous.resolve()
  return previous !== undefined && 'server' in previous && runsAlike(previous.server, server)
}
