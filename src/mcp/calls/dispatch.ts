/**
 * Takes a call from the node that received it to a replica, and brings back exactly one outcome. Start at `Dispatch`.
 */
import { builtinServerName } from '../../model/server/builtin-server.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { compose, type Stage } from '../../std/stage.ts'
import { toolNameOf } from '../routing/demand.ts'
import type { Affinity } from '../routing/choose.ts'
import { fixedReasons } from '../routing/reasons.ts'
import type { NodeTarget, Router } from '../routing/router.ts'
import { plannedAffinity } from './affinity.ts'
import { Attempts } from './attempts.ts'
import type { Call, Caller, CallRef, Calls, Outcome } from './call.ts'
import { driveCall, type DispatchOptions, type DriverContext, type RightsCheck } from './call-driver.ts'
import { pinAwayError, PinWaits } from './pinned-node.ts'
import { verdictOf } from './verdict.ts'
import type { Delivery, Receive } from './stages.ts'
import { isEventStream } from './event-streams.ts'
import type { FindWait } from './latency.ts'

/** `active` and `forwarded` (active calls that wait for another node) are gauges. */
export type DispatchCounters = {
  readonly active: number
  readonly forwarded: number
  readonly retries: number
  readonly retriesDenied: number
}

export type ChoiceHints = {
  readonly prefer?: NodeId | undefined
  readonly run?: Affinity | undefined
  /** Prefer this node if it has a healthy replica, unless an affinity, a limit or a configured strategy applies. */
  readonly mayStay?: boolean
  /** With `mayStay`: no other run shares the run's replicas, so its first call may pin it to this node. */
  readonly isLoneRun?: boolean
  /** It is for a step of a workflow's run, whose call has no context of its own yet. */
  readonly isOfRun?: boolean
}

/**
 * The receiving side of a call. The call passes the stages of the pipeline, and then `driveCall` runs it on a replica,
 * here or on another node. A call is forwarded at most once. Every attempt updates the replica's average latency and its
 * circuit breaker.
 *
 * `next-action.ts` decides when a call is sent and when it waits. `attempts.ts` decides whether it may be repeated.
 */
export class Dispatch implements Calls {
  readonly router: Router
  readonly #options: DispatchOptions
  readonly #driverContext: DriverContext
  #findWait: FindWait | undefined
  readonly #counters = { active: 0, forwarded: 0, retries: 0, retriesDenied: 0 }
  readonly #route: Receive = (call, caller, delivery) => driveCall(call, caller, delivery, this.#driverContext)
  #receive = this.#route

  constructor(options: DispatchOptions) {
    this.#options = options
    this.router = options.router
    this.#driverContext = {
      options,
      pinWaits: new PinWaits(options),
      counters: this.#counters,
      isStopped: false,
      checkRights: () => null,
      beginAttempt: (target, call, attempts, caller) => this.#beginAttempt(target, call, attempts, caller),
    }
  }

  /** Installs the stages that every call passes before it is routed. */
  routeAfter(stages: readonly Stage<Receive>[]): void {
    this.#receive = compose(stages, this.#route)
  }

  /** Installs the check of a call that has waited for a silent node. That node may have missed a revocation. */
  recheckWith(check: RightsCheck): void {
    this.#driverContext.checkRights = check
  }

  call(call: Call, caller: Caller): Promise<Outcome> {
    return this.#start(call, caller, null)
  }

  /** The whole pipeline, for a stage that makes a further call and must know how it was delivered. */
  readonly receive: Receive = (call, caller, delivery) => this.#receive(call, caller, delivery)

  /** Makes one attempt on that node, without deduplication. The other stages, breakers and admission apply. */
  callOn(node: NodeId, call: Call, caller: Caller, placedFor: 'step' | 'gather' = 'step'): Promise<Outcome> {
    return this.#start(call, caller, node, fixedReasons[placedFor])
  }

  /**
   * Chooses a node without calling it. An error with the code `bad-request` means that no node could ever take the
   * call.
   */
  choose(
    call: Pick<Call, 'server' | 'method' | 'params' | 'resources' | 'context'>,
    { prefer, run, mayStay = false, isLoneRun = false, isOfRun = false }: ChoiceHints = {},
  ): NodeId | OperatingError {
    const { router, clock, view, principals } = this.#options
    if (call.server === builtinServerName) return view.self
    const route = router.of(call.server)
    const attempts = new Attempts(call, route, null)
    attempts.isOfRun ||= isOfRun
    const affinity = plannedAffinity(call, route, { run, principals, view })
    // A job that is being polled stays where it started, even if the pin has moved since.
    attempts.affinity = affinity !== null && prefer !== undefined ? { ...affinity, pin: prefer } : affinity
    const pin = attempts.affinity?.pin
    if (pin !== undefined && view.awayOf(call.server, pin) === 'alive') return pinAwayError(call.server, pin)
    const { isLimited, policy } = attempts
    const isFree = affinity === null || (isLoneRun && affinity.principal === null && pin === undefined)
    const stays = mayStay && isFree && !isLimited && !policy.hasChosenBalancing
    // The caller cannot look for a free slot as `call` does, so it gets the least busy node.
    const strategy = isLimited ? ('least_connections' as const) : undefined
    const hints = { prefer: prefer ?? (stays ? view.self : undefined), strategy }
    const target = route.choose(attempts, clock.monotonic(), hints)
    if (target instanceof OperatingError) {
      this.hurryStart(call.server, pin)
      return target
    }
    if (affinity?.principal && prefer === undefined) principals.pin(affinity.principal.id, call.server, target.node)
    return target.node
  }

  /** Also for a caller who names a tool that is not listed, because its server has never started. */
  hurryStart(server: ServerName, pin?: NodeId): void {
    this.#options.hurryStart?.(server, pin)
  }

  /** Whether a call of this workflow run has no affinity, and `choose` now finds it a node that is responding. */
  hasResponsiveReplica(call: Call, run: string): boolean {
    const { router, view, principals } = this.#options
    const ports = { run: { key: run, pin: undefined }, principals, view }
    if (plannedAffinity(call, router.of(call.server), ports) !== null) return false
    const node = this.choose(call)
    return !(node instanceof OperatingError) && !view.isUnresponsive(node)
  }

  /** Accounts for an attempt that reaches another node by other means. Call the result once, with the outcome. */
  track(node: NodeId, call: Call): (outcome: Outcome) => void {
    const route = this.router.of(call.server)
    const target = route.targetOn(node)
    return target === undefined ? () => undefined : this.#beginAttempt(target, call, new Attempts(call, route, node))
  }

  findWaitsWith(find: FindWait): void {
    this.#findWait = find
  }

  /** Reattaches to a call on that node. The outcome is `unknown` if the node is unreachable. */
  async resume(node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome> {
    const { view, here, peers } = this.#options
    this.#counters.active += 1
    try {
      return await (node === view.self ? here.resume(ref, caller) : peers.resume(node, ref, caller))
    } finally {
      this.#counters.active -= 1
    }
  }

  /** Calls that wait for a replica or a retry end at their next check, instead of keeping the process alive. */
  stop(): void {
    this.#driverContext.isStopped = true
  }

  get counters(): DispatchCounters {
    return { ...this.#counters }
  }

  async #start(call: Call, caller: Caller, only: NodeId | null, reason?: string): Promise<Outcome> {
    const startedAt = this.#options.clock.monotonic()
    const delivery: Delivery = { tool: toolNameOf(call), only, startedAt, node: null, reason, attempts: [] }
    this.#counters.active += 1
    try {
      return await this.#receive(call, caller, delivery)
    } finally {
      this.#counters.active -= 1
    }
  }

  #beginAttempt(target: NodeTarget, call: Call, attempts: Attempts, caller?: Caller): (outcome: Outcome) => void {
    // An event stream never ends, so it must neither count as load nor become the test call of a circuit breaker.
    if (isEventStream(call)) return () => undefined
    const { clock, view } = this.#options
    const { route, policy, tool, configuredMs, isGuarded } = attempts
    const begunAt = clock.monotonic()
    const ticket = route.pool.begin(target, isGuarded)
    return (outcome) => {
      const nowMs = clock.monotonic()
      const durationMs = nowMs - begunAt
      let verdict = verdictOf(call, outcome, durationMs, configuredMs, Boolean(policy.api))
      // Endpoints have their own breakers, and a lost or drained node is out of rotation already. Neither may keep the
      // last replica shut out once it can serve again.
      if (verdict === 'failure' && (policy.hasEndpoints || !view.canReach(target.node) || view.isDraining(target.node)))
        verdict = policy.hasEndpoints ? 'provokable' : 'neutral'
      attempts.askedAt = this.#findWait?.(call, outcome, begunAt)
      const askedAt = caller?.askedAt ?? attempts.askedAt ?? -Infinity
      const latencyMs = askedAt >= begunAt ? askedAt - begunAt : durationMs
      route.pool.end(target, policy.circuitBreaker, { ticket, verdict, durationMs: latencyMs, nowMs })
      if (tool !== null && outcome.kind === 'result') route.recordLatency(tool, durationMs)
    }
  }
}
