import type { Affinity as AffinityMode, BalancingStrategy } from '../../model/server/configured-server.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Amounts, RoutingPolicy } from '../../model/server/routing-policy.ts'
import { acceptsCalls, causeOf, refusalOf, type Replica } from '../../model/server/replica.ts'
import { isolatesEverySession, type Sharing } from '../../model/server/sharing.ts'
import type { Random } from '../../std/random.ts'
import type { BreakerState } from './breaker.ts'
import { breakerOpenError, noReplicaError, preferredNode, type Affinity } from './choose.ts'
import { shortfallOf } from './demand.ts'
import { decisiveDrawback, drawback, rankOfDrawbacks } from './drawbacks.ts'
import { healthOf, type Health } from './health.ts'
import { withoutFar } from './nearest.ts'
import { Balancer, Target } from './pool.ts'
import { balancingReason, farCause, fixedReasons, pinnedReason, unpinnedReason } from './reasons.ts'
import { RetryBudget } from './retry-budget.ts'
import { movingAverage } from './strategies.ts'
import type { View } from './view.ts'
import { writingTools } from './writing-tools.ts'

/**
 * Chooses the node for each attempt of a call, from what this node knows. Start at `ServerRoute.choose`. A pin, in this
 * file, is the node that has served the earlier calls of a session, user or run, and may hold their state.
 */
export class Router {
  readonly #options: RouterOptions
  readonly #routes = new Map<ServerName, ServerRoute>()

  constructor(options: RouterOptions) {
    this.#options = options
  }

  of(server: ServerName): ServerRoute {
    let route = this.#routes.get(server)
    if (route === undefined) {
      if (this.#routes.size >= routesMax) this.#forgetRemoved()
      route = new ServerRoute(server, this.#options)
      this.#routes.set(server, route)
    }
    return route
  }

  #forgetRemoved(): void {
    for (const server of this.#routes.keys())
      if (this.#options.view.replicasOf(server).length === 0) this.#routes.delete(server)
  }
}

export type RouterOptions = {
  readonly view: View
  policyOf(server: ServerName): RoutingPolicy
  /** Null: not known yet, so that node decides. */
  capacityOf(node: NodeId): Amounts | null
  /** The unused share of the node, from 0 to 1. */
  headroomOf(node: NodeId): number
  breakerChanged(server: ServerName, node: NodeId, state: BreakerState): void
  /** The round trip from this node. Undefined until it has been measured. */
  readonly distanceTo: (node: NodeId) => number | undefined
  /** Whether this node's file sets a strategy under `orchestration`. A policy cannot tell that from the default. */
  setsStrategy(): boolean
  /** Whether this node has a replica, and that replica only relays calls to another machine. */
  callsOtherHost(server: ServerName): boolean
  /** Whether a workflow's run should call another replica of this server, if there is one. */
  isUnfitForRuns?(node: NodeId, policy: RoutingPolicy): boolean
  readonly random: Random
}

/** Which replicas get the calls without affinity: this node's own, the near ones, or all that the strategy chooses. */
export type Preference = 'local' | 'near' | 'none'

export type RouteRequest = {
  readonly policy: RoutingPolicy
  readonly affinity: (Affinity & { readonly keepsState: boolean }) | null
  readonly demand: Amounts | null
  /** Nodes on which this call has failed. They are chosen again only if there is no other. */
  readonly failed: readonly NodeId[]
  /** The latest attempt got no answer from the pin. A repetition elsewhere would miss the pin's state. */
  readonly returnsToPin?: boolean
  /** Nodes that had no free slot for this call. */
  readonly full: readonly NodeId[]
  /** The only acceptable node, if any. */
  readonly only: NodeId | null
  /** The call continues a task or request that `only` holds, so that node's breaker does not apply. */
  readonly isFollowUp?: boolean
  /** A workflow's run makes the call. */
  readonly isOfRun?: boolean
  /** `choose` writes here why it chose its replica. With `only` or with hints, only the caller knows the reason. */
  reason?: string | undefined
  /** `choose` writes here whether it has passed over equally good replicas, only because they are further away. */
  hasFurther?: boolean
}

/** `eligible` are the replicas that were ranked. */
type Choice = { readonly target: NodeTarget; readonly eligible: readonly NodeTarget[] }

export type RouteHints = { readonly prefer: NodeId | undefined; readonly strategy: BalancingStrategy | undefined }

export type ReplicaState = {
  readonly node: NodeId
  /** Whether this node would send the replica a call now, and the replica would accept it. */
  readonly isServing: boolean
  readonly health: Health
  readonly reason: string
  readonly breaker: BreakerState
  readonly active: number
  readonly attempts: number
  readonly latencyMs: number | null
  readonly latencyAgeMs?: number | undefined
}

const routesMax = 10_000
/** Per server. Clients choose the names, so they need a bound. */
const measuredToolsMax = 10_000
const toolNameLengthMax = 256

export class NodeTarget extends Target {
  readonly node: NodeId
  replica: Replica

  constructor(replica: Replica) {
    super()
    this.node = replica.node
    this.replica = replica
  }
}

/** This node's routing state for one server. */
export class ServerRoute {
  readonly pool: Balancer<NodeTarget>
  readonly budget = new RetryBudget()
  readonly #server: ServerName
  readonly #options: RouterOptions
  readonly #toolLatencies = new Map<string, number>()
  #replicas: readonly Replica[] = []
  #targets: readonly NodeTarget[] = []
  #downSinceMs: number | null = null
  #writes: { replicas: readonly Replica[]; policy: RoutingPolicy; isTrue: boolean } | undefined

  constructor(server: ServerName, options: RouterOptions) {
    this.#server = server
    this.#options = options
    this.pool = new Balancer({
      ready: () => this.#ready(),
      isInRotation: ({ node, replica }) => causeOf(replica) === null && !options.view.isDraining(node),
      breakerChanged: ({ node }, state) => options.breakerChanged(server, node, state),
      random: options.random,
    })
  }

  get policy(): RoutingPolicy {
    return this.#options.policyOf(this.#server)
  }

  /** Since when calls have found no ready replica; null if there is one. */
  get downSinceMs(): number | null {
    return this.#downSinceMs
  }

  /** The affinity in force. A server whose tools are all read-only has no state that `auto` would have to follow. */
  get affinity(): AffinityMode {
    const { policy } = this
    if (policy.affinity !== 'auto') return policy.affinity
    return this.#hasWritingTools ? 'auto' : 'none'
  }

  /** Whether a user's calls without a session stay on one replica, so that they find their credential's connection. */
  get followsCredential(): boolean {
    const { policy } = this
    if (!policy.mayFollowCredential || !this.#hasWritingTools) return false
    return policy.isStdio || (this.#hasSessions && this.preference !== 'none')
  }

  /** Whether a run's steps stay on one replica of a URL. A personal server's replicas publish no handshake or tools. */
  get followsRun(): boolean {
    const { policy } = this
    return policy.mayFollowRun && (policy.sharing.isPersonal || (this.#hasSessions && this.#hasWritingTools))
  }

  get #hasSessions(): boolean {
    return this.#options.view.replicasOf(this.#server).some(({ isolation }) => isolatesEverySession(isolation))
  }

  get #hasWritingTools(): boolean {
    const { policy } = this
    const replicas = this.#options.view.replicasOf(this.#server)
    if (this.#writes?.replicas !== replicas || this.#writes.policy !== policy)
      this.#writes = { replicas, policy, isTrue: writingTools(replicas, (tool) => policy.tools.get(tool)).length > 0 }
    return this.#writes.isTrue
  }

  get sharing(): Sharing {
    return this.policy.sharing
  }

  /** A strategy that the user has set, even `round_robin`, is followed whatever the distances are. */
  get preference(): Preference {
    if (this.policy.hasChosenBalancing || this.#options.setsStrategy()) return 'none'
    return this.#options.callsOtherHost(this.#server) ? 'local' : 'near'
  }

  /** No replica is ready, but one will be unless its start fails. */
  get isStarting(): boolean {
    return this.#downSinceMs !== null && this.#options.view.isStarting(this.#server)
  }

  get replicaCount(): number {
    return this.#targets.length
  }

  /**
   * Takes the ready replicas that have the resources for the call and whose breakers allow it, and keeps those with the
   * lightest drawbacks (drawbacks.ts). Among these, the call's affinity decides if it has one. Otherwise the balancing
   * strategy does, after this node's own or the near replicas have been preferred.
   */
  choose(request: RouteRequest, nowMs: number, hints?: RouteHints): NodeTarget | OperatingError {
    const { policy, affinity, demand, failed, full, only } = request
    const { view } = this.#options
    request.hasFurther = false
    let ready = this.#ready()
    if (ready.length === 0) this.#downSinceMs ??= nowMs
    if (only !== null || (ready.length === 0 && !view.isStarting(this.#server))) ready = this.#readyOrClosed()
    if (demand !== null) ready = ready.filter(({ node }) => this.#shortfall(demand, node) === null)
    if (ready.length === 0 || (only !== null && !ready.some(({ node }) => node === only))) return this.#refusal(request)

    let admitted = this.pool.admitted(ready, policy.circuitBreaker, nowMs)
    // If only one node is acceptable, no other can replace it, so provokable failures do not shut it out.
    if (only !== null)
      admitted = ready.filter(
        (each) =>
          each.node === only && (request.isFollowUp === true || each.breaker.isProvoked || admitted.includes(each)),
      )
    const rankOf = (target: NodeTarget): number =>
      rankOfDrawbacks(this.#drawbacksOf(target, request, hints)) - (target.node === hints?.prefer ? 1 : 0)
    if (affinity !== null) {
      // Leaving the pin would lose its state, so the pin outranks its breaker.
      const pinned = affinity.keepsState ? ready.filter(({ node }) => node === affinity.pin) : []
      const eligible = [...pinned, ...admitted]
      const target = preferredNode(eligible, affinity, rankOf)
      if (target === undefined) return breakerOpenError(this.#server, ready, nowMs)
      request.reason = this.#affinityReason(request, affinity, { target, eligible })
      return target
    }
    const configured = hints?.strategy ?? policy.loadBalancing.strategy
    if (configured === 'resource_aware')
      for (const each of admitted) each.headroom = this.#options.headroomOf(each.node)
    const strategy = failed.length === 0 && full.length === 0 ? configured : null
    const best = this.pool.candidates(admitted, rankOf, strategy)
    // A call with hints makes only one attempt, so it needs a replica with a free slot at once. If it is likely to
    // queue, its hints name a strategy, and distance is ignored.
    const preference = best.length > 1 && hints?.strategy === undefined ? this.preference : 'none'
    const usable = hints === undefined || preference === 'none' ? best : withFreeSlots(best, policy)
    const local = preference === 'local' ? usable.find(({ node }) => node === view.self) : undefined
    const near = local ? [local] : preference === 'none' ? usable : withoutFar(usable, this.#options.distanceTo)
    // Only the other replicas' results can tell a broken replica from a caller's mistakes.
    const candidates = near.every(({ toolErrors }) => toolErrors.needsComparison) ? usable : near
    const target = this.pool.pickAmong(candidates, strategy)
    if (target === undefined) return breakerOpenError(this.#server, ready, nowMs)
    request.hasFurther = candidates.length < best.length
    // The replicas that are passed over get no test calls, so their breakers would stay half-open for ever.
    if (request.hasFurther && target.breaker.retryAtMs === null)
      for (const each of best) if (!candidates.includes(each)) this.pool.readmit(each)
    if (local !== undefined && candidates === near) request.reason = fixedReasons.local
    else if (only === null) {
      const isAmongAll = best.length === this.#targets.length
      const skipped = isAmongAll ? [] : [...this.#skipped(request, { target, eligible: admitted }).values()]
      for (let count = candidates.length; count < best.length; count += 1) skipped.push(farCause)
      request.reason = balancingReason(strategy, candidates.length, skipped)
    }
    return target
  }

  #drawbacksOf({ node, replica }: NodeTarget, request: RouteRequest, hints?: RouteHints): number {
    const { affinity, failed, full, returnsToPin } = request
    const { view } = this.#options
    const pin = affinity?.pin
    let found = 0
    if (causeOf(replica) !== null && node !== pin) found |= drawback.unhealthy.bit
    if (failed.includes(node) && !(returnsToPin === true && node === pin)) found |= drawback.failed.bit
    if (view.avoids(this.#server, node, pin)) found |= drawback.leaving.bit
    // A node may respond again in a moment, so its silence moves no call that belongs on a particular node.
    if (affinity === null && node !== hints?.prefer && view.isUnresponsive(node)) found |= drawback.silent.bit
    if (request.isOfRun === true && node !== pin && node !== hints?.prefer)
      if (this.#options.isUnfitForRuns?.(node, request.policy) === true) found |= drawback.unfit.bit
    if (view.isStepBack(this.#server, node, pin)) found |= drawback.outdated.bit
    if (full.includes(node)) found |= drawback.full.bit
    return found
  }

  #affinityReason(request: RouteRequest, affinity: Affinity, choice: Choice): string {
    const { node } = choice.target
    if (node === affinity.pin) return pinnedReason(affinity)
    const causes = this.#skipped(request, choice)
    const { distances } = affinity
    const best = this.#targets.filter((each) => !causes.has(each.node))
    const near = withoutFar(best, (each) => distances?.get(each))
    for (const each of best) if (!near.includes(each)) causes.set(each.node, farCause)
    const candidates = near.length
    const ofPin = affinity.pin && causes.get(affinity.pin)
    return unpinnedReason(affinity, { node, candidates, skipped: [...causes.values()], ofPin })
  }

  /** The replicas that were no candidates, each with its cause. */
  #skipped(request: RouteRequest, { target, eligible }: Choice): Map<NodeId, string> {
    const ofChosen = this.#drawbacksOf(target, request)
    const causes = new Map<NodeId, string>()
    for (const other of this.#targets) {
      const cause = eligible.includes(other)
        ? decisiveDrawback(this.#drawbacksOf(other, request), ofChosen)
        : this.#whyIneligible(other, request)
      if (cause !== undefined) causes.set(other.node, cause)
    }
    return causes
  }

  #whyIneligible({ node, replica }: NodeTarget, { demand }: RouteRequest): string {
    const condition = this.#options.view.conditionOf(node)
    if (condition === 'unreachable') return 'unreachable'
    if (condition === 'closed') return 'drained'
    if (replica.status !== 'ready') return 'not ready'
    if (demand !== null && this.#shortfall(demand, node) !== null) return 'too small for the call'
    return 'blocked by a circuit breaker'
  }

  targetOn(node: NodeId): NodeTarget | undefined {
    this.#ready()
    return this.#readyOrClosed().find((target) => target.node === node)
  }

  states(nowMs: number): readonly ReplicaState[] {
    // This readmits the replicas that the next call would.
    this.pool.admitted(this.#ready(), this.policy.circuitBreaker, nowMs)
    return this.#targets.map((target) => {
      const { node, replica, breaker, active, attempts } = target
      const state = breaker.state(nowMs)
      const condition = this.#options.view.conditionOf(node)
      const refusal = refusalOf(replica, condition) ?? (state === 'open' ? 'its circuit breaker is open' : null)
      const health = condition === 'unreachable' || condition === 'closed' ? 'disconnected' : healthOf(replica, state)
      const reason = condition === 'closed' ? (refusal ?? '') : replica.reason || (refusal ?? '')
      return {
        node,
        isServing: refusal === null,
        health,
        reason,
        breaker: state,
        active,
        attempts,
        ...target.latencyAt(nowMs),
      }
    })
  }

  latencyOf(tool: string): number | null {
    return this.#toolLatencies.get(tool) ?? null
  }

  recordLatency(tool: string, durationMs: number): void {
    const average = this.latencyOf(tool)
    if (average === null && (this.#toolLatencies.size >= measuredToolsMax || tool.length > toolNameLengthMax)) return
    this.#toolLatencies.set(tool, movingAverage(average, durationMs))
  }

  #ready(): readonly NodeTarget[] {
    const { view } = this.#options
    const replicas = view.replicasOf(this.#server)
    if (replicas !== this.#replicas) {
      this.#replicas = replicas
      this.#targets = replicas.map((replica) => this.#follow(replica))
    }
    const ready = this.#targets.filter(({ replica }) => view.accepts(replica))
    if (ready.length > 0) this.#downSinceMs = null
    return ready
  }

  /** For a call with no alternative. Gossip may lag behind a cancelled drain, so the node itself decides. */
  #readyOrClosed(): readonly NodeTarget[] {
    const { view } = this.#options
    return this.#targets.filter(({ node, replica }) =>
      acceptsCalls(replica, view.canReach(node) ? 'serving' : 'unreachable'),
    )
  }

  #follow(replica: Replica): NodeTarget {
    const target = this.#targets.find(({ node }) => node === replica.node) ?? new NodeTarget(replica)
    const isRepublished = target.replica !== replica
    target.replica = replica
    // A replica that has restarted or recovered need not wait out the failures of its past.
    if (isRepublished && healthOf(replica, 'closed') === 'healthy') this.pool.readmit(target)
    return target
  }

  #shortfall(demand: Amounts, node: NodeId): string | null {
    const capacity = this.#options.capacityOf(node)
    const shortfall = capacity && shortfallOf(demand, capacity)
    return shortfall && `node ${node} ${shortfall}`
  }

  #refusal({ demand, only }: RouteRequest): OperatingError {
    const replicas = this.#replicas.filter(({ node }) => only === null || node === only)
    if (only !== null && replicas.length === 0)
      return new OperatingError('not-here', `server ${this.#server} does not run on node ${only}`, {
        retry: 'elsewhere',
      })
    const shortfalls = replicas.map(({ node }) => demand && this.#shortfall(demand, node))
    const fitting = replicas.filter((_, at) => shortfalls[at] === null)
    if (fitting.length > 0 || replicas.length === 0) return noReplicaError(this.#options.view, this.#server, fitting)
    return new OperatingError(
      'bad-request',
      `no node of server ${this.#server} has the resources for this call (${shortfalls.join('; ')}); raise node.capacity or request less`,
    )
  }
}

/** The targets at which this node's own calls leave a slot free, or all of them if there is none. */
function withFreeSlots(targets: readonly NodeTarget[], { concurrencyMax }: RoutingPolicy): readonly NodeTarget[] {
  const free = targets.filter(({ active }) => active < concurrencyMax)
  return free.length > 0 ? free : targets
}
