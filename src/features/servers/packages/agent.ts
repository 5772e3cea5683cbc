/**
 * Packages: a server's code is installed once, stored as a blob, and kept with its version.
 *
 * Every node runs this agent once a server has a package. It derives its work from replicated state and remembers only
 * what it is doing now, so any node can die at any point. For each version that the node could run, it claims the
 * install if nobody has it, makes the build for its own kind of machine if that is missing, unpacks a spare copy, and
 * reports that it is ready. The leader also turns the result of a refresh into a version, releases forced updates, and
 * collects what no kept version names.
 *
 * Invariants:
 * - A request is answered once. Only an attempt with an open claim can answer it, and only with blobs that are on a
 *   majority. A claim stays open when another node takes the job over, and the first success closes all of them.
 * - Nothing but a new request resolves a tag or range, and only an add, an update or a restart makes one.
 * - No process is given up for a package before its node has reported that package ready (placement/runner.ts).
 *
 * A request asks to resolve what a server's definition names, such as a tag, to one stored package. A refresh is a
 * request that looks for a newer package. A node claims a job so that no other node does it too. A holding is a node's
 * report of whether it is ready to run a package. registry/state/packages.ts has these records.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { installTimeoutMsDefault } from '../../../model/server/package.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { pause } from '../../../std/pause.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { RegistryChanges } from '../registry/changes.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { holdingIdsOf, lastFileRequest } from '../registry/core/package-status.ts'
import { claimOf } from './core/claims.ts'
import { garbageOf } from './core/retention.ts'
import type { InstallOrder } from './install/install.ts'
import { deliveryMs } from './install/install-blobs.ts'
import { openClaimsOf, type Claim, type Holding, type Outcome, type packagesState } from '../registry/state/packages.ts'
import { refreshOf, type Progress } from './views.ts'
import { usesIn, wantsOf, type PackageUse, type Want } from './wants.ts'

export type AgentPorts = LoopPorts & {
  readonly node: string
  readonly generation: number
  /** Includes `node`. */
  readonly labels: Readonly<Record<string, string>>
  readonly state: ModuleHandle<typeof packagesState>
  readonly registry: Pick<Registry, 'entries' | 'state' | 'onChange'>
  readonly changes: Pick<RegistryChanges, 'adoptPackage'>
  readonly isLeader: () => boolean
  readonly isMember: (node: string) => boolean
  readonly isAlive: (claim: Claim) => boolean
  readonly isHost: (server: string) => boolean
  readonly keptPackages: () => readonly PackageUse[]
  readonly machine: Machine
}

/** The agent's access to this node's disk and programs. */
export type Machine = {
  hasInstaller(server: ConfiguredServer): boolean
  /** Never rejects. */
  install(order: Omit<InstallOrder, 'scratch' | 'upload'>): Promise<Outcome>
  /**
   * Fetches and unpacks a stored package, if there is a build for this node. Rejects if it should be tried again soon.
   */
  hold(want: Want): Promise<Holding>
  /** Deletes the copies that nothing needs. */
  sweep(wants: readonly Want[]): void
}

type Task = Pick<InstallOrder, 'id' | 'builds' | 'basis'> & {
  readonly job: string
  readonly version: RegistryEntry
  readonly retries: boolean
}

type Running = { readonly attempt: number; readonly cancel: AbortController; progress: Progress | null }

/** `stamp` is what the holding was worked out from. */
type Held = { readonly stamp: string; holding: Holding | null; isBusy: boolean; checkAt: number }

const heldKeyOf = ({ entry, packageStatus }: Omit<Want, 'version'>): string =>
  [entry.name, ...holdingIdsOf(packageStatus)].join('/')

const installsMax = 2
/** How soon a node notices that an installing node has gone. */
const watchMs = 1000
const idleMs = 60_000

export class PackageAgent {
  readonly #ports: AgentPorts
  readonly #loop: ReconcileLoop
  readonly #running = new Map<string, Running>()
  readonly #attempts = new Set<Promise<void>>()
  /** By server and stored package. */
  readonly #held = new Map<string, Held>()
  /** When this node first saw each situation that it is timing. */
  #seenAt = new Map<string, number>()
  #hasCaughtUp = false
  #isStopped = false

  constructor(ports: AgentPorts) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#pass(), ports)
    ports.registry.onChange((changes) => {
      const hasPackage = (entry?: RegistryEntry): boolean => Boolean(entry?.package ?? entry?.update?.previous.package)
      // Without changes, a node's profile or the feature level has changed.
      if (changes.length === 0 || changes.some(({ before, after }) => hasPackage(before) || hasPackage(after)))
        this.trigger()
    })
    ports.state.watch(() => this.trigger())
    this.trigger()
  }

  trigger(): void {
    this.#loop.trigger(10)
  }

  /** Whether this node is letting time pass before it acts, as it does before it claims the job of another's server. */
  get isWaiting(): boolean {
    return this.#seenAt.size > 0
  }

  /** A spare copy may have been used up. */
  recheck(): void {
    for (const held of this.#held.values()) held.checkAt = 0
    this.#loop.trigger(watchMs)
  }

  progressOf(job: string): Progress | null {
    return this.#running.get(job)?.progress ?? null
  }

  /** Resolves once no installer runs. Another node takes over what was not finished. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#loop.stop()
    for (const { cancel } of this.#running.values()) cancel.abort()
    await Promise.all(this.#attempts)
  }

  async #pass(): Promise<void> {
    const { node, labels, registry, state, machine, clock, isLeader, isMember } = this.#ports
    this.#loop.trigger(idleMs)
    if (!isMember(node)) return
    // A node that has just started must not delete or report by a state that is out of date.
    if (!this.#hasCaughtUp) await state.barrier()
    this.#hasCaughtUp = true
    const before = this.#seenAt
    const seenAt = new Map<string, number>()
    const hasLasted = (situation: string, ms: number): boolean => {
      const since = before.get(situation) ?? clock.monotonic()
      seenAt.set(situation, since)
      const leftMs = since + ms - clock.monotonic()
      if (leftMs > 0) this.#loop.trigger(leftMs)
      return leftMs <= 0
    }
    const wants = wantsOf(registry, { id: node, labels })
    const holdings = this.#holdings(wants)
    const tasks = new Map(wants.flatMap((want) => this.#tasksOf(want)).map((task) => [task.job, task]))
    for (const [job, { attempt, cancel }] of this.#running)
      if (!tasks.has(job) || !openClaimsOf(state.tables.jobs.get(job)).some((claim) => claim.attempt === attempt))
        cancel.abort()
    const due = [...tasks.values()].filter((task) => !this.#running.has(task.job) && this.#isDue(task, hasLasted))
    const garbage = isLeader()
      ? garbageOf(state.tables, { ...usesIn(registry, this.#ports.keptPackages()), isMember, isUnusedFor: hasLasted })
      : null
    this.#seenAt = seenAt
    machine.sweep(wants)
    const results = await Promise.allSettled([
      ...due.slice(0, Math.max(0, installsMax - this.#running.size)).map((task) => this.#claim(task)),
      holdings.length > 0 && state.propose('report', { node, holdings }),
      garbage !== null && state.propose('collect', garbage),
      ...(isLeader() ? [...registry.entries.values()].flatMap((entry) => this.#followUp(entry) ?? []) : []),
    ])
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  /** The installs that a version needs: the first one, a build for this kind of machine, or a refresh. */
  #tasksOf({ entry, version, packageStatus }: Want): Task[] {
    const { tables } = this.#ports.state
    const { request, stored, codeUpload } = packageStatus
    const { upload, install } = version.policy.package ?? {}
    if (upload !== undefined && !(install && tables.uploads.has(upload))) return []
    const basisOf = (earlier = ''): Task['basis'] => {
      const id = tables.resolutions.get(earlier)?.package ?? ''
      const found = tables.packages.get(id)
      return found && { id, package: found }
    }
    if (stored === null) {
      const isFileUpload = codeUpload !== undefined && version.source !== 'api'
      const basis = basisOf(isFileUpload ? lastFileRequest(tables, entry.name) : packageStatus.basis)
      return [{ job: request, id: request, version, basis, retries: true }]
    }
    const tasks: Task[] = []
    const holding = this.#held.get(heldKeyOf({ entry, packageStatus }))
    const { kind, isReady, problem } = holding?.holding ?? { kind: '', isReady: true }
    const builds = tables.packages.get(stored)
    if (!isReady && problem === null && builds !== undefined && !Object.hasOwn(builds.builds, kind))
      tasks.push({ job: `${stored}/${kind}`, id: stored, version, builds, retries: true })
    const refresh = refreshOf(tables, entry)
    if (refresh?.of === request && !tables.resolutions.has(refresh.id))
      tasks.push({ job: refresh.id, id: refresh.id, version, basis: basisOf(request), retries: false })
    return tasks
  }

  #isDue({ job, version, retries }: Task, hasLasted: (situation: string, ms: number) => boolean): boolean {
    const { node, state, machine, isHost, isAlive } = this.#ports
    const resolved = version.resolve()
    const record = state.tables.jobs.get(job)
    if (openClaimsOf(record).length > 0) this.#loop.trigger(watchMs)
    const claim = claimOf(record, {
      node,
      retries,
      isAlive,
      isHost: isHost(version.name),
      hasInstaller: resolved instanceof OperatingError || machine.hasInstaller(resolved.server),
      timeoutMs: version.policy.package?.timeoutMs ?? installTimeoutMsDefault,
    })
    return claim !== null && hasLasted(`${job} ${claim.situation}`, claim.afterMs)
  }

  async #claim(task: Task): Promise<void> {
    const { node, generation, state } = this.#ports
    const { job } = task
    const replaces = state.tables.jobs.get(job)?.attempt ?? null
    const command = state.supports('claimBeside') ? 'claimBeside' : 'claim'
    const attempt = await state.propose(command, { job, node, generation, replaces })
    if (attempt === null || this.#isStopped) return
    const running: Running = { attempt, cancel: new AbortController(), progress: null }
    this.#running.set(job, running)
    const work = this.#attempt(task, running).finally(() => {
      this.#running.delete(job)
      this.#attempts.delete(work)
      this.trigger()
    })
    this.#attempts.add(work)
  }

  async #attempt({ job, version, id, builds, basis }: Task, running: Running): Promise<void> {
    const { state, machine, clock, log } = this.#ports
    const { attempt, cancel } = running
    const { signal } = cancel
    const resolved = version.resolve()
    const server = resolved instanceof OperatingError ? resolved : resolved.server
    const onProgress = (progress: Progress): void => void (running.progress = progress)
    log.info('package-install-started', { server: version.name, job })
    const isUpdate = this.#ports.registry.entries.get(version.name)?.update?.next.revision === version.revision
    const origin = version.source !== 'api' ? 'file' : isUpdate && builds === undefined ? 'update' : 'entry'
    const outcome = await machine.install({ id, server, origin, builds, basis, signal, onProgress })
    if (signal.aborted) return
    if (outcome.kind === 'failed')
      log.warn('package-install-failed', { server: version.name, job, reason: outcome.error })
    else log.info('package-install-ended', { server: version.name, job, result: outcome.kind })
    // If the result cannot be delivered, the job is claimed and done again.
    for (const endsAt = clock.monotonic() + deliveryMs; !signal.aborted && clock.monotonic() < endsAt;) {
      const command = state.supports('finishAny') ? 'finishAny' : 'finish'
      if (await state.propose(command, { job, attempt, outcome }).catch(() => null)) return
      await pause(watchMs, { clock, signal })
    }
  }

  /** Starts to hold what is new, and returns the holdings that the cluster does not know yet. */
  #holdings(wants: readonly Want[]): [string, Holding][] {
    const { node, state, clock } = this.#ports
    const stored = new Map<string, Want>(
      wants.flatMap((want) => (want.packageStatus.stored === null ? [] : [[heldKeyOf(want), want] as const])),
    )
    for (const key of this.#held.keys()) if (!stored.has(key)) this.#held.delete(key)
    const holdings = new Map<string, Holding>()
    for (const [key, want] of stored) {
      const id = want.packageStatus.stored ?? ''
      const stamp = JSON.stringify([Object.keys(state.tables.packages.get(id)?.builds ?? {}), want.packageStatus.id])
      const known = this.#held.get(key)
      const held = known?.stamp === stamp ? known : { stamp, holding: null, isBusy: false, checkAt: 0 }
      this.#held.set(key, held)
      if (!held.isBusy && held.checkAt <= clock.monotonic()) void this.#hold(want, held)
      else if (!held.isBusy) this.#loop.trigger(held.checkAt - clock.monotonic())
      // Servers that share an upload share its holding, and one that works speaks for all.
      for (const each of holdingIdsOf(want.packageStatus))
        if (held.holding !== null && holdings.get(each)?.isReady !== true) holdings.set(each, held.holding)
    }
    return [...holdings].filter(([id, holding]) => !sameValue(holding, state.tables.holdings.get(`${id}/${node}`)))
  }

  async #hold(want: Want, held: Held): Promise<void> {
    const { machine, clock, log } = this.#ports
    held.isBusy = true
    try {
      held.holding = await machine.hold(want)
      held.checkAt = clock.monotonic() + (held.holding.problem === null ? 10 * idleMs : idleMs / 4)
    } catch (error) {
      log.debug('package-fetch-deferred', { server: want.entry.name, reason: describeError(error) })
      held.checkAt = clock.monotonic() + 2 * watchMs
    }
    held.isBusy = false
    this.trigger()
  }

  /** What the leader does once a package is installed. */
  #followUp(entry: RegistryEntry): Promise<unknown> | null {
    const { state, registry, changes } = this.#ports
    const { name, package: packageStatus, update, rollout, source } = entry
    if (!packageStatus?.stored || source !== 'api') return null
    if (update !== undefined)
      return packageStatus.isForced && rollout ? registry.state.propose('skipRollout', { name, id: rollout.id }) : null
    const refresh = refreshOf(state.tables, entry)
    const found = refresh && state.tables.resolutions.get(refresh.id)?.package
    return refresh && found !== undefined && found !== packageStatus.stored
      ? changes.adoptPackage(entry, refresh)
      : null
  }
}
