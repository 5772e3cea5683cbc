/**
 * Decides how long users' data outlives what it belongs to: a removed server, the package of a server that has left the
 * nodes' files, or an API key that has expired or left them. Nothing is moved. The features' own sweeps skip what is
 * tracked here, and delete it once its record is gone.
 *
 * No date decides that, because a wrong clock would shorten the time. Each node measures on its monotonic clock how
 * long a record has stood unchanged, and the leader adds that to the record. So time in which no node runs does not
 * count.
 */
import type { ModuleHandle } from '../../state/module-handle.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../state/reconcile-loop.ts'
import { filePackagesIn } from '../servers/packages/wants.ts'
import type { Registry } from '../servers/registry/registry.ts'
import { removedKey, type RemovedServer } from '../servers/registry/state/removed.ts'
import type { DataOwners } from './data-owners.ts'
import type { PackageSubject, Subject, Tracked, TrackedChange, userDataState } from './state.ts'

type State = ModuleHandle<typeof userDataState>

type Ports = LoopPorts & {
  readonly state: State
  readonly registry: Registry
  readonly owners: DataOwners
  readonly isLeader: () => boolean
  readonly isCaughtUp: () => boolean
}

const keepMs = 7 * 86_400_000
/** How often the leader records the time that has passed. A restart of all nodes loses at most that much. */
const stepMs = 600_000
const debounceMs = 250

export class Retention {
  readonly #ports: Ports
  readonly #loop: ReconcileLoop
  /** The monotonic time at which this node first saw each revision of the records. */
  #seenAt = new Map<number, number>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#pass(), ports)
  }

  trigger(): void {
    this.#loop.trigger(debounceMs)
  }

  stop(): void {
    this.#loop.stop()
  }

  /** The earliest time at which the server is deleted for good. */
  keptUntil(removed: RemovedServer): number {
    const { state, clock } = this.#ports
    const { unusedMs, revision = 0 } = state.tables.tracked.get(removedKey(removed)) ?? {}
    return Math.floor(clock.now() + Math.max(0, keepMs - (unusedMs ?? 0) - this.#ageOf(revision)))
  }

  async #pass(): Promise<void> {
    const { state, registry, owners, isLeader, isCaughtUp, clock } = this.#ports
    if (!isCaughtUp()) return this.trigger()
    const revisions = state.tables.tracked.values().map(({ revision }) => revision)
    this.#seenAt = new Map(revisions.map((each) => [each, this.#seenAt.get(each) ?? clock.monotonic()]))
    if (!isLeader()) return
    if (revisions.length > 0) this.#loop.trigger(stepMs)
    await owners.noteRealms()
    if (this.#changes().length === 0) return
    // A new leader may not have applied the return of a key or a server yet.
    await state.barrier()
    const changes = firstBatch(this.#changes())
    const due = changes.flatMap(({ key, next }) => (next === null && registry.state.tables.removed.has(key) ? key : []))
    if (due.length > 0) await registry.state.propose('discardRemoved', due)
    if (changes.length > 0) await state.propose('track', changes)
  }

  #changes(): TrackedChange[] {
    const { state, registry, owners } = this.#ports
    const { tracked } = state.tables
    const inUse = new Map<string, Subject>(owners.keysThatMayLapse())
    for (const { server, request, upload } of filePackagesIn(registry))
      inUse.set(request, { kind: 'package', server, request, upload })
    const changes: TrackedChange[] = []
    const change = (key: string, next: TrackedChange['next']): void =>
      void changes.push({ key, revision: tracked.get(key)?.revision ?? 0, next })

    for (const [key, subject] of inUse)
      if (tracked.get(key)?.unusedMs !== null) change(key, { subject, unusedMs: null })
    for (const key of registry.state.tables.removed.keys())
      if (!tracked.has(key)) change(key, { subject: { kind: 'removed-server' }, unusedMs: 0 })
    for (const [key, record] of tracked.entries()) {
      if (inUse.has(key)) continue
      const { subject, unusedMs, revision } = record
      const passedMs = this.#ageOf(revision)
      if (!this.#isWorthKeeping(key, record)) change(key, null)
      else if (unusedMs === null) change(key, { subject, unusedMs: 0 })
      else if (unusedMs + passedMs >= keepMs) change(key, null)
      else if (passedMs >= stepMs) change(key, { subject, unusedMs: unusedMs + passedMs })
    }
    return changes
  }

  #isWorthKeeping(key: string, { subject, unusedMs }: Tracked): boolean {
    const { registry, owners } = this.#ports
    if (subject.kind === 'key') return owners.isKept(key)
    if (subject.kind === 'removed-server') return registry.state.tables.removed.has(key)
    // The packages of earlier versions have a rule of their own.
    const wasUpdated = unusedMs === null && registry.state.tables.declared.has(subject.server)
    return !wasUpdated
  }

  #ageOf(revision: number): number {
    const nowMs = this.#ports.clock.monotonic()
    return Math.floor(nowMs - (this.#seenAt.get(revision) ?? nowMs))
  }
}

/** The packages that the nodes' files name, or have named until less than seven days ago. */
export function keptFilePackages({ tables }: State): PackageSubject[] {
  return tables.tracked
    .values({ prefix: 'file-' })
    .flatMap(({ subject }) => (subject.kind === 'package' ? subject : []))
}
