/**
 * The life of one server's replica on one node, as a state machine without clocks or I/O. `handle` takes an event and the time,
 * and returns the effects for the driver to perform. `wakeAt` says when it needs the next tick.
 *
 * A replica has instances, each with one phase. The `current` one takes the calls. During an update another may be on trial
 * beside it, and the one that it replaced may still finish its sessions or calls, or keep its users until their new processes run.
 *
 * Invariants:
 * - `published` is all that the node says about the replica, and the driver admits a call by it. While it accepts calls, the
 *   current instance is connected, or is starting and the call waits: after sleep, or for `handoverMs` after a replacement.
 * - A process that serves is given up for a gated spec only after that spec has passed its trial, unless either is exclusive.
 * - A change that no process could tell ends none that works. It applies to the running instances.
 * - An exclusive instance starts only after every other instance has stopped.
 */
import { filtersAlike } from '../mcp/upstream/listings/filters.ts'
import type { ConnectionStatus } from '../mcp/upstream/server/connections.ts'
import { isolationOf } from '../mcp/upstream/server/isolation-of.ts'
import { hasOneProcessPerUser } from '../mcp/upstream/server/owners.ts'
import { acceptsCalls, isSleeping } from '../model/replica.ts'
import { rolloutSettingsOf } from '../model/rollout-settings.ts'
import { unreachable } from '../std/assert.ts'
import { Backoff } from '../std/backoff.ts'
import { sameValue } from '../std/same-value.ts'
import { isReady, isStarting, statusOf } from './model.ts'
import type { Command, Effect, Gate, Instance, Lease, LifecycleOptions } from './model.ts'
import type { Observation, ReplicaStatus, Trial } from './model.ts'
import { confinesMore, grantsAlike, keepsUsers, runsAlike, satisfies } from './spec.ts'
import { probesAlike, startsAlike, withLiveSettings, type ReplicaSpec } from './spec.ts'

export class ReplicaLifecycle {
  /** Those that have not stopped yet. */
  readonly instances = new Set<Instance>()
  current: Instance | null = null
  trial: Trial | null = null
  /** Stays after the trial was given up, until another one starts. */
  lastFailure: { readonly reason: string; readonly instance: Instance } | null = null
  /** Null if the node has nothing to say about the server. */
  published: ReplicaStatus | null = null
  /** Consecutive failed starts of the current instance: 0 once it has started, and null before its first result. */
  startFailures: number | null = null
  /** A replacement in place that waits until the queue has been served. */
  postponed: { readonly spec: ReplicaSpec; readonly gate: Gate } | null = null
  idleMs: number | null = null
  wakeAt = Infinity
  readonly #options: LifecycleOptions
  /** Why the server has a record although nothing runs. */
  #absence: string | null = null
  /** Until then, the record of the replaced instance stands while the current one starts. */
  #handoverEndsAt = -Infinity
  #isShutDown = false
  #versions = 0
  #now = 0
  #effects: Effect[] = []

  constructor(options: LifecycleOptions) {
    this.#options = options
  }

  /** The replaced instances that still serve their sessions. */
  get draining(): Instance[] {
    return [...this.instances].filter((instance) => instance.retirement !== null && instance !== this.current)
  }

  /** Whether a session would lose state if the replica stopped. */
  get hasSessions(): boolean {
    return this.draining.length > 0 || (this.current !== null && this.#hasSessions(this.current) === true)
  }

  handle(event: Command | Observation, nowMs: number): Effect[] {
    this.#now = nowMs
    this.#effects = []
    this.wakeAt = Infinity
    if (!this.#isShutDown || event.kind === 'stopped') this.#apply(event)
    if (this.postponed !== null) this.#run(this.postponed.spec, this.postponed.gate)
    this.#advanceTrial()
    for (const instance of this.instances) this.#advanceRetirement(instance)
    for (const instance of this.instances) this.#advance(instance)
    this.published = this.#status()
    return this.#effects
  }

  #apply(event: Command | Observation): void {
    const { current, trial } = this
    if (event.kind !== 'tick' && !('instance' in event)) this.postponed = null
    switch (event.kind) {
      case 'run':
        if (current?.phase === 'serving' && event.idleMs !== this.idleMs)
          current.dueAt = this.#now + (event.idleMs ?? 0)
        this.idleMs = event.idleMs
        this.#absence = null
        return this.#run(event.spec, event.gate)
      case 'restart':
        return void (current && this.#replace(current.spec, { graceMs: 0, mayOverlap: false }))
      case 'hold':
        if (current !== null) current.retirement = null
        return this.#cancelTrial()
      case 'retire':
        this.#cancelTrial()
        return void (current && this.#retire(current, event.limitMs))
      case 'remove':
        this.#absence = event.reason
        this.startFailures = event.isRefused ? Infinity : null
        return this.#remove(event.lease ?? null)
      case 'shut-down':
        this.#isShutDown = true
        this.current = this.trial = this.#absence = null
        return this.instances.forEach((instance) => this.#stop(instance, 0))
      case 'tick':
        return
      case 'step':
        if (isStarting(event.instance)) Object.assign(event.instance, { phase: event.phase, reason: event.reason })
        return
      case 'status':
        return this.#onStatus(event.instance, event.status)
      case 'checked':
        if (trial?.instance !== event.instance || trial.checkAt !== Infinity) return
        return event.problem === null ? this.#passTrial(event.instance) : this.#failTrial(event.problem)
      case 'needed':
        return this.#wake(event.instance)
      case 'slept':
        this.#disconnect(event.instance, 'sleeping')
        return this.#log('info', 'upstream-sleeping')
      case 'stopped':
        return void this.instances.delete(event.instance)
      default:
        return unreachable(event)
    }
  }

  #run(spec: ReplicaSpec, gate: Gate | null): void {
    const { current, trial } = this
    if (current !== null) current.retirement = null
    this.postponed = null
    // A failure stands for the rollout, or the reload, that saw it.
    const isSameGate = trial?.failure === null || trial?.gate.rollout === (gate?.rollout ?? null)
    if (trial !== null && isSameGate && satisfies(trial.spec, spec) && startsAlike(trial.spec.server, spec.server))
      return void (trial.instance && this.#reconfigure(trial.instance, spec))
    // An exclusive server's process is already the new one, so its trial goes on with the new settings.
    if (trial?.instance && trial.isInPlace && this.#keeps(trial.instance, spec)) {
      this.trial = { ...trial, spec, gate: gate?.rollout ? { ...trial.gate, rollout: gate.rollout } : trial.gate }
      return void this.#reconfigure(trial.instance, spec)
    }
    if (gate !== null && this.#mustServeQueue(spec)) return void (this.postponed = { spec, gate })
    this.#cancelTrial()
    if (current !== null && this.#keeps(current, spec)) this.#applySettings(current, spec, gate)
    else if (gate === null || (gate.rollout === null && current && confinesMore(current.spec.server, spec.server)))
      this.#set(spec)
    else if (!this.#reinstate(spec)) this.#startTrial(spec, gate)
  }

  /** Otherwise a call could wait through every one of several updates in a row. */
  #mustServeQueue(spec: ReplicaSpec): boolean {
    const { current } = this
    if (current?.spec.epoch !== spec.epoch || !isExclusive(current.spec, spec) || satisfies(current.spec, spec))
      return false
    if (!this.#options.hasQueue()) return false
    return isStarting(current) ? !this.#isDue(this.#handoverEndsAt) : ['serving', 'trial'].includes(current.phase)
  }

  /** An instance that has failed, and holds nobody's state, starts over with new settings instead of waiting for its backoff. */
  #keeps(instance: Instance, spec: ReplicaSpec): boolean {
    if (!satisfies(instance.spec, spec)) return false
    if (instance.phase !== 'failed' || startsAlike(instance.spec.server, spec.server)) return true
    return this.#options.usageOf(instance).hasOwnConnections
  }

  /** With a gate, a new health check must pass at once. Otherwise the old settings return. */
  #applySettings(instance: Instance, spec: ReplicaSpec, gate: Gate | null): void {
    const previous = instance.spec
    if (!this.#reconfigure(instance, spec)) return
    for (const old of this.draining)
      this.#reconfigure(old, { ...old.spec, server: withLiveSettings(old.spec.server, spec.server) })
    // Only the server knows the entries that the old filters have hidden.
    if (!filtersAlike(previous.server, spec.server)) this.#wake(instance)
    if (gate === null || instance.phase !== 'serving' || instance.reason !== '') return
    if (probesAlike(previous.server, spec.server)) return
    instance.phase = 'trial'
    const inPlace = { isInPlace: true, keepsProcess: true, fallback: previous }
    this.trial = { spec, gate: { ...gate, healthyMs: 0 }, ...inPlace, instance, checkAt: null, failure: null }
    this.lastFailure = null
  }

  /** Returns whether any setting has changed. */
  #reconfigure(instance: Instance, spec: ReplicaSpec): boolean {
    const isChanged = instance.spec.server !== spec.server && !sameValue(instance.spec.server, spec.server)
    instance.spec = spec
    if (isChanged) this.#effects.push({ kind: 'reconfigure', instance })
    return isChanged
  }

  #set(spec: ReplicaSpec): void {
    this.#log('info', this.current === null ? 'replica-starting' : 'replica-restarting')
    this.#replace(spec, succession(this.current?.spec, spec))
  }

  /** Stops every instance for a new one. If the replica accepted calls, it still does, and they wait for the new one. */
  #replace(spec: ReplicaSpec, { graceMs, mayOverlap }: Succession): Instance {
    const others = [...this.instances]
    for (const other of others) this.#stop(other, graceMs)
    const next = (this.current = this.#add(spec))
    this.startFailures = null
    const wasAccepting = this.published !== null && acceptsCalls(this.published, 'serving')
    this.#handoverEndsAt = wasAccepting ? this.#now + handoverMs : -Infinity
    if (mayOverlap && others.some((other) => this.#options.usageOf(other).isBusy)) this.#start(next)
    return next
  }

  /** A rollback returns to the old process if that still runs, so that its sessions lose nothing. */
  #reinstate(spec: ReplicaSpec): boolean {
    const { server, epoch } = spec
    if (this.current === null || epoch > 0 || spec.units !== undefined || runsAlike(this.current.spec.server, server))
      return false
    const old = this.draining.find((instance) => isReady(instance) && runsAlike(instance.spec.server, server))
    if (old === undefined) return false
    this.#log('info', 'replica-reinstated')
    this.#reconfigure(old, spec)
    this.#promote(old)
    return true
  }

  #promote(next: Instance): void {
    const previous = this.current
    this.current = next
    this.startFailures = 0
    next.retirement = null
    if (previous === null || previous === next) return
    const { server } = next.spec
    const old = previous.spec.server
    const keepsSessions = !hasOneProcessPerUser(old) && grantsAlike(old, server)
    const movesUsers = isReady(previous) && keepsUsers(old, server)
    this.#retire(previous, keepsSessions ? rolloutSettingsOf(server).drainMs : 0)
    if (movesUsers) return void this.#effects.push({ kind: 'move-users', instance: previous })
    for (const older of this.draining)
      if (this.#options.usageOf(older).hasUsers) this.#stop(older, older.spec.server.timeoutMaxMs)
  }

  #remove(lease: Lease | null): void {
    const { current } = this
    this.#cancelTrial()
    if (current === null) return
    const graceMs = lease?.leftMs ?? current.spec.server.timeoutMaxMs
    this.#log('info', 'replica-stopping', { graceMs })
    this.current = null
    for (const instance of this.instances) {
      this.#stop(instance, graceMs)
      if (lease !== null) instance.killAt = this.#now + graceMs + lease.killAfterMs
    }
  }

  #startTrial(spec: ReplicaSpec, gate: Gate): void {
    const previous = this.current?.spec
    const isInPlace = isExclusive(previous, spec)
    this.#log('info', 'replica-trial-starting', { healthyMs: gate.healthyMs })
    const instance = isInPlace ? this.#replace(spec, succession(previous, spec)) : this.#add(spec)
    if (!isInPlace) this.#start(instance)
    const fallback = isInPlace && previous?.epoch === spec.epoch ? { ...previous, restartedAt: spec.restartedAt } : null
    this.trial = { spec, gate, isInPlace, fallback, instance, checkAt: null, failure: null }
    this.lastFailure = null
  }

  #advanceTrial(): void {
    const { trial } = this
    if (!trial?.instance || isStarting(trial.instance)) return
    const { instance, gate } = trial
    if (instance.reason !== '') {
      this.#failTrial(instance.reason + this.#adviceFor(instance))
      trial.checkAt = null
      return
    }
    trial.checkAt ??= this.#now + gate.healthyMs
    // A version that starts is better than one whose credential no longer works.
    const isUrgent =
      !trial.isInPlace && trial.failure === null && trial.checkAt < Infinity && this.#isLockedOut(this.current)
    if (isUrgent || this.#isDue(trial.checkAt)) {
      trial.checkAt = Infinity
      this.#effects.push({ kind: 'check', instance })
    }
  }

  /** A server that locks its data cannot start while the old process runs. */
  #adviceFor({ phase, cause }: Instance): string {
    const isBeside = this.current?.isOpen === true && this.trial?.isInPlace === false
    if (!isBeside || phase !== 'failed' || cause !== 'conflict') return ''
    return '; if the server allows only one process at a time, set placement.exclusive'
  }

  #passTrial(instance: Instance): void {
    this.#log('info', 'replica-trial-passed')
    this.trial = this.lastFailure = null
    instance.phase = 'serving'
    this.#promote(instance)
  }

  #failTrial(reason: string): void {
    const { trial } = this
    if (!trial?.instance) return
    const { instance, gate, fallback } = trial
    if (reason !== trial.failure) this.#log('warn', 'replica-trial-failed', { reason })
    if (gate.rollout === null && trial.failure === null) this.#effects.push({ kind: 'replacement-failed', reason })
    this.lastFailure = { reason, instance }
    trial.failure = reason
    trial.checkAt = this.#now + trialRetryMs + gate.healthyMs
    // A rollout decides for itself, and each retry of an exclusive server would interrupt it.
    if (gate.rollout === null && !trial.isInPlace) return
    this.#endTrial(trial)
    if (fallback === null) return
    if (trial.keepsProcess) this.#applySettings(instance, fallback, null)
    else this.#set(fallback)
  }

  #cancelTrial(): void {
    if (this.trial !== null) this.#endTrial(this.trial)
    this.trial = null
  }

  #endTrial(trial: Trial): void {
    const { instance } = trial
    trial.instance = null
    if (instance === null) return
    if (instance !== this.current) this.#stop(instance, 0)
    else if (instance.phase === 'trial') instance.phase = 'serving'
  }

  #retire(instance: Instance, limitMs: number): void {
    const { endsAt = Infinity, lastSessionAt = this.#now } = instance.retirement ?? {}
    instance.retirement = { endsAt: Math.min(endsAt, this.#now + limitMs), lastSessionAt }
  }

  #advanceRetirement(instance: Instance): void {
    const { retirement } = instance
    if (retirement === null) return
    if (instance !== this.current && this.#isLockedOut(instance))
      retirement.endsAt = Math.min(retirement.endsAt, this.#now)
    const isMoving = this.#effects.some((effect) => effect.kind === 'move-users' && effect.instance === instance)
    if (isMoving || (isReady(instance) && this.#options.usageOf(instance).hasUsers))
      return void this.#isDue(this.#now + (isMoving ? 1 : sessionCheckMs))
    const hasSessions = this.#hasSessions(instance)
    if (hasSessions === true) retirement.lastSessionAt = this.#now
    const isOver = hasSessions === null || this.#now - retirement.lastSessionAt >= pinDelayMs
    if (!isOver && !this.#isDue(retirement.endsAt)) return void this.#isDue(this.#now + sessionCheckMs)
    if (instance === this.current) return this.#remove(null)
    this.#effects.push({ kind: 'hand-over', instance })
    this.#stop(instance, instance.spec.server.timeoutMaxMs)
  }

  #isLockedOut(instance: Instance | null): boolean {
    return instance !== null && this.#options.usageOf(instance).isLockedOut
  }

  #hasSessions(instance: Instance): boolean | null {
    const { hasSessions } = this.#options.usageOf(instance)
    return hasSessions && isReady(instance)
  }

  #add(spec: ReplicaSpec): Instance {
    const { limits, random } = this.#options
    const instance: Instance = {
      version: (this.#versions += 1),
      launched: spec,
      spec,
      phase: 'starting',
      reason: `server ${spec.server.name} is starting`,
      offer: null,
      isolation: isolationOf(spec.server, null),
      isOpen: false,
      dueAt: Infinity,
      killAt: Infinity,
      connectedAt: Infinity,
      isUnverified: false,
      backoff: new Backoff({ minMs: limits.restartDelayMinMs, maxMs: limits.restartDelayMaxMs }, random),
      restarts: [],
      retirement: null,
    }
    this.instances.add(instance)
    return instance
  }

  /** Makes the move that the instance's phase has been waiting for. */
  #advance(instance: Instance): void {
    const { phase, isOpen } = instance
    if (phase === 'stopping') this.#advanceStop(instance)
    else if (phase === 'serving' && instance === this.current) this.#advanceSleep(instance)
    else if (phase === 'sleeping' && this.idleMs === null) this.#wake(instance)
    else if (phase === 'failed' && !isOpen && this.#isDue(instance.dueAt)) this.#start(instance)
    else if (phase === 'starting' && !isOpen && ![...this.instances].some((other) => other.phase === 'stopping'))
      this.#start(instance)
  }

  #start(instance: Instance): void {
    instance.isOpen = true
    this.#effects.push({ kind: 'start', instance })
  }

  #onStatus(instance: Instance, report: ConnectionStatus): void {
    const { status, reason, offer, isolation, isWithheld, isUnverified = false } = report
    if (instance.phase === 'stopping') return
    Object.assign(instance, { offer, isolation })
    if (status === 'failed' && instance.isOpen) this.#onLost(instance, report)
    if (isWithheld && instance.isOpen) Object.assign(instance, { phase: 'starting', reason })
    if (status !== 'ready') return
    if (instance.connectedAt === Infinity) instance.dueAt = this.#now + (this.idleMs ?? 0)
    instance.connectedAt = Math.min(instance.connectedAt, this.#now)
    Object.assign(instance, { phase: instance === this.trial?.instance ? 'trial' : 'serving', reason, isOpen: true })
    instance.isUnverified = isUnverified
    if (instance === this.current && !isUnverified) this.startFailures = 0
  }

  /** Schedules the restart. A stdio server that has used up its restarts waits until the oldest has left the window. */
  #onLost(instance: Instance, { reason, cause, isUnverified }: ConnectionStatus): void {
    const { restartsMax, restartsWindowMs, restartDelayMaxMs } = this.#options.limits
    if (instance === this.current && (instance.connectedAt === Infinity || instance.isUnverified))
      this.startFailures = (this.startFailures ?? 0) + 1
    this.#disconnect(instance, 'failed')
    Object.assign(instance, { reason, cause })
    instance.dueAt = this.#now + instance.backoff.next()
    if (instance.spec.server.link.kind !== 'stdio') return
    if (isUnverified)
      instance.dueAt = Math.max(instance.dueAt, this.#now + Math.min(unverifiedDelayMs, restartDelayMaxMs))
    const restarts = instance.restarts.filter((at) => this.#now - at < restartsWindowMs)
    const pauseMs = restarts.length < restartsMax ? 0 : (restarts[0] ?? 0) + restartsWindowMs - this.#now
    instance.restarts = [...restarts, this.#now + pauseMs]
    if (pauseMs === 0) return
    instance.dueAt += pauseMs
    instance.reason += `; restarts are paused after ${restartsMax} restarts within ${restartsWindowMs / 60_000} minutes and resume automatically`
    this.#log('error', 'upstream-resting', { reason: instance.reason })
  }

  /** A connection that lasted long enough clears the backoff and the count of restarts. */
  #disconnect(instance: Instance, phase: 'failed' | 'sleeping'): void {
    const { healthyAfterMs, httpHealthyAfterMs } = this.#options.limits
    const isHttp = instance.spec.server.link.kind === 'http'
    if (!instance.isUnverified && this.#now - instance.connectedAt >= (isHttp ? httpHealthyAfterMs : healthyAfterMs)) {
      instance.backoff.reset()
      instance.restarts = []
    }
    Object.assign(instance, { phase, isOpen: false, connectedAt: Infinity })
  }

  #advanceSleep(instance: Instance): void {
    if (this.idleMs === null || instance.reason !== '') return
    // The calls that a replaced instance still takes are about to come here.
    if (this.draining.length > 0) instance.dueAt = this.#now + this.idleMs + sessionCheckMs
    const usage = this.#options.usageOf(instance)
    if (!this.#isDue(Math.max(instance.dueAt, usage.idleAt(this.idleMs)))) return
    if (!usage.isBusy) this.#effects.push({ kind: 'sleep', instance })
    this.#isDue((instance.dueAt = this.#now + sleepRetryMs))
  }

  /** The instance counts as sleeping until it is connected or has failed, so that calls keep waiting for it. */
  #wake(instance: Instance): void {
    if (instance.phase !== 'sleeping' || instance.isOpen) return
    this.#log('info', 'upstream-waking')
    this.#start(instance)
  }

  /** Gives the calls in flight `graceMs` to finish. A second stop can only shorten that time. */
  #stop(instance: Instance, graceMs: number): void {
    const dueAt = this.#now + graceMs
    if (instance.phase === 'stopping') return void (instance.dueAt = Math.min(instance.dueAt, dueAt))
    const reason = `server ${instance.spec.server.name} was stopped`
    Object.assign(instance, { phase: 'stopping', reason, isOpen: true, dueAt, retirement: null })
  }

  #advanceStop(instance: Instance): void {
    if (instance.isOpen && (!this.#options.usageOf(instance).isBusy || this.#isDue(instance.dueAt))) {
      instance.isOpen = false
      this.#effects.push({ kind: 'stop', instance })
    }
    if (!this.#isDue(instance.killAt)) return
    instance.killAt = Infinity
    this.#effects.push({ kind: 'kill', instance })
  }

  #status(): ReplicaStatus | null {
    const { current, published } = this
    if (current === null)
      return this.#absence === null
        ? null
        : { status: 'failed', reason: this.#absence, offer: null, isolation: 'shared' }
    if (published !== null && isStarting(current) && !this.#isDue(this.#handoverEndsAt))
      return isSleeping(published) ? { ...published, reason: '' } : published
    this.#handoverEndsAt = -Infinity
    return statusOf(current)
  }

  /** If the time has not come yet, the next tick is no later than that. */
  #isDue(at: number): boolean {
    if (at > this.#now) this.wakeAt = Math.min(this.wakeAt, at)
    return at <= this.#now
  }

  #log(level: 'info' | 'warn' | 'error', event: string, fields: Record<string, string | number> = {}): void {
    this.#effects.push({ kind: 'log', level, event, fields })
  }
}

/** How long the calls of the old instance may go on, and whether the new one may start meanwhile. */
type Succession = { readonly graceMs: number; readonly mayOverlap: boolean }

function succession(old: ReplicaSpec | undefined, next: ReplicaSpec): Succession {
  if (!isExclusive(old, next)) return { graceMs: (old ?? next).server.timeoutMaxMs, mayOverlap: true }
  // A requested restart of an exclusive server must not wait for a call that hangs.
  const mayWait = old?.epoch === next.epoch && next.restartedAt <= old.restartedAt
  return { graceMs: mayWait ? rolloutSettingsOf(next.server).drainMs : 0, mayOverlap: false }
}

/** Named units pass from the old process to the new one, so those never overlap either. */
function isExclusive(old: ReplicaSpec | undefined, next: ReplicaSpec): boolean {
  return next.epoch > 0 || (old?.epoch ?? 0) > 0 || (next.units ?? old?.units) !== undefined
}

/** A replacement that needs longer than this is published as `starting`, and calls go to other replicas. */
const handoverMs = 10_000
/** An unverified replica accepts calls while its processes try to start. With a short delay, it would seldom be seen as failed. */
const unverifiedDelayMs = 10_000
const trialRetryMs = 5000
const sleepRetryMs = 500
const sessionCheckMs = 250
/** A pin is replicated shortly after the session's first result, so a shorter time without sessions proves nothing. */
const pinDelayMs = 500
