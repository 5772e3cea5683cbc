import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { NamedUnits } from '../../../mcp/calls/named-units.ts'
import type { LookupFunction } from 'node:net'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { reasonFor } from '../../../model/server/replica.ts'
import { rolloutSettingsOf } from '../../../model/server/rollout-settings.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { Gate } from '../../../replica/model.ts'
import { confinesMore, differsBySecrets, runsAlike, satisfies, type ReplicaSpec } from '../../../replica/spec.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Registry, RegistryEntry, Runnable } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import { hasSharedVolume } from '../../../model/server/volume.ts'
import type { Step, Turn } from '../registry/core/rollout.ts'
import { isRolloutHost, turnOn } from '../registry/during-update.ts'
import { boundsChange, withBoundsOf } from './core/bounds.ts'
import type { Assignment } from './core/model.ts'
import { killAfterLeaseMs, Leases } from './leases.ts'
import { Reporter } from './reporter.ts'
import type { placementState } from './state.ts'

/**
 * Decides which version of each server this node runs, from the registry, the assignments and the rollouts. It reads
 * only local state, so replicas keep running without a quorum; exclusive ones do so until their lease ends. It tells
 * each replica what is wanted, and keeps no record of what the replica is doing.
 */
export class Runner {
  readonly leases: Leases
  readonly #options: RunnerOptions
  readonly #reporter: Reporter
  /** Servers whose last assignment here was `leaving`. */
  readonly #moved = new Set<ServerName>()
  #isActive = false

  constructor(options: RunnerOptions) {
    this.#options = options
    this.leases = new Leases({
      ...options,
      hasVolume: (name) => hasSharedVolume(options.registry.entries.get(name)?.policy),
      changed: (names) => this.#reconcile(names as ServerName[]),
    })
    this.#reporter = new Reporter(options)
    options.upstreams.onChange((name) => this.#reconcile([name]))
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
    this.leases.stop()
    this.#reporter.stop()
    for (const replica of this.#options.upstreams.all()) replica.command({ kind: 'hold' })
  }

  /** Whether this node's replica record of the server should be kept. */
  isPublished(name: ServerName): boolean {
    return !this.#isActive || Boolean(this.#options.upstreams.get(name)?.state.published)
  }

  /**
   * Whether a drain should wait, because a replica here may still be handed over or has sessions to finish. A lease is
   * awaited even after its process has exited: unless the node returns it, the successor must wait for it to run out.
   * One that has run out is not awaited, because a node with a full disk may never learn that the server has moved.
   */
  get hasReplicasToMove(): boolean {
    return this.#options.upstreams.all().some(({ name, state }) => {
      const assignment = this.#assignment(name)
      const isMovable = assignment !== undefined && assignment.state !== 'stranded'
      if (state.instances.size === 0) return isMovable && this.leases.remainingMs(name, assignment.epoch) > 0
      if (isMovable) return true
      return this.#options.awaitsSessions() && this.#isServedElsewhere(name) && state.hasSessions
    })
  }

  /** The published replicas or the leader may have changed. */
  replicasChanged(): void {
    this.#reconcile(this.#options.changedServers())
  }

  /** Looks at every server, so it is only for changes that may affect them all. */
  reconcile(): void {
    const { registry, upstreams } = this.#options
    this.#reconcile(new Set([...upstreams.all().map(({ name }) => name), ...registry.entries.keys()] as ServerName[]))
  }

  #reconcile(names: Iterable<ServerName>): void {
    if (!this.#isActive) return
    const { registry, changed } = this.#options
    for (const name of names) {
      const entry = registry.entries.get(name)
      if (entry === undefined) this.#forget(name)
      else this.#converge(entry)
    }
    changed()
    this.#reporter.trigger()
  }

  /**
   * Runs or withdraws one server. During a rollout, `turn` says whether this node runs the previous version, the next
   * one as a canary (`trial`), or the next one for good.
   */
  #converge(entry: RegistryEntry): void {
    const { name } = entry
    const turn = turnOn(entry, this.#options.node)
    const version = (turn === 'previous' ? entry.update?.previous : entry.update?.next) ?? entry
    const wanted = this.#shouldRun(entry, version) ? version.resolve() : null
    if (wanted === null) this.#withdraw(entry)
    else if (!(wanted instanceof OperatingError)) {
      if (!this.#lacksPackage(entry, version, wanted)) this.#run(entry, wanted, turn)
    } else if (turn === 'trial') this.#reportStep(entry, 'failed', wanted.message)
    else this.#remove(name, entry, wanted.message)
  }

  /**
   * Handles a version whose package is not ready on this node. A process of another package keeps running meanwhile, if
   * `isKept` allows it. Otherwise a failed install is reported as the replica's failure. Returns true in these two
   * cases.
   */
  #lacksPackage(entry: RegistryEntry, { package: packageStatus }: RegistryEntry, { server }: Runnable): boolean {
    const { node, upstreams } = this.#options
    if (packageStatus === undefined || packageStatus.isReadyOn(node)) return false
    const { name, restartedAt, placement, update } = entry
    const replica = upstreams.get(name)
    const current = replica?.state.current
    const epoch = placement.exclusive ? (this.#assignment(name)?.epoch ?? 0) : 0
    const isKept =
      current?.spec.epoch === epoch &&
      current.spec.server.packageId !== null &&
      current.spec.server.packageId !== packageStatus.id &&
      (update !== undefined ||
        (current.offer !== null &&
          !confinesMore(current.spec.server, server) &&
          boundsChange(current.spec.server, server) !== 'narrowed'))
    const idleMs = entry.policy.placement.idleMs ?? null
    if (isKept) replica?.command({ kind: 'run', spec: { ...current.spec, restartedAt }, gate: null, idleMs })
    else if (packageStatus.failure !== null) this.#remove(name, entry, packageStatus.failure)
    return isKept || packageStatus.failure !== null
  }

  #shouldRun(entry: RegistryEntry, version: RegistryEntry): boolean {
    const { node, labels, placement } = this.#options
    const { name, disabled, placement: policy } = entry
    if (disabled || version.exclusion({ id: node, labels }) !== null) return false
    if (isRolloutHost(entry, node)) return true
    if (version !== entry && entry.exclusion({ id: node, labels }) !== null) return false
    if (policy.replicas === null) return true
    const assignment = this.#assignment(name)
    if (assignment?.state === 'stopping') return false
    if (policy.exclusive) return assignment !== undefined && this.leases.remainingMs(name, assignment.epoch) > 0
    if (placement.tables.placements.has(name)) return assignment !== undefined
    return this.#options.upstreams.has(name)
  }

  /** Tells the replica what to run. If it is this node's turn in a rollout, also reports how far it has come. */
  #run(entry: RegistryEntry, { server, links }: Runnable, turn: Turn | null): void {
    const { name, source, restartedAt, placement, rollout } = entry
    const assignment = this.#assignment(name)
    const hasTurn = turn === 'trial' || turn === 'next'
    const epoch = placement.exclusive ? (assignment?.epoch ?? 0) : 0
    const rolledAt = hasTurn && rollout?.kind === 'restart' ? rollout.id : 0
    const lookup = source === 'api' ? this.#options.guardedLookup : undefined
    const spec = this.#withRunningBounds({
      server,
      links,
      lookup,
      source,
      restartedAt,
      epoch,
      rolledAt,
      units: this.#options.units?.namedAmong(placement.resources),
    })
    if (assignment?.state === 'leaving') this.#moved.add(name)
    else this.#moved.delete(name)
    const replica = this.#options.upstreams.of(name)
    const idleMs = entry.policy.placement.idleMs ?? null
    const gate = this.#gate(entry, spec, turn)
    // A failed canary would otherwise stand, and leave the old process running.
    if (gate === null && this.#isOutOfBounds(spec) && replica.state.trial !== null) replica.command({ kind: 'hold' })
    replica.command({ kind: 'run', spec, gate, idleMs })
    if (!hasTurn || replica.state.postponed !== null) return
    const { trial, current, isMovingUsers } = replica.state
    // A node that is shutting down starts nothing, and so has tested nothing.
    if (trial === null && current === null) return
    // A failure after the canary phase ends a rollout that has replaced a working replica.
    const wasWorking = rollout?.steps.find(({ node }) => node === this.#options.node)?.replaces === 'ready'
    if (turn === 'next' && wasWorking && current?.phase === 'failed' && !keepsProcess(entry, current.spec))
      this.#reportStep(entry, 'failed', current.reason)
    else if (trial === null) this.#reportStep(entry, isMovingUsers ? 'draining' : 'done')
    else if (trial.failure !== null) this.#reportStep(entry, 'failed', trial.failure)
  }

  /** A process that has started keeps its bounds if the node's new ones make no difference to it. */
  #withRunningBounds(spec: ReplicaSpec): ReplicaSpec {
    const current = this.#options.upstreams.get(spec.server.name)?.state.current
    if (!current?.offer || !spec.server.sandbox || boundsChange(current.spec.server, spec.server) !== 'none')
      return spec
    const kept = { ...spec, server: withBoundsOf(current.spec.server, spec.server) }
    return satisfies(current.spec, kept) ? kept : spec
  }

  #isOutOfBounds({ server }: ReplicaSpec): boolean {
    const current = this.#options.upstreams.get(server.name)?.state.current
    return !!current && boundsChange(current.spec.server, server) === 'narrowed'
  }

  /** The checks that a replacement must pass before the running process is given up. Null if there are none. */
  #gate(entry: RegistryEntry, spec: ReplicaSpec, turn: Turn | null): Gate | null {
    const { upstreams } = this.#options
    const { name, source, rollout } = entry
    const { healthyMs } = rolloutSettingsOf(spec.server)
    if (source === 'mounted') return null
    if (turn === 'trial' && rollout?.isQuick) return { healthyMs: 0, rollout: rollout.id, endsSessions: true }
    if (turn === 'trial') return { healthyMs: keepsProcess(entry, spec) ? 0 : healthyMs, rollout: rollout?.id ?? null }
    const running = upstreams.get(name)?.state.current
    if (!running?.isReady) return null
    const { spec: current } = running
    if (current.epoch !== spec.epoch || spec.restartedAt > current.restartedAt) return null
    // A process that exceeds the node's guards serves while its replacement starts, but is no fallback.
    if (this.#isOutOfBounds(spec))
      return spec.epoch > 0 || upstreams.get(name)?.state.trial?.failure ? null : { healthyMs: 0, rollout: null }
    if (source === 'file' || differsBySecrets(current.server, spec.server)) return { healthyMs, rollout: null }
    if (spec.epoch === 0 && differsByNodeSettings(current.server, spec.server)) return { healthyMs: 0, rollout: null }
    // A rollback, or a node that missed the rollout: the version has already passed its health check.
    return rollout === undefined || spec.epoch > 0 ? null : { healthyMs: 0, rollout: null }
  }

  /**
   * How long a replica that is no longer wanted may stay for its sessions. One that has only moved stays until the last
   * has ended, and one whose definition changed has `drainMs`.
   */
  #sessionsMs(entry: RegistryEntry, running: ReplicaSpec): number {
    const { node, labels } = this.#options
    const { name, policy, placement, disabled, restartedAt } = entry
    if (running.epoch > 0 || placement.exclusive || disabled) return 0
    if (!this.#options.awaitsSessions() || restartedAt > running.restartedAt) return 0
    // A guard stops a replica at once; a label does not.
    const { where } = entry.update && !entry.rollout?.isPlaced ? placement : policy.placement
    if (entry.exclusion({ id: node, labels: { ...labels, ...where } }) !== null) return 0
    const resolved = this.#moved.has(name) ? entry.resolve() : null
    const isMove = resolved !== null && 'server' in resolved && runsAlike(running.server, resolved.server)
    return isMove ? Infinity : rolloutSettingsOf(policy).drainMs
  }

  #withdraw(entry: RegistryEntry): void {
    const replica = this.#options.upstreams.get(entry.name)
    const limitMs = replica?.state.current ? this.#sessionsMs(entry, replica.state.current.spec) : 0
    if (limitMs > 0 && replica?.mover.handOver({ endsSessions: limitMs < Infinity }) === true) return
    if (limitMs > 0) replica?.command({ kind: 'retire', limitMs })
    if (limitMs === 0 || !replica?.state.current) this.#remove(entry.name, entry, null)
  }

  /** Why the server keeps a record on this node although it does not run here, if it does. */
  #absenceOf(entry: RegistryEntry): string | null {
    if (entry.disabled || entry.placement.replicas === null) return null
    // The last record keeps the server's tools listed while it moves.
    if (!this.#options.replicas().get(entry.name)?.get(this.#options.node)?.offer) return null
    return this.#isServedElsewhere(entry.name) ? null : reasonFor.moved
  }

  /** `refusal` says why the definition cannot run here although it should. */
  #remove(name: ServerName, entry: RegistryEntry | undefined, refusal: string | null): void {
    const { upstreams } = this.#options
    const reason = refusal ?? (entry === undefined ? null : this.#absenceOf(entry))
    const replica = reason === null ? upstreams.get(name) : upstreams.of(name)
    const epoch = replica?.state.current?.spec.epoch ?? 0
    const isExclusive = epoch > 0 || entry?.placement.exclusive === true
    const lease = isExclusive ? { leftMs: this.leases.remainingMs(name, epoch), killAfterMs: killAfterLeaseMs } : null
    this.#moved.delete(name)
    replica?.command({ kind: 'remove', reason, isRefused: refusal !== null, lease })
  }

  #forget(name: ServerName): void {
    this.#remove(name, undefined, null)
    this.#reporter.forget(name)
    this.#options.upstreams.forget(name)
  }

  #reportStep({ name, rollout }: RegistryEntry, state: Step['state'], reason = ''): void {
    const { steps } = this.#reporter
    const known = steps.get(name)
    if (rollout === undefined || (known?.id === rollout.id && known.state === 'failed')) return
    steps.set(name, { name, id: rollout.id, node: this.#options.node, state, reason: reason.slice(0, reasonLengthMax) })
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

export type RunnerOptions = LoopPorts & {
  readonly node: NodeId
  /** Includes `node`. */
  readonly labels: Readonly<Record<string, string>>
  readonly registry: Pick<Registry, 'entries' | 'onChange' | 'state'>
  readonly placement: ModuleHandle<typeof placementState>
  readonly upstreams: Pick<LocalReplicas, 'get' | 'of' | 'all' | 'has' | 'forget' | 'onChange'>
  readonly replicas: ReplicaIndex
  /** The servers whose published replicas have changed since the last call. */
  readonly changedServers: () => readonly ServerName[]
  readonly units?: NamedUnits | undefined
  readonly guardedLookup: LookupFunction
  /** False once this node is stopping, or its drain has run out of time. */
  readonly awaitsSessions: () => boolean
  /** Servers may have been replaced or withdrawn. */
  readonly changed: () => void
}

const reasonLengthMax = 500

/** Whether a reload may explain the difference: a registered server's sandbox has its bounds from the node's file. */
function differsByNodeSettings(running: ConfiguredServer, wanted: ConfiguredServer): boolean {
  return runsAlike(running, withBoundsOf(running, wanted))
}

/** Whether an update changes only settings that need no new process. */
function keepsProcess({ update }: RegistryEntry, { server }: ReplicaSpec): boolean {
  const previous = update?.previous.resolve()
  return previous !== undefined && 'server' in previous && runsAlike(previous.server, server)
}
