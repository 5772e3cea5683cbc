/**
 * The life of one instance: one definition of a server on this node, from its first start until it has stopped. It
 * outlives crashes and sleep. This is the part of the replica's state machine that changes phases, and `lifecycle.ts`
 * decides which instances exist.
 */
import type { UpstreamLimits } from '../mcp/upstream/limits.ts'
import type { ConnectionStatus } from '../mcp/upstream/server/connections.ts'
import { reasonFor, type Phase } from '../model/server/replica.ts'
import { sharingOf } from '../model/server/sharing.ts'
import { Backoff } from '../std/backoff.ts'
import type { Random } from '../std/random.ts'
import { sameValue } from '../std/same-value.ts'
import type { Agenda, ReplicaStatus } from './model.ts'
import type { ReplicaSpec } from './spec.ts'
import type { Traffic } from './traffic.ts'

export type InstanceOptions = {
  readonly newTraffic: (instance: Instance) => Traffic
  readonly limits: UpstreamLimits
  readonly random: Random
}

/** What an instance must know of its replica. */
type Surroundings = {
  readonly instances: ReadonlySet<Instance>
  readonly current: Instance | null
  readonly trial: { readonly instance: Instance | null } | null
  readonly draining: readonly Instance[]
  readonly idleMs: number | null
}

export class Instance {
  /** Numbers the instances of this replica. */
  readonly version: number
  /** As it was started. */
  readonly launched: ReplicaSpec
  /** What calls have done to it. The state machine reads this when it decides, so that no call is an event. */
  readonly traffic: Traffic
  /** The latest spec that it satisfies. Its settings are in force. */
  spec: ReplicaSpec
  phase: Phase = 'starting'
  /** Why it takes no calls, or why it is unhealthy although it does. */
  reason: string
  cause: ConnectionStatus['cause'] = null
  offer: ConnectionStatus['offer'] = null
  isolation: ConnectionStatus['isolation']
  /** Whether it is connected or connecting. A stopping instance is open until its calls have had their time. */
  isOpen = false
  /**
   * The earliest time of its next move: the restart if it has failed, sleep if it serves, the end of a stop's grace.
   */
  dueAt = Infinity
  /** When its processes get SIGKILL, if it is still stopping by then. */
  killAt = Infinity
  /** The times of its recent restarts. */
  restarts: number[] = []
  /** Set while it runs only for the sessions that are pinned to it, and for users who have not been switched yet. */
  retirement: { endsAt: number; lastSessionAt: number } | null = null
  /** It accepts calls without having shown that it starts, so its next failure is a failed start. */
  isUnverified = false
  readonly #agenda: Agenda
  readonly #limits: UpstreamLimits
  readonly #backoff: Backoff
  /** Infinity unless it is connected. */
  #connectedAt = Infinity
  #failedAt = -Infinity
  /** Whether the next restart waits for the limit on restarts, and whether a call has brought it forward since. */
  #pause: 'none' | 'paused' | 'cut-short' = 'none'

  constructor(spec: ReplicaSpec, version: number, agenda: Agenda, { newTraffic, limits, random }: InstanceOptions) {
    this.version = version
    this.launched = this.spec = spec
    this.traffic = newTraffic(this)
    this.reason = `server ${spec.server.name} is starting`
    this.isolation = sharingOf(spec.server).isolation
    this.#agenda = agenda
    this.#limits = limits
    this.#backoff = new Backoff({ minMs: limits.restartDelayMinMs, maxMs: limits.restartDelayMaxMs }, random)
  }

  get isStarting(): boolean {
    return this.phase === 'fetching' || this.phase === 'starting'
  }

  get isConnected(): boolean {
    return this.phase === 'serving' || this.phase === 'trial'
  }

  /** Whether it can answer a call, if need be after waking. */
  get isReady(): boolean {
    return this.isConnected || this.phase === 'sleeping'
  }

  /** Whether a session would lose state if it stopped. Null if no live session has used it. */
  get hasSessions(): boolean | null {
    return this.traffic.hasSessions && this.isReady
  }

  get status(): ReplicaStatus {
    const { phase, reason, offer, isolation } = this
    const status = this.isReady ? 'ready' : this.isStarting ? 'starting' : 'failed'
    return { status, reason: phase === 'sleeping' ? reasonFor.sleeping : reason, offer, isolation }
  }

  /** Makes the move that its phase has been waiting for. */
  advance(replica: Surroundings): void {
    const { phase, isOpen } = this
    if (phase === 'stopping') this.#advanceStop()
    else if (phase === 'serving' && this === replica.current) this.#advanceSleep(replica)
    else if (phase === 'sleeping' && replica.idleMs === null) this.wake()
    else if (phase === 'failed' && !isOpen && this.#agenda.isDue(this.dueAt)) this.start()
    else if (phase === 'starting' && !isOpen && ![...replica.instances].some((other) => other.phase === 'stopping'))
      this.start()
  }

  start(): void {
    this.isOpen = true
    this.#agenda.add({ kind: 'start', instance: this })
  }

  /** Returns the result of a start, if the report is one. */
  onStatus(report: ConnectionStatus, replica: Surroundings): 'started' | 'not-started' | null {
    const { status, reason, offer, isolation, isWithheld, isUnverified = false } = report
    if (this.phase === 'stopping') return null
    Object.assign(this, { offer, isolation })
    if (status === 'failed' && this.isOpen) {
      const hasStarted = this.#connectedAt < Infinity && !this.isUnverified
      this.#onLost(report)
      return hasStarted ? null : 'not-started'
    }
    if (isWithheld && this.isOpen) Object.assign(this, { phase: 'starting', reason })
    if (status === 'starting' && this.phase === 'starting' && report.wait) this.reason = reason
    if (status !== 'ready') return null
    if (this.#connectedAt === Infinity) {
      this.#connectedAt = this.#agenda.now
      this.dueAt = this.#agenda.now + (replica.idleMs ?? 0)
    }
    Object.assign(this, { phase: this === replica.trial?.instance ? 'trial' : 'serving', reason, isOpen: true })
    this.isUnverified = isUnverified
    return isUnverified ? null : 'started'
  }

  onSlept(): void {
    this.#disconnect('sleeping')
    this.#agenda.log('info', 'upstream-sleeping')
  }

  /** It counts as sleeping until it is connected or has failed, so that calls keep waiting for it. */
  wake(): void {
    if (this.phase !== 'sleeping' || this.isOpen) return
    this.#agenda.log('info', 'upstream-waking')
    this.start()
  }

  /**
   * Brings the next restart forward, because a call needs the server and its fault may have been repaired. A restart that
   * cuts a pause short does not count toward the limit, or it would lengthen the next pause.
   */
  hurry(): void {
    const dueAt = this.#failedAt + hurriedDelayMs
    if (this.phase !== 'failed' || this.isOpen || this.dueAt <= dueAt) return
    this.dueAt = dueAt
    if (this.#pause !== 'paused') return
    this.#pause = 'cut-short'
    this.restarts.pop()
  }

  /** Returns whether any setting has changed. */
  reconfigure(spec: ReplicaSpec): boolean {
    const isChanged = !sameValue(this.spec.server, spec.server)
    this.spec = spec
    if (isChanged) this.#agenda.add({ kind: 'reconfigure', instance: this })
    return isChanged
  }

  retire(limitMs: number): void {
    const { now } = this.#agenda
    const { endsAt = Infinity, lastSessionAt = now } = this.retirement ?? {}
    this.retirement = { endsAt: Math.min(endsAt, now + limitMs), lastSessionAt }
  }

  /** Gives the calls in flight `graceMs` to finish. A second stop can only shorten that time. */
  stop(graceMs = this.spec.server.timeoutMaxMs): void {
    const dueAt = this.#agenda.now + graceMs
    if (this.phase === 'stopping') {
      this.dueAt = Math.min(this.dueAt, dueAt)
      return
    }
    const reason = `server ${this.spec.server.name} was stopped`
    Object.assign(this, { phase: 'stopping', reason, isOpen: true, dueAt, retirement: null })
  }

  /** Schedules the restart. A stdio server that has used up its restarts waits until the oldest has left the window. */
  #onLost({ reason, cause, isUnverified }: ConnectionStatus): void {
    const { restartsMax, restartsWindowMs, restartDelayMaxMs } = this.#limits
    const { now } = this.#agenda
    this.#disconnect('failed')
    this.#failedAt = now
    Object.assign(this, { reason, cause, dueAt: now + this.#backoff.next() })
    if (this.spec.server.link.kind !== 'stdio') return
    if (isUnverified) this.dueAt = Math.max(this.dueAt, now + Math.min(unverifiedDelayMs, restartDelayMaxMs))
    const restarts = this.restarts.filter((at) => now - at < restartsWindowMs)
    const pauseMs = restarts.length < restartsMax ? 0 : (restarts[0] ?? 0) + restartsWindowMs - now
    this.restarts = [...restarts, now + pauseMs]
    const wasReported = this.#pause === 'cut-short'
    this.#pause = pauseMs === 0 ? 'none' : 'paused'
    if (pauseMs === 0) return
    this.dueAt += pauseMs
    this.reason += `; restarts are paused after ${restartsMax} restarts within ${restartsWindowMs / 60_000} minutes and resume automatically`
    if (!wasReported) this.#agenda.log('error', 'upstream-resting', { reason: this.reason })
  }

  /** A connection that lasted long enough clears the backoff and the count of restarts. */
  #disconnect(phase: 'failed' | 'sleeping'): void {
    const { healthyAfterMs, httpHealthyAfterMs } = this.#limits
    const healthyMs = this.spec.server.link.kind === 'http' ? httpHealthyAfterMs : healthyAfterMs
    if (!this.isUnverified && this.#agenda.now - this.#connectedAt >= healthyMs) {
      this.#backoff.reset()
      this.restarts = []
    }
    this.#connectedAt = Infinity
    Object.assign(this, { phase, isOpen: false })
  }

  #advanceSleep({ idleMs, draining }: Surroundings): void {
    const agenda = this.#agenda
    if (idleMs === null || this.reason !== '') return
    // The calls that a replaced instance still takes are about to come here.
    if (draining.length > 0) this.dueAt = agenda.now + idleMs + sessionCheckMs
    if (!agenda.isDue(Math.max(this.dueAt, this.traffic.idleAt(idleMs)))) return
    if (!this.traffic.isBusy) agenda.add({ kind: 'sleep', instance: this })
    this.dueAt = agenda.now + sleepRetryMs
    agenda.tickWithin(sleepRetryMs)
  }

  #advanceStop(): void {
    if (this.isOpen && (!this.traffic.isBusy || this.#agenda.isDue(this.dueAt))) {
      this.isOpen = false
      this.#agenda.add({ kind: 'stop', instance: this })
    }
    if (!this.#agenda.isDue(this.killAt)) return
    this.killAt = Infinity
    this.#agenda.add({ kind: 'kill', instance: this })
  }
}

/** How often a retiring instance is checked for sessions and users. */
export const sessionCheckMs = 250
/**
 * An unverified replica accepts calls while its processes try to start. With a short delay, it would seldom be seen as
 * failed.
 */
const unverifiedDelayMs = 10_000
/** While calls ask for a server that keeps failing, it is started this long after each failure. */
const hurriedDelayMs = 10_000
const sleepRetryMs = 500
