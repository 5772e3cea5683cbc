/**
 * The life of one server's replica on one node, as a state machine without clocks or I/O. `handle` takes an event and
 * the time, and returns the effects for the driver to perform. `wakeAt` says when it needs the next tick.
 *
 * This file decides which instances a replica has, and `instance.ts` takes each through its phases. The `current` one
 * takes the calls. During an update a canary may run beside it, and the one that it replaced may still finish
 * its sessions or calls, or keep its users until their new processes run.
 *
 * A spec is what the replica is asked to run (`spec.ts`). A gate is a health check that a new spec must pass, usually
 * in a canary instance. The code calls that attempt a trial.
 *
 * Invariants:
 * - `published` is all that the node says about the replica, and the driver admits a call by it. While it accepts
 *   calls, the current instance is connected, or is starting and the call waits: after sleep, or for `handoverMs` after
 *   a replacement.
 * - A process that serves is given up for a gated spec only after that spec has passed its health check, unless either
 *   is exclusive.
 * - A change that no process could tell ends none that works. It applies to the running instances.
 * - An exclusive instance starts only after every other instance has stopped.
 */
import { filtersAlike } from '../mcp/upstream/listings/filters.ts'
import { acceptsCalls, isSleeping } from '../model/server/replica.ts'
import { rolloutSettingsOf } from '../model/server/rollout-settings.ts'
import { sharingOf } from '../model/server/sharing.ts'
import { unreachable } from '../std/assert.ts'
import { Instance, sessionCheckMs, type InstanceOptions } from './instance.ts'
import { Agenda, type Command, type Effect, type Gate, type Lease } from './model.ts'
import type { Observation, ReplicaStatus } from './model.ts'
import { confinesMore, grantsAlike, keepsUsers, runsAlike, satisfies } from './spec.ts'
import { probesAlike, startsAlike, withLiveSettings, type ReplicaSpec } from './spec.ts'

/** A replacement that must pass a health check. A failed one stays on record for as long as its spec is wanted. */
type Trial = {
  readonly spec: ReplicaSpec
  readonly gate: Gate
  /**
   * The canary instance is the current one, because the old and the new process must not run together, or are the
   * same.
   */
  readonly isInPlace: boolean
  /** Only settings are being tested. */
  readonly keepsProcess?: boolean
  /** What runs again if a canary in place fails. It passes to a canary that interrupts this one. */
  readonly fallback: ReplicaSpec | null
  /** Null once the canary has failed for good. */
  instance: Instance | null
  /** When the final health check is due: null until the instance is healthy, Infinity while the check runs. */
  checkAt: number | null
  failure: string | null
}

export type LifecycleOptions = InstanceOptions & {
  /** Whether calls wait for the current instance to start. */
  readonly hasQueue: () => boolean
  /** Whether the instance has been replaced, and still takes some user's calls. */
  readonly hasUsers: (instance: Instance) => boolean
}

export class ReplicaLifecycle {
  /** Those that have not stopped yet. */
  readonly instances = new Set<Instance>()
  current: Instance | null = null
  trial: Trial | null = null
  /** Stays after the canary was given up, until another one starts. */
  lastFailure: { readonly reason: string; readonly instance: Instance } | null = null
  /** Null if the node has nothing to say about the server. */
  published: ReplicaStatus | null = null
  /** Consecutive failed starts of the current instance: 0 once it has started, and null before its first result. */
  startFailures: number | null = null
  /** A replacement in place that waits until the queue has been served. */
  postponed: { readonly spec: ReplicaSpec; readonly gate: Gate } | null = null
  idleMs: number | null = null
  readonly #options: LifecycleOptions
  readonly #agenda = new Agenda()
  /** Why the server has a record although nothing runs. */
  #absence: string | null = null
  /** Until then, the record of the replaced instance stands while the current one starts. */
  #handoverEndsAt = -Infinity
  #isShutDown = false
  #versions = 0

  constructor(options: LifecycleOptions) {
    this.#options = options
  }

  /** The replaced instances that still serve their sessions. */
  get draining(): Instance[] {
    return [...this.instances].filter((instance) => instance.retirement !== null && instance !== this.current)
  }

  /** Whether a user's next call may still reach a replaced instance. The sessions that it keeps do not count. */
  get isMovingUsers(): boolean {
    return this.draining.some((instance) => this.#options.hasUsers(instance))
  }

  /** The instances that take calls. */
  get inUse(): Instance[] {
    return this.current === null ? [] : [this.current, ...this.draining]
  }

  get wakeAt(): number {
    return this.#agenda.wakeAt
  }

  /** Whether a session would lose state if the replica stopped. */
  get hasSessions(): boolean {
    return this.draining.length > 0 || this.current?.hasSessions === true
  }

  handle(event: Command | Observation, nowMs: number): Effect[] {
    this.#agenda.begin(nowMs)
    if (!this.#isShutDown || event.kind === 'stopped') this.#apply(event)
    if (this.postponed !== null) this.#run(this.postponed.spec, this.postponed.gate)
    this.#advanceTrial()
    for (const instance of this.instances) this.#advanceRetirement(instance)
    for (const instance of this.instances) instance.advance(this)
    this.published = this.#status()
    return this.#agenda.effects
  }

  #apply(event: Command | Observation): void {
    const { current, trial } = this
    if (event.kind !== 'tick' && !('instance' in event)) this.postponed = null
    switch (event.kind) {
      case 'run':
        if (current?.phase === 'serving' && event.idleMs !== this.idleMs)
          current.dueAt = this.#agenda.now + (event.idleMs ?? 0)
        this.idleMs = event.idleMs
        this.#absence = null
        return this.#run(event.spec, event.gate)
      case 'restart':
        if (current) this.#replace(current.spec, { graceMs: 0, mayOverlap: false })
        return
      case 'hold':
        if (current !== null) current.retirement = null
        return this.#cancelTrial()
      case 'retire':
        this.#cancelTrial()
        return current?.retire(event.limitMs)
      case 'remove':
        this.#absence = event.reason
        this.startFailures = event.isRefused ? Infinity : null
        return this.#remove(event.lease ?? null)
      case 'shut-down':
        this.#isShutDown = true
        this.current = this.trial = this.#absence = null
        return this.instances.forEach((instance) => instance.stop(0))
      case 'tick':
        return
      case 'step':
        if (event.instance.isStarting) Object.assign(event.instance, { phase: event.phase, reason: event.reason })
        return
      case 'status':
        return this.#onStatus(event)
      case 'checked':
        if (trial?.instance !== event.instance || trial.checkAt !== Infinity) return
        return event.problem === null ? this.#passTrial(event.instance) : this.#failTrial(event.problem)
      case 'needed':
        return event.instance.wake()
      case 'missed':
        return event.instance.hurry()
      case 'slept':
        return event.instance.onSlept()
      case 'stopped':
        return void this.instances.delete(event.instance)
      default:
        return unreachable(event)
    }
  }

  #onStatus({ instance, status }: Extract<Observation, { kind: 'status' }>): void {
    const result = instance.onStatus(status, this)
    if (result === null || instance !== this.current) return
    this.startFailures = result === 'started' ? 0 : (this.startFailures ?? 0) + 1
  }

  #run(spec: ReplicaSpec, gate: Gate | null): void {
    const { current, trial } = this
    if (current !== null) current.retirement = null
    this.postponed = null
    // A failed canary counts only for the rollout, or the reload, in which it failed.
    const isSameGate = trial?.failure === null || trial?.gate.rollout === (gate?.rollout ?? null)
    if (trial !== null && isSameGate && satisfies(trial.spec, spec) && startsAlike(trial.spec.server, spec.server))
      return void trial.instance?.reconfigure(spec)
    // An exclusive server's process is already the new one, so its canary phase goes on with the new settings.
    if (trial?.instance && trial.isInPlace && this.#keeps(trial.instance, spec)) {
      this.trial = { ...trial, spec, gate: gate?.rollout ? { ...trial.gate, rollout: gate.rollout } : trial.gate }
      return void trial.instance.reconfigure(spec)
    }
    if (gate !== null && this.#mustServeQueue(spec)) {
      this.postponed = { spec, gate }
      return
    }
    const lastHealthy = (trial?.instance === current ? trial.fallback : null) ?? current?.spec
    this.#cancelTrial()
    if (current !== null && this.#keeps(current, spec)) this.#applySettings(current, spec, gate)
    else if (gate === null || (gate.rollout === null && current && confinesMore(current.spec.server, spec.server)))
      this.#set(spec)
    else if (!this.#reinstate(spec, gate)) this.#startTrial(spec, gate, lastHealthy)
  }

  /**
   * Whether an update must wait until the queued calls are served. Otherwise a call could wait through several updates
   * in a row.
   */
  #mustServeQueue(spec: ReplicaSpec): boolean {
    const { current } = this
    if (current?.spec.epoch !== spec.epoch || !isExclusive(current.spec, spec) || satisfies(current.spec, spec))
      return false
    if (!this.#options.hasQueue()) return false
    return current.isStarting ? !this.#agenda.isDue(this.#handoverEndsAt) : current.isConnected
  }

  /**
   * An instance that has failed, and holds nobody's state, starts over with new settings instead of waiting for its
   * backoff.
   */
  #keeps(instance: Instance, spec: ReplicaSpec): boolean {
    if (!satisfies(instance.spec, spec)) return false
    if (instance.phase !== 'failed' || startsAlike(instance.spec.server, spec.server)) return true
    return instance.traffic.table.size > 0
  }

  /** With a gate, a new health check must pass at once. Otherwise the old settings return. */
  #applySettings(instance: Instance, spec: ReplicaSpec, gate: Gate | null): void {
    const previous = instance.spec
    if (!instance.reconfigure(spec)) return
    for (const old of this.draining)
      old.reconfigure({ ...old.spec, server: withLiveSettings(old.spec.server, spec.server) })
    // Only the server knows the entries that the old filters have hidden.
    if (!filtersAlike(previous.server, spec.server)) instance.wake()
    if (gate === null || instance.phase !== 'serving' || instance.reason !== '') return
    if (probesAlike(previous.server, spec.server)) return
    instance.phase = 'trial'
    const inPlace = { isInPlace: true, keepsProcess: true, fallback: previous }
    this.trial = { spec, gate: { ...gate, healthyMs: 0 }, ...inPlace, instance, checkAt: null, failure: null }
    this.lastFailure = null
  }

  #set(spec: ReplicaSpec): void {
    this.#agenda.log('info', this.current === null ? 'replica-starting' : 'replica-restarting')
    this.#replace(spec, succession(this.current?.spec, spec))
  }

  /**
   * Stops every instance for a new one. If the replica accepted calls, it still does, and they wait for the new one.
   */
  #replace(spec: ReplicaSpec, { graceMs, mayOverlap }: Succession): Instance {
    const others = [...this.instances]
    for (const other of others) other.stop(graceMs)
    const next = (this.current = this.#add(spec))
    this.startFailures = null
    const wasAccepting = this.published !== null && acceptsCalls(this.published, 'serving')
    this.#handoverEndsAt = wasAccepting ? this.#agenda.now + handoverMs : -Infinity
    if (mayOverlap && others.some((other) => other.traffic.isBusy)) next.start()
    return next
  }

  /** A rollback returns to the old process if that still runs, so that its sessions lose nothing. */
  #reinstate(spec: ReplicaSpec, gate: Gate): boolean {
    const { server, epoch } = spec
    if (this.current === null || epoch > 0 || spec.units !== undefined || runsAlike(this.current.spec.server, server))
      return false
    const old = this.draining.find((instance) => instance.isReady && runsAlike(instance.spec.server, server))
    if (old === undefined) return false
    this.#agenda.log('info', 'replica-reinstated')
    old.reconfigure(spec)
    this.#promote(old, gate)
    return true
  }

  #promote(next: Instance, { endsSessions = false }: Pick<Gate, 'endsSessions'> = {}): void {
    const previous = this.current
    this.current = next
    this.startFailures = 0
    next.retirement = null
    if (endsSessions) for (const older of this.draining) older.retire(0)
    if (previous === null || previous === next) return
    const { server } = next.spec
    const old = previous.spec.server
    const keepsSessions = !endsSessions && !sharingOf(old).hasOneProcessPerUser && grantsAlike(old, server)
    const movesUsers = previous.isReady && keepsUsers(old, server)
    previous.retire(keepsSessions ? rolloutSettingsOf(server).drainMs : 0)
    if (movesUsers) return this.#agenda.add({ kind: 'move-users', instance: previous })
    for (const older of this.draining) if (this.#options.hasUsers(older)) older.stop()
  }

  #remove(lease: Lease | null): void {
    const { current } = this
    this.#cancelTrial()
    if (current === null) return
    const graceMs = lease?.leftMs ?? current.spec.server.timeoutMaxMs
    this.#agenda.log('info', 'replica-stopping', { graceMs })
    this.current = null
    for (const instance of this.instances) {
      instance.stop(graceMs)
      if (lease !== null) instance.killAt = this.#agenda.now + graceMs + lease.killAfterMs
    }
  }

  #startTrial(spec: ReplicaSpec, gate: Gate, lastHealthy: ReplicaSpec | undefined): void {
    const previous = this.current?.spec
    const isInPlace = isExclusive(previous, spec)
    this.#agenda.log('info', 'replica-trial-starting', { healthyMs: gate.healthyMs })
    const instance = isInPlace ? this.#replace(spec, succession(previous, spec)) : this.#add(spec)
    if (!isInPlace) instance.start()
    const fallback =
      isInPlace && lastHealthy?.epoch === spec.epoch ? { ...lastHealthy, restartedAt: spec.restartedAt } : null
    this.trial = { spec, gate, isInPlace, fallback, instance, checkAt: null, failure: null }
    this.lastFailure = null
  }

  #advanceTrial(): void {
    const { trial } = this
    if (!trial?.instance || trial.instance.isStarting) return
    const { instance, gate } = trial
    if (instance.reason !== '') {
      this.#failTrial(instance.reason + this.#adviceFor(instance))
      trial.checkAt = null
      return
    }
    trial.checkAt ??= this.#agenda.now + gate.healthyMs
    // A version that starts is better than one whose credential no longer works.
    const isUrgent =
      !trial.isInPlace && trial.failure === null && trial.checkAt < Infinity && this.current?.traffic.isLockedOut
    if (isUrgent || this.#agenda.isDue(trial.checkAt)) {
      trial.checkAt = Infinity
      this.#agenda.add({ kind: 'check', instance })
    }
  }

  /** A server that locks its data cannot start while the old process runs. */
  #adviceFor({ phase, cause }: Instance): string {
    const isBeside = this.current?.isOpen === true && this.trial?.isInPlace === false
    if (!isBeside || phase !== 'failed' || cause !== 'conflict') return ''
    return '; if the server allows only one process at a time, set placement.exclusive'
  }

  #passTrial(instance: Instance): void {
    this.#agenda.log('info', 'replica-trial-passed')
    const gate = this.trial?.gate
    this.trial = this.lastFailure = null
    instance.phase = 'serving'
    this.#promote(instance, gate)
  }

  #failTrial(reason: string): void {
    const { trial } = this
    if (!trial?.instance) return
    const { instance, gate, fallback } = trial
    if (reason !== trial.failure) this.#agenda.log('warn', 'replica-trial-failed', { reason })
    if (gate.rollout === null && trial.failure === null) this.#agenda.add({ kind: 'replacement-failed', reason })
    this.lastFailure = { reason, instance }
    trial.failure = reason
    trial.checkAt = this.#agenda.now + trialRetryMs + gate.healthyMs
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
    if (instance !== this.current) instance.stop(0)
    else if (instance.phase === 'trial') instance.phase = 'serving'
  }

  #advanceRetirement(instance: Instance): void {
    const { retirement } = instance
    const agenda = this.#agenda
    if (retirement === null) return
    if (instance !== this.current && instance.traffic.isLockedOut)
      retirement.endsAt = Math.min(retirement.endsAt, agenda.now)
    const isMoving = agenda.effects.some((effect) => effect.kind === 'move-users' && effect.instance === instance)
    if (isMoving || (instance.isReady && this.#options.hasUsers(instance)))
      return agenda.tickWithin(isMoving ? 1 : sessionCheckMs)
    const { hasSessions } = instance
    if (hasSessions === true) retirement.lastSessionAt = agenda.now
    const isOver = hasSessions === null || agenda.now - retirement.lastSessionAt >= pinDelayMs
    if (!isOver && !agenda.isDue(retirement.endsAt)) return agenda.tickWithin(sessionCheckMs)
    if (instance === this.current) return this.#remove(null)
    agenda.add({ kind: 'hand-over', instance })
    instance.stop()
  }

  #add(spec: ReplicaSpec): Instance {
    const instance = new Instance(spec, (this.#versions += 1), this.#agenda, this.#options)
    this.instances.add(instance)
    return instance
  }

  #status(): ReplicaStatus | null {
    const { current, published } = this
    if (current === null)
      return this.#absence === null
        ? null
        : { status: 'failed', reason: this.#absence, offer: null, isolation: 'shared' }
    if (published !== null && current.isStarting && !this.#agenda.isDue(this.#handoverEndsAt))
      return isSleeping(published) ? { ...published, reason: '' } : published
    this.#handoverEndsAt = -Infinity
    return current.status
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
const trialRetryMs = 5000
/** A pin is replicated shortly after the session's first result, so a shorter time without sessions proves nothing. */
const pinDelayMs = 500
