import type { ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import { runsAlike, startsAlike } from '../../../replica/spec.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { coalescingMs } from '../registry/coalescing.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { versionKey, type RolloutReport, type RunningVersion } from '../registry/state/versions.ts'
import { withReport } from '../registry/core/rollout.ts'
import { withBoundsOf } from './core/bounds.ts'
import type { placementState, PlannedChange, ReplicaReport } from './state.ts'

/**
 * Tells the leader what only this node knows: failed starts, returned leases, the versions that have run, and the
 * progress of its rollout steps.
 */
export class Reporter {
  readonly steps = new Map<string, RolloutReport>()
  readonly #options: ReporterOptions
  readonly #loop: ReconcileLoop
  /** The entry under which this process reported a server as failing. */
  readonly #failedAs = new Map<string, RegistryEntry>()

  constructor(options: ReporterOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#pass(), options)
  }

  trigger(): void {
    this.#loop.trigger(coalescingMs(this.#options.registry.entries.size))
  }

  stop(): void {
    this.#loop.stop()
  }

  forget(name: string): void {
    this.steps.delete(name)
    this.#failedAs.delete(name)
  }

  async #pass(): Promise<void> {
    const { placement, registry } = this.#options
    const pardons = this.#pardons()
    const replicas = this.#replicaReports()
    const steps = [...this.steps.values()].filter((report) => {
      const rollout = registry.state.tables.rollouts.get(report.name)
      return rollout?.id === report.id && withReport(rollout, report) !== rollout
    })
    const running = this.#unverifiedVersions()
    await Promise.all([
      running.length > 0 && registry.state.propose('markHealthy', firstBatch(running)),
      pardons.length > 0 && placement.propose('commit', firstBatch(pardons)),
      replicas.length > 0 && placement.propose('report', firstBatch(replicas)),
      steps.length > 0 && registry.state.propose('reportSteps', firstBatch(steps)),
    ])
  }

  /** The versions that run here, and that the history does not show as `healthy` yet. */
  #unverifiedVersions(): RunningVersion[] {
    const { registry, upstreams } = this.#options
    return [...registry.entries.values()].flatMap((entry) => {
      const { name, revision, update, rollout } = entry
      const version = update && rollout ? rollout.previous : entry.version
      const current = upstreams.get(name)?.state.current
      if (version === null || !current?.isReady || current.isUnverified) return []
      const status = registry.state.tables.versions.get(versionKey(name, version))?.status ?? 'unverified'
      if (status !== 'unverified') return []
      const wanted = (update?.previous ?? entry).resolve()
      if (wanted instanceof OperatingError) return []
      const running = current.spec.server
      return runsAlike(running, withBoundsOf(running, wanted.server)) ? [{ name, revision, version }] : []
    })
  }

  #replicaReports(): ReplicaReport[] {
    const { placement, registry, node, upstreams } = this.#options
    return placement.tables.placements.entries().flatMap(([server, { assignments, failures }]): ReplicaReport[] => {
      const assignment = assignments.find((each) => each.node === node)
      if (assignment === undefined) return []
      const report = { server, node, epoch: assignment.epoch }
      const state = upstreams.get(server as ServerName)?.state
      if (assignment.state === 'stopping')
        return (state?.instances.size ?? 0) === 0 && assignment.leaseMs > 0 ? [{ ...report, kind: 'stopped' }] : []
      const count = state?.startFailures
      if (failures.some((failure) => failure.node === node))
        return count === 0 ? [{ ...report, kind: 'recovered' }] : []
      const entry = registry.entries.get(server)
      if (entry === undefined || (count ?? 0) < startFailuresMax) return []
      this.#failedAs.set(server, entry)
      return [{ ...report, kind: 'failing' }]
    })
  }

  /**
   * The planner avoids a node on which a server has failed to start. This deletes that record for this node once the
   * definition has changed. Only the node itself sees a change to its file.
   */
  #pardons(): PlannedChange[] {
    const { placement, registry, node } = this.#options
    return placement.tables.placements.entries().flatMap(([server, { revision, ...record }]) => {
      if (!record.failures.some((failure) => failure.node === node)) return []
      const entry = registry.entries.get(server)
      if (entry === undefined || failsAlike(this.#failedAs.get(server), entry)) return []
      const failures = record.failures.filter((failure) => failure.node !== node)
      return [{ server, revision, placement: { ...record, failures } }]
    })
  }
}

export type ReporterOptions = LoopPorts & {
  readonly node: string
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly placement: ModuleHandle<typeof placementState>
  readonly upstreams: Pick<LocalReplicas, 'get'>
}

const startFailuresMax = 3

function failsAlike(failed: RegistryEntry | undefined, entry: RegistryEntry): boolean {
  if (failed === undefined || failed.restartedAt !== entry.restartedAt) return false
  const a = failed.resolve()
  const b = entry.resolve()
  if (a instanceof OperatingError) return b instanceof OperatingError && a.message === b.message
  return !(b instanceof OperatingError) && startsAlike(a.server, b.server)
}
