import type { Clock, Timer } from '../../../std/clock.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Accepts } from '../../../mcp/gateway/shared/gateway-options.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Drain } from '../../../model/cluster/member.ts'
import type { DrainStatus } from './draining-members.ts'
import { initialState, nextCheckInMs, nextState } from './lifecycle.ts'
import type { LifecycleState, Phase, Observation, DesiredState } from './lifecycle.ts'
import type { NodeCondition } from '../../../model/server/replica.ts'
import type { ActiveWork } from './traffic.ts'
import { UsersAtStop } from './users-at-stop.ts'

/**
 * Drives the node's lifecycle (drain/lifecycle.ts). It observes the desired state and the work in flight,
 * publishes each new phase, transfers leadership while draining, ends the remaining calls at the deadline, and leaves
 * the cluster if requested.
 */
export class Draining {
  readonly #options: DrainingOptions
  readonly #drained = Promise.withResolvers<void>()
  readonly #users: UsersAtStop
  #state: LifecycleState = initialState
  #isStopping = false
  #isClosed = false
  #ignoresHolds = false
  #isTransferring = false
  #timer: Timer | null = null
  #transferRetry: Timer | null = null
  #leaveRetry: Timer | null = null
  #hasLeft = false
  /** Whether this node's removal may be in progress, or may have committed without its knowledge. */
  #mayBeRemoved = false
  /** Why this node has not left yet. */
  #leaveBlocker: string | null = null

  constructor(options: DrainingOptions) {
    this.#options = options
    this.#users = new UsersAtStop({
      ...options,
      handOver: () => this.phase === 'draining' && options.handOverUsers?.() === true,
      onChange: (isHandingOver) => {
        options.publishHandOver?.(isHandingOver)
        this.reconcile()
      },
    })
  }

  /** The process has been told to exit. */
  get isStopping(): boolean {
    return this.#isStopping
  }

  /** It is stopping, and still takes the calls of users whose next processes are starting elsewhere. */
  get keepsUsers(): boolean {
    return this.#users.isHandingOver
  }

  get phase(): Phase {
    return this.#state.phase
  }

  get accepts(): Accepts {
    return acceptsIn[this.#state.phase]
  }

  get condition(): NodeCondition {
    if (this.phase === 'serving') return 'serving'
    return this.phase === 'draining' ? 'draining' : 'closed'
  }

  /** Whether calls forwarded by other nodes are accepted. Peers may have sent them before they learned of the drain. */
  get acceptsCalls(): boolean {
    return this.condition !== 'closed'
  }

  /** Whether the sessions pinned to this node can go on. A stop ends them, unless an operator's drain is under way. */
  get servesSessions(): boolean {
    return this.acceptsCalls && (!this.#isStopping || this.#options.wanted() !== null)
  }

  /** Whether stopping now could interrupt work. */
  get isBusy(): boolean {
    const { limitMs } = this.#options
    const observed: Observation = { ...this.#observe(), desired: 'stop' }
    return nextState({ phase: 'draining', sinceMs: observed.nowMs }, observed, limitMs).phase !== 'drained'
  }

  /** Why this node is not ready. Null if it is not draining. */
  get reason(): string | null {
    const { phase } = this
    const { node } = this.#options
    if (phase === 'serving') return null
    if (this.#isStopping) return 'this node is stopping: it accepts no new sessions and exits when its calls finish'
    if (phase === 'leaving') {
      if (this.#leaveBlocker === null) return 'this node is leaving the cluster'
      return `this node cannot leave the cluster yet: ${this.#leaveBlocker}; to cancel: quorate node drain ${node} --cancel`
    }
    const how = phase === 'drained' ? 'is drained: it accepts no calls' : 'is being drained: it accepts no new sessions'
    return `this node ${how}; to cancel: quorate node drain ${node} --cancel`
  }

  /** Call when the desired state, the leader or the work in flight may have changed. */
  reconcile(): void {
    if (this.#isClosed) return
    const { limitMs, clock } = this.#options
    for (let state = this.#next(); state !== this.#state; state = this.#next()) this.#enter(state)
    this.#timer?.cancel()
    const againMs = nextCheckInMs(this.#state, this.#observe(), limitMs)
    this.#timer = againMs === null ? null : clock.after(Math.max(1, againMs), () => this.reconcile())
    if (this.#isStopping && acceptsIn[this.phase] === 'nothing') this.#drained.resolve()
    else if (this.phase !== 'serving') void this.#transferLeadership()
  }

  /** Drains before the process exits. Resolves when it is safe to stop. */
  async stop(): Promise<void> {
    this.#isStopping = true
    if (this.acceptsCalls) this.#options.publishStop?.()
    this.reconcile()
    this.#users.begin()
    await this.#drained.promise
    this.#users.close()
  }

  /**
   * A drain normally waits while a server depends on this node (a "hold", see lifecycle.ts). This lets a requested
   * drain finish anyway. Unlike a forced drain, it risks no stored data.
   */
  ignoreHolds(): void {
    this.#ignoresHolds = true
    this.reconcile()
  }

  /** Call when this node has been removed. Returns true if it was leaving, in which case the leave is complete. */
  removed(): boolean {
    if (this.phase !== 'leaving') return false
    this.#left()
    return true
  }

  /** Stops all further work. */
  close(): void {
    this.#isClosed = true
    this.#users.close()
    this.#timer?.cancel()
    this.#transferRetry?.cancel()
    this.#leaveRetry?.cancel()
    this.#options.traffic.listen(null)
    this.#drained.resolve()
  }

  /** The outcome of the last call is still on its way to the caller. Entering `drained` now would abandon that call. */
  #workEnded(): void {
    if (this.phase !== 'closing') return this.reconcile()
    this.#timer?.cancel()
    this.#timer = this.#options.clock.after(0, () => this.reconcile())
  }

  #next(): LifecycleState {
    return nextState(this.#state, this.#observe(), this.#options.limitMs)
  }

  #observe(): Observation {
    const { clock, traffic, sessions, successors } = this.#options
    const { lastEndMs } = traffic
    const isMovingReplicas =
      this.phase === 'draining' && (this.keepsUsers || this.#options.hasReplicasToMove?.() === true)
    const desired = this.#desired()
    const isHeld =
      this.phase === 'draining' && desired !== 'stop' && !this.#ignoresHolds && this.#options.isHeld?.() === true
    const mustTransferLeadership = successors().length > 0
    const nowMs = clock.monotonic()
    const canCancelLeave = !this.#mayBeRemoved
    return {
      nowMs,
      desired,
      inFlight: traffic.active,
      isHeld,
      isMovingReplicas,
      lastEndMs,
      sessions: sessions(),
      connections: this.#options.connections?.() ?? 0,
      mustTransferLeadership,
      canCancelLeave,
    }
  }

  #desired(): DesiredState | null {
    return this.#isStopping ? 'stop' : this.#options.wanted()
  }

  #enter(state: LifecycleState): void {
    const { traffic, log, publish, abandon, limitMs } = this.#options
    const before = this.#state.phase
    this.#state = state
    const { phase } = state
    if (phase === before) return
    traffic.listen(phase === 'draining' || phase === 'closing' ? () => this.#workEnded() : null)
    log.info(`node-${phase}`, { before, wish: this.#desired(), inFlight: traffic.active, limitMs })
    this.#options.keepAlive?.(this.acceptsCalls)
    if (statusIn[phase] !== statusIn[before]) publish(statusIn[phase])
    if (phase === 'closing' || before === 'closing') this.#options.publishClosing?.(phase === 'closing')
    if (before === 'leaving') {
      this.#leaveRetry?.cancel()
      this.#leaveBlocker = null
    } else if (phase === 'drained') abandon()
    if (phase === 'leaving') void this.#leave()
  }

  /** Runs whenever this node leads, because it may be elected while it drains. */
  async #transferLeadership(): Promise<void> {
    const { successors, transferLeadership, clock, log } = this.#options
    const [to] = this.#isTransferring ? [] : successors()
    if (to === undefined) return
    this.#isTransferring = true
    try {
      await transferLeadership(to)
      this.#transferEnded()
    } catch (error) {
      log.info('drain-handover-deferred', { to, error, retryMs })
      if (!this.#isClosed) this.#transferRetry = clock.after(retryMs, () => this.#transferEnded())
    }
  }

  #transferEnded(): void {
    this.#isTransferring = false
    this.reconcile()
  }

  /** Retries until the node has left or the request is cancelled. */
  async #leave(): Promise<void> {
    const mayHaveBeenRemoved = this.#mayBeRemoved
    this.#mayBeRemoved = true
    try {
      await this.#options.leave()
    } catch (error) {
      // A later refusal does not settle an earlier attempt whose outcome is unknown.
      this.#mayBeRemoved = mayHaveBeenRemoved || !wasNeverStarted(error)
      return this.#leaveLater(error)
    }
    this.#left()
  }

  #leaveLater(error: unknown): void {
    if (this.#isClosed || this.#hasLeft) return
    const { clock, log } = this.#options
    const why = error instanceof OperatingError ? error.message : 'internal error'
    const isRefused = error instanceof OperatingError && error.code === 'change-refused'
    // Log only when the reason changes.
    if (why !== this.#leaveBlocker) log[isRefused ? 'warn' : 'info']('leave-deferred', { error, retryMs })
    this.#leaveBlocker = why
    this.#leaveRetry = clock.after(retryMs, () => void this.#leave())
    this.reconcile()
  }

  #left(): void {
    if (this.#hasLeft) return
    this.#hasLeft = true
    this.#leaveRetry?.cancel()
    this.#options.left()
  }
}

const acceptsIn: Readonly<Record<Phase, Accepts>> = {
  serving: 'everything',
  draining: 'known-sessions',
  closing: 'endings',
  drained: 'nothing',
  leaving: 'nothing',
}

const statusIn: Readonly<Record<Phase, DrainStatus>> = {
  serving: 'serving',
  draining: 'draining',
  closing: 'draining',
  drained: 'drained',
  leaving: 'drained',
}

const retryMs = 1000

/** Whether the removal was refused before it could take effect. */
function wasNeverStarted(error: unknown): boolean {
  return error instanceof OperatingError && rejectedBeforeStart.has(error.code)
}

const rejectedBeforeStart: ReadonlySet<OperatingError['code']> = new Set([
  'change-refused',
  'change-under-way',
  'no-quorum',
  'no-leader',
  'overloaded',
])

export type DrainingOptions = {
  readonly node: NodeId
  readonly limitMs: number
  readonly traffic: ActiveWork
  readonly sessions: () => number
  readonly connections?: () => number
  /** Replicas that wait for their replacements hold up the drain like calls in flight. */
  readonly hasReplicasToMove?: () => boolean
  /** Whether closing would take down a server that can be kept serving. Only a signal overrides it. */
  readonly isHeld?: () => boolean
  /** Moves users to other nodes. Returns whether any still waits for that. */
  readonly handOverUsers?: () => boolean
  readonly publishHandOver?: (isHandingOver: boolean) => void
  /** What an operator has requested for this node. */
  readonly wanted: () => Drain | null
  /** The voters that could take over leadership, best first. Empty unless this node leads. */
  readonly successors: () => readonly NodeId[]
  readonly transferLeadership: (to: NodeId) => Promise<unknown>
  /** Announces the status to the other nodes. */
  readonly publish: (how: DrainStatus) => void
  readonly publishStop?: () => void
  readonly publishClosing?: (isClosing: boolean) => void
  /** Whether MCP clients may keep their connections to this node for further requests. */
  readonly keepAlive?: (isOn: boolean) => void
  /** Ends the sessions, and fails the calls still in flight with an unknown outcome. */
  readonly abandon: () => void
  /** Resolves when this node is no longer in the Raft configuration. */
  readonly leave: () => Promise<void>
  /** Called at most once. */
  readonly left: () => void
  readonly clock: Clock
  readonly log: Log
}
