import type { LookupFunction } from 'node:net'
import type { RunningUpstreams, SetOptions, Trial } from '../../../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { ServerName } from '../../../model/ids.ts'
import { rolloutSettingsOf } from '../../../model/rollout-settings.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { sameValue } from '../../../std/same-value.ts'
import { LightSignal } from '../../../std/signal.ts'
import type { RegistryEntry, Runnable } from '../registry/registry.ts'
import { killAfterLeaseMs } from './leases.ts'

/** Starts, replaces and stops the replicas on this node. The runner decides which definition each should have. */
export class Supervisor {
  readonly #options: SupervisorOptions
  readonly #running = new Map<ServerName, ReplicaSpec>()
  readonly #attempts = new Map<ServerName, Attempt>()
  readonly #stopping = new Map<ServerName, Promise<void>>()
  /** Kept after the attempt was given up, until another one starts. */
  readonly #failures = new Map<ServerName, TrialFailure>()

  constructor(options: SupervisorOptions) {
    this.#options = options
  }

  /** The definition that takes the server's calls. */
  running(name: ServerName): ReplicaSpec | undefined {
    return this.#running.get(name)
  }

  /** The servers that run or are on trial. */
  names(): ServerName[] {
    return [...new Set([...this.#running.keys(), ...this.#attempts.keys()])]
  }

  get stopping(): ReadonlyMap<ServerName, Promise<void>> {
    return this.#stopping
  }

  /** The replacement that is on trial, or that has failed and is still wanted. */
  attempt(name: ServerName): Readonly<Pick<Attempt, 'spec' | 'failure'>> | undefined {
    return this.#attempts.get(name)
  }

  lastFailure(name: ServerName): TrialFailure | undefined {
    return this.#failures.get(name)
  }

  /** Makes the replica match `spec`. Without a gate, the old process is given up at once. */
  run(spec: ReplicaSpec, gate: Gate | null): void {
    const { name } = spec.server
    const current = this.#running.get(name)
    const attempt = this.#attempts.get(name)
    if (attempt !== undefined && satisfies(attempt.spec, spec)) {
      // A failure stands for the rollout, or the reload, that saw it.
      if (attempt.failure === null || attempt.gate.rollout === (gate?.rollout ?? null)) return
    }
    this.#cancel(name)
    if (current !== undefined && satisfies(current, spec)) this.#running.set(name, spec)
    else if (gate === null || (gate.rollout === null && mustBeConfined(current, spec))) this.#set(spec, current)
    else if (!this.#reinstate(spec, current)) void this.#tryOut(spec, gate)
  }

  /** Gives up a trial, and leaves the running definition as it is. */
  hold(name: ServerName): void {
    this.#cancel(name)
  }

  /** An exclusive replica passes what is left of its lease. It is killed soon after that. */
  remove(name: ServerName, leaseLeftMs: number | null): void {
    const { upstreams, clock, log, changed } = this.#options
    const running = this.#running.get(name)
    this.#cancel(name)
    if (running === undefined) return
    this.#running.delete(name)
    const graceMs = leaseLeftMs ?? running.server.timeoutMaxMs
    log.info('replica-stopping', { server: name, graceMs })
    const kill = leaseLeftMs === null ? null : clock.after(graceMs + killAfterLeaseMs, () => upstreams.kill(name))
    const stopped = upstreams.remove(name, graceMs).finally(() => {
      kill?.cancel()
      if (this.#stopping.get(name) === stopped) this.#stopping.delete(name)
      changed(name)
    })
    this.#stopping.set(name, stopped)
  }

  forget(name: ServerName): void {
    this.#failures.delete(name)
  }

  stop(): void {
    for (const name of this.#attempts.keys()) this.#cancel(name)
  }

  #set(spec: ReplicaSpec, current: ReplicaSpec | undefined): void {
    const { name } = spec.server
    this.#options.log.info(current === undefined ? 'replica-starting' : 'replica-restarting', { server: name })
    this.#running.set(name, spec)
    this.#options.started(name)
    this.#options.upstreams.set(launched(spec), this.#setOptions(spec, current))
  }

  #setOptions(spec: ReplicaSpec, current: ReplicaSpec | undefined): SetOptions {
    const { server, links, source, epoch } = spec
    const stopsFirst = epoch > 0 || (current?.epoch ?? 0) > 0
    // A requested restart of an exclusive server must not wait for a call that hangs.
    const mayWait = current?.epoch === epoch && spec.restartedAt <= current.restartedAt
    const exclusiveGraceMs = mayWait ? rolloutSettingsOf(server).drainMs : 0
    return {
      links,
      lookup: source === 'api' ? this.#options.guardedLookup : undefined,
      graceMs: stopsFirst ? exclusiveGraceMs : (current?.server ?? server).timeoutMaxMs,
      stopsFirst,
    }
  }

  /** A rollback returns to the old process if that still runs, so that its sessions lose nothing. */
  #reinstate(spec: ReplicaSpec, current: ReplicaSpec | undefined): boolean {
    const { upstreams, changed, log } = this.#options
    const { name } = spec.server
    if (current === undefined || spec.epoch > 0 || runsAlike(current.server, spec.server)) return false
    const drained = upstreams.reinstate(name, (server) => runsAlike(server, spec.server), drainTimes(current, spec))
    if (drained === null) return false
    log.info('replica-reinstated', { server: name })
    this.#running.set(name, spec)
    void drained.then(() => changed(name))
    return true
  }

  async #tryOut(spec: ReplicaSpec, gate: Gate): Promise<void> {
    const { upstreams, clock, log, changed, started, failed } = this.#options
    const { name } = spec.server
    const previous = this.#running.get(name)
    const options = this.#setOptions(spec, previous)
    log.info('replica-trial-starting', { server: name, healthyMs: gate.healthyMs })
    const trial = upstreams.trial(launched(spec), options)
    const attempt: Attempt = { spec, gate, trial, failure: null, cancelled: new LightSignal() }
    const isCancelled = (): boolean => attempt.cancelled.aborted
    this.#attempts.set(name, attempt)
    this.#failures.delete(name)
    if (options.stopsFirst) this.#running.set(name, spec)

    let reason = await trial.verify(gate.healthyMs)
    while (reason !== null && !isCancelled()) {
      if (reason !== attempt.failure) {
        log.warn('replica-trial-failed', { server: name, reason })
        if (gate.rollout === null && attempt.failure === null) failed(name, reason)
      }
      attempt.failure = reason
      this.#failures.set(name, { reason, stderr: trial.stderr })
      // A rollout decides for itself, and each retry of an exclusive server would interrupt it.
      const isFinal = gate.rollout !== null || options.stopsFirst === true
      if (options.stopsFirst && previous?.epoch === spec.epoch)
        this.#set({ ...previous, restartedAt: spec.restartedAt }, spec)
      if (isFinal) trial.discard()
      changed(name)
      if (isFinal) return
      await pause(retryMs, { clock, signal: attempt.cancelled })
      reason = await trial.verify(gate.healthyMs)
    }
    if (isCancelled()) return

    log.info('replica-trial-passed', { server: name })
    this.#attempts.delete(name)
    this.#failures.delete(name)
    this.#running.set(name, spec)
    started(name)
    const drained = trial.accept(drainTimes(previous ?? spec, spec))
    changed(name)
    await drained
    changed(name)
  }

  #cancel(name: ServerName): void {
    const attempt = this.#attempts.get(name)
    this.#attempts.delete(name)
    attempt?.cancelled.abort()
    attempt?.trial.discard()
  }
}

export type SupervisorOptions = {
  readonly upstreams: Pick<RunningUpstreams, 'set' | 'trial' | 'reinstate' | 'remove' | 'kill'>
  readonly guardedLookup: LookupFunction
  /** Another definition takes the server's calls from now on. */
  readonly started: (name: ServerName) => void
  /** A replacement outside a rollout has failed, and the old definition keeps serving. */
  readonly failed: (name: ServerName, reason: string) => void
  /** A trial, a drain or a stop has ended. */
  readonly changed: (name: ServerName) => void
  readonly clock: Clock
  readonly log: Log
}

/** Everything that decides whether a running process can stay. */
export type ReplicaSpec = Runnable &
  Pick<RegistryEntry, 'source' | 'restartedAt'> & {
    /** 0 unless the replica is exclusive. */
    readonly epoch: number
    /** The id of the rolling restart that has reached this node, or 0. */
    readonly rolledAt: number
  }

/** The replacement must stay healthy for `healthyMs`. `rollout` is the id of the rollout that waits for the result. */
export type Gate = { readonly healthyMs: number; readonly rollout: number | null }

/** `stderr` is read late, because a process's last lines may arrive after its exit. */
export type TrialFailure = { readonly reason: string; readonly stderr: () => readonly string[] }

type Attempt = {
  readonly spec: ReplicaSpec
  readonly gate: Gate
  readonly trial: Trial
  readonly cancelled: LightSignal
  failure: string | null
}

const retryMs = 5000

/** Whether a process that was started for `current` needs no restart to match `wanted`. */
export function satisfies(current: ReplicaSpec, wanted: ReplicaSpec): boolean {
  if (wanted.restartedAt > current.restartedAt || wanted.rolledAt > current.rolledAt) return false
  const isSameOrigin = current.epoch === wanted.epoch && current.links === wanted.links
  return isSameOrigin && current.source === wanted.source && runsAlike(current.server, wanted.server)
}

/** These settings are read from the registry, so changing them needs no restart. */
const liveSettings = {
  placement: null,
  domains: null,
  capabilities: null,
  metadata: null,
  retry: null,
  rollout: null,
  affinity: null,
}

export function runsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  // A replica applies `affinity` to its endpoints by itself.
  if (a.endpoints.length > 1 && a.affinity !== b.affinity) return false
  return a === b || sameValue({ ...a, ...liveSettings }, { ...b, ...liveSettings })
}

/** Whether only the value of a named credential has changed. */
export function differsBySecrets(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return !sameValue(a.secrets, b.secrets) && runsAlike({ ...a, secrets: {} }, { ...b, secrets: {} })
}

/** After a reload that adds a sandbox or changes its bounds, the old process must not stay as a fallback. */
function mustBeConfined(current: ReplicaSpec | undefined, { server }: ReplicaSpec): boolean {
  if (current === undefined || !server.sandbox) return false
  const boundsOf = ({ link }: ConfiguredServer): unknown => (link.kind === 'stdio' ? link.sandboxBounds : undefined)
  return !current.server.sandbox || !sameValue(boundsOf(current.server), boundsOf(server))
}

/** The old process enforces its own filters, so it keeps no sessions once those have changed. */
function drainTimes({ server: old }: ReplicaSpec, { server }: ReplicaSpec): { drainMs: number; graceMs: number } {
  const isSameAccess = sameValue(
    [old.allow, old.deny, old.pinning, old.sandbox],
    [server.allow, server.deny, server.pinning, server.sandbox],
  )
  return { drainMs: isSameAccess ? rolloutSettingsOf(server).drainMs : 0, graceMs: old.timeoutMaxMs }
}

/** An exclusive stdio server gets a fencing token, and no per-session processes unless it asks for them. */
function launched({ server, epoch }: ReplicaSpec): ConfiguredServer {
  const { link, isolation } = server
  if (epoch === 0 || link.kind !== 'stdio') return server
  const env = { ...link.env, QUORATE_PLACEMENT_EPOCH: String(epoch) }
  return { ...server, isolation: isolation === 'auto' ? 'shared' : isolation, link: { ...link, env } }
}
