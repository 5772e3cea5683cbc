import type { LookupFunction } from 'node:net'
import type { RunningUpstreams } from '../../../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ServerPolicy } from '../../../model/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Registry, RegistryEntry, Runnable } from '../registry/registry.ts'
import type { ReplicaIndex } from '../registry/replica-index.ts'
import type { Assignment } from './core/model.ts'
import { killAfterLeaseMs, Leases } from './leases.ts'
import type { placementState, ReplicaReport } from './state.ts'

/**
 * Starts, replaces and stops this node's servers to match the registry and the assignments. It reads only local state, so
 * replicas keep running without a quorum; exclusive ones do so until their lease ends.
 */
export class Runner {
  readonly #options: RunnerOptions
  readonly #leases: Leases
  readonly #reports: ReconcileLoop
  readonly #running = new Map<ServerName, Running>()
  readonly #stopping = new Map<string, Promise<void>>()
  /** Consecutive failed starts; 0 once the server was ready. */
  readonly #startFailures = new Map<string, number>()
  /** Servers that are published as failed although they do not run here, with the reason. */
  #placeholders = new Map<ServerName, string>()
  #isActive = false

  constructor(options: RunnerOptions) {
    this.#options = options
    this.#leases = new Leases({ ...options, changed: () => this.reconcile() })
    this.#reports = new ReconcileLoop(() => this.#report(), options)
    options.registry.onChange(() => this.reconcile())
    options.placement.watch(() => this.reconcile())
  }

  /** Call once leftover processes are reaped and the stored state is loaded. */
  start(): void {
    this.#isActive = true
    this.reconcile()
  }

  stop(): void {
    this.#isActive = false
    this.#leases.stop()
    this.#reports.stop()
  }

  /** Whether this node's replica record of the server should be kept. */
  isPublished(name: ServerName): boolean {
    return !this.#isActive || this.#options.upstreams.has(name) || this.#placeholders.has(name)
  }

  /** Whether a drain should wait, because a replica here may still be handed over to another node. */
  get hasReplicasToMove(): boolean {
    const names = [...this.#running.keys(), ...this.#stopping.keys()]
    return names.some((name) => (this.#assignment(name)?.state ?? 'stranded') !== 'stranded')
  }

  stopped(name: ServerName): Promise<void> {
    return this.#stopping.get(name) ?? Promise.resolve()
  }

  recordStart(name: ServerName, outcome: 'ready' | 'failed'): void {
    if (!this.#running.has(name)) return
    this.#startFailures.set(name, outcome === 'ready' ? 0 : (this.#startFailures.get(name) ?? 0) + 1)
    this.#reports.trigger()
  }

  reconcile(): void {
    if (!this.#isActive) return
    const { registry, publishFailure, withdrawn } = this.#options
    const before = this.#placeholders
    this.#placeholders = new Map(before)
    for (const name of this.#running.keys()) if (!registry.entries.has(name)) this.#remove(name, undefined)
    for (const name of before.keys()) if (!registry.entries.has(name)) this.#placeholders.delete(name)
    for (const entry of registry.entries.values()) {
      const reason = this.#converge(entry)
      if (reason === null) this.#placeholders.delete(entry.name)
      else this.#placeholders.set(entry.name, reason)
      if (reason !== null && reason !== before.get(entry.name)) publishFailure(entry.policy, reason)
    }
    withdrawn()
    this.#reports.trigger()
  }

  /** Returns the reason for a placeholder, if the server needs one. */
  #converge(entry: RegistryEntry): string | null {
    const wanted = this.#shouldRun(entry) ? entry.resolve() : null
    if (wanted !== null && !(wanted instanceof OperatingError)) {
      this.#run(entry, wanted)
      return null
    }
    this.#remove(entry.name, entry)
    if (wanted !== null) {
      this.#startFailures.set(entry.name, startFailuresMax)
      return wanted.message
    }
    if (entry.disabled || entry.placement.replicas === null) return null
    // The last record keeps the server's tools listed while it moves.
    const replicas = this.#options.replicas().get(entry.name)
    if (!replicas?.get(this.#options.node)?.offer) return null
    const isServed = [...replicas.values()].some(
      ({ node, status }) => node !== this.#options.node && status === 'ready',
    )
    return isServed ? null : 'stopped on this node; waiting for a lease or a replacement'
  }

  #shouldRun({ name, disabled, exclusion, placement: { replicas, exclusive } }: RegistryEntry): boolean {
    const { node, labels, placement, isMember } = this.#options
    if (disabled || exclusion({ id: node, labels }) !== null) return false
    if (replicas === null) return true
    const assignment = this.#assignment(name)
    if (assignment?.state === 'stopping') return false
    if (exclusive) return assignment !== undefined && this.#leases.remainingMs(name, assignment.epoch) > 0
    // Feature level 1 has no planner, so every eligible node runs the server.
    if (!placement.isEnabled) return isMember()
    return placement.tables.placements.has(name) ? assignment !== undefined : this.#running.has(name)
  }

  #run({ name, source, restartedAt, placement }: RegistryEntry, { server, links }: Runnable): void {
    const { upstreams, guardedLookup, log } = this.#options
    const epoch = placement.exclusive ? (this.#assignment(name)?.epoch ?? 0) : 0
    const current = this.#running.get(name)
    this.#running.set(name, { server, links, source, restartedAt, epoch })
    const isRestart = current !== undefined && restartedAt > current.restartedAt
    const isSameOrigin = current?.epoch === epoch && current.links === links && current.source === source
    if (isSameOrigin && !isRestart && runsAlike(current.server, server)) return
    log.info(current === undefined ? 'replica-starting' : 'replica-restarting', { server: name })
    this.#startFailures.delete(name)
    upstreams.set(epoch > 0 ? asExclusive(server, epoch) : server, {
      links,
      lookup: source === 'api' ? guardedLookup : undefined,
      graceMs: epoch > 0 ? 0 : (current?.server ?? server).timeoutMaxMs,
    })
  }

  #remove(name: ServerName, entry: RegistryEntry | undefined): void {
    const { upstreams, clock, log } = this.#options
    const running = this.#running.get(name)
    this.#startFailures.delete(name)
    if (running === undefined) return
    this.#running.delete(name)
    const isExclusive = running.epoch > 0 || entry?.placement.exclusive === true
    const graceMs = isExclusive ? this.#leases.remainingMs(name, running.epoch) : running.server.timeoutMaxMs
    log.info('replica-stopping', { server: name, graceMs })
    const kill = isExclusive ? clock.after(graceMs + killAfterLeaseMs, () => upstreams.kill(name)) : null
    const stopped = upstreams.remove(name, graceMs).finally(() => {
      kill?.cancel()
      if (this.#stopping.get(name) === stopped) this.#stopping.delete(name)
      this.#reports.trigger()
    })
    this.#stopping.set(name, stopped)
  }

  async #report(): Promise<void> {
    const { placement, node } = this.#options
    const reports = placement.tables.placements.entries().flatMap(([server, { failures }]): ReplicaReport[] => {
      const assignment = this.#assignment(server)
      if (assignment === undefined) return []
      const report = { server, node, epoch: assignment.epoch }
      if (assignment.state === 'stopping') {
        const isGone = !this.#stopping.has(server) && !this.#running.has(server as ServerName)
        return isGone && assignment.leaseMs > 0 ? [{ ...report, kind: 'stopped' }] : []
      }
      const count = this.#startFailures.get(server)
      if (failures.some((failure) => failure.node === node))
        return count === 0 ? [{ ...report, kind: 'recovered' }] : []
      return (count ?? 0) >= startFailuresMax ? [{ ...report, kind: 'failing' }] : []
    })
    if (reports.length > 0) await placement.propose('report', firstBatch(reports))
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
  readonly registry: Pick<Registry, 'entries' | 'onChange'>
  readonly placement: ModuleHandle<typeof placementState>
  readonly upstreams: Pick<RunningUpstreams, 'set' | 'remove' | 'kill' | 'has'>
  readonly replicas: ReplicaIndex
  readonly guardedLookup: LookupFunction
  /** Whether the state lists this node. Before that, the cluster's feature level is unknown. */
  readonly isMember: () => boolean
  readonly publishFailure: (server: ServerPolicy, reason: string) => void
  /** `isPublished` may have become false for some servers. */
  readonly withdrawn: () => void
}

/** `epoch` is 0 unless the replica is exclusive. */
type Running = Runnable & Pick<RegistryEntry, 'source' | 'restartedAt'> & { readonly epoch: number }

const startFailuresMax = 3

/** These settings are read from the registry, so changing them needs no restart. */
const liveSettings = { placement: null, domains: null, capabilities: null, metadata: null, retry: null }

function runsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return a === b || sameValue({ ...a, ...liveSettings }, { ...b, ...liveSettings })
}

/** An exclusive stdio server gets a fencing token, and no per-session processes unless it asks for them. */
function asExclusive(server: ConfiguredServer, epoch: number): ConfiguredServer {
  const { link, isolation } = server
  if (link.kind !== 'stdio') return server
  const env = { ...link.env, QUORATE_PLACEMENT_EPOCH: String(epoch) }
  return { ...server, isolation: isolation === 'auto' ? 'shared' : isolation, link: { ...link, env } }
}
