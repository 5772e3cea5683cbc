/**
 * A call that fails on one replica may be tried on another, but only if that is safe: it has not run, or its tool may
 * be repeated. `Attempts` remembers what one call has tried. `retry-rule.ts` decides whether it tries again.
 */
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Replica } from '../../model/server/replica.ts'
import { errorStatusOf } from '../../model/requested-wait.ts'
import { defaultRoutingPolicy, type Amounts, type RoutingPolicy } from '../../model/server/routing-policy.ts'
import type { Random } from '../../std/random.ts'
import { demandOf, isRepeatable, isWork, toolNameOf, toolPolicyOf } from '../routing/demand.ts'
import type { RouteRequest, ServerRoute } from '../routing/router.ts'
import { doubledDelay } from '../../std/backoff.ts'
import type { CallAffinity } from './affinity.ts'
import type { Call, Outcome } from './call.ts'
import { decideRetry, failedAttemptOf, nodesAskedMax } from './retry-rule.ts'

export class Attempts implements RouteRequest {
  readonly route: ServerRoute
  readonly policy: RoutingPolicy
  readonly tool: string | null
  readonly demand: Amounts | null
  readonly only: NodeId | null
  readonly isFollowUp: boolean
  /** The operator's timeout for one attempt. */
  readonly configuredMs: number
  readonly failed: NodeId[] = []
  readonly full: NodeId[] = []
  affinity: CallAffinity | null = null
  /** Whether the call belongs to a workflow run. */
  isOfRun: boolean
  returnsToPin = false
  reason: string | undefined
  /** Set by routing: there are more distant replicas that it did not consider. */
  hasFurther = false
  /** Another server can take the call, so it does not wait for a replica to come back. */
  hasFallback = false
  /** When the latest attempt began to wait for a person, if it did. See `FindWait` in latency.ts. */
  askedAt: number | undefined
  /** What to report if no later attempt gets an answer. */
  failure: Failure | null = null
  readonly #isRepeatable: boolean
  /** How long the call may wait for a starting server. Lists and settings do not wait. */
  readonly #startWaitMs: number
  /** The latest failure, until the call has backed off from it. */
  #latest: Failure | null = null
  /** The wait that the server asked for in the latest attempt. It holds for every node. */
  #requestedMs = 0
  /** The replica that the latest attempt found gone, as it was listed then. */
  #gone: { readonly replica: Replica; readonly atMs: number } | null = null

  constructor(
    call: Pick<Call, 'method' | 'params' | 'resources' | 'continuation' | 'approval' | 'context'> & {
      readonly timeoutMs?: number | null
    },
    route: ServerRoute,
    only: NodeId | null,
    toolName: string | null = toolNameOf(call),
  ) {
    this.route = route
    this.policy = route.policy
    this.only = only
    this.isFollowUp = only !== null && only === call.continuation?.node
    this.isOfRun = call.context?.workflow !== undefined
    this.tool = toolName
    const tool = toolPolicyOf(this.policy, this.tool)
    this.demand = demandOf(call, tool)
    this.configuredMs = tool?.timeoutMs ?? this.policy.timeoutMs
    this.#isRepeatable = isRepeatable(tool) && call.approval === undefined
    // A ping has a timeout of its own when it loads listings for a waiting call.
    const otherWaitMs = call.method === 'ping' ? (call.timeoutMs ?? 0) : 0
    this.#startWaitMs = isWork(call.method) ? (call.timeoutMs ?? this.configuredMs) : otherWaitMs
  }

  /** Whether admission is likely to make the call wait. */
  get isLimited(): boolean {
    return this.demand !== null || this.policy.concurrencyMax < defaultRoutingPolicy.concurrencyMax
  }

  /** Whether the call could be tried again elsewhere if the node froze during this attempt. */
  get canRetryIfNodeFreezes(): boolean {
    const hasAttemptsLeft = this.failed.length + 1 < this.policy.retry.maxAttempts
    return this.#isRepeatable && hasAttemptsLeft && this.only === null && this.affinity?.isOnConnection !== true
  }

  /** Whether the replica's circuit breaker may refuse the attempt. */
  get isGuarded(): boolean {
    return !this.isFollowUp && (this.affinity?.pin === undefined || !this.affinity.keepsState)
  }

  /**
   * Whether this node should refuse the call instead of queueing it, so that other replicas are tried first. Evenly
   * loaded replicas fill up together, so this helps only if the server has a limit or near replicas get all calls.
   */
  skipsQueueOn(node: NodeId): boolean {
    const isFree = this.only === null && this.affinity?.pin === undefined && this.affinity?.keepsState !== true
    return (
      (this.isLimited || this.hasFurther) &&
      isFree &&
      this.route.replicaCount > 1 &&
      this.full.length < nodesAskedMax &&
      !this.full.includes(node)
    )
  }

  /** Whether this node should refuse the call instead of stopping another user's process to free memory for it. */
  skipsEvictionOn(node: NodeId): boolean {
    const { policy, only, route, full } = this
    if (!policy.spreadsUsers || only !== null || this.failed.includes(node)) return false
    return route.replicaCount > 1 && full.length < nodesAskedMax && !full.includes(node)
  }

  /** Records a failed attempt and says whether another may follow. */
  recordFailure(node: NodeId, given: Failure): boolean {
    const { affinity, policy } = this
    const attempt = failedAttemptOf(given)
    const requestedMs = errorStatusOf(given.error)?.retryAfterMs ?? 0
    const decision = decideRetry(attempt, {
      isRepeatable: this.#isRepeatable,
      hasFixedNode: this.only !== null,
      needsItsConnection: affinity?.isOnConnection === true,
      wasOnPin: affinity?.pin === node,
      pinKeepsState: affinity?.keepsState === true,
      skippedEviction: this.skipsEvictionOn(node),
      earlierFailures: this.failed.length,
      maxAttempts: policy.retry.maxAttempts,
      replicaCount: this.route.replicaCount,
      isRequestedWaitTooLong: requestedMs > policy.retry.maxDelayMs,
    })
    if (decision === 'ask-another') {
      this.full.push(node)
      return true
    }

    this.failed.push(node)
    const failure = policy.spreadsUsers && attempt.reason === 'no-capacity' ? noCapacity(given, this.failed) : given
    this.#latest = failure
    this.#requestedMs = requestedMs
    if (this.failure === null || rankOf(failure) >= rankOf(this.failure)) this.failure = failure
    this.returnsToPin = attempt.mayHaveRun && affinity?.keepsState === true
    return decision === 'retry'
  }

  /**
   * Call after `recordFailure`. A replica that moves, or whose replacement is slow, refuses calls a moment before the
   * cluster's state says so.
   */
  recordGone(replica: Replica, failure: Failure, nowMs: number): void {
    const { reason } = failedAttemptOf(failure)
    const mayWaitForStart = reason === 'replica-starting' && this.#startWaitMs > 0
    const expectsReplacement = reason === 'replica-gone' ? this.policy.isRescheduled : mayWaitForStart
    this.#gone = expectsReplacement && !this.hasFallback ? { replica, atMs: nowMs } : null
  }

  /** If the router has chosen the replacement of the replica that is gone, the old one's failure needs no backoff. */
  recordChoice(replica: Replica): void {
    const gone = this.#gone?.replica
    const isReplacement = gone?.node === replica.node && gone !== replica
    if (isReplacement) this.#latest = null
  }

  /** Whether this replica has just refused the call as gone, although the cluster's state still lists it. */
  isKnownGone(replica: Replica, nowMs: number): boolean {
    const gone = this.#gone
    return gone?.replica === replica && nowMs - gone.atMs < goneWaitMs
  }

  /**
   * Whether an attempt on this node needs a backoff and retry budget. After a failure it does, unless the call was
   * refused, no wait was requested, and the node has not failed this call yet.
   */
  needsBackoff(node: NodeId): boolean {
    if (this.#latest === null) return false
    return this.#latest.kind === 'unknown' || this.#requestedMs > 0 || this.failed.includes(node)
  }

  get mayRetryAfterBackoff(): boolean {
    const { failure } = this
    const isAskedToRetry = failure?.kind === 'rejected' && this.#requestedMs > 0
    const mayBeTemporary = failure?.kind === 'unknown' || failure?.error.code === 'server-unavailable'
    return isAskedToRetry || (this.#isRepeatable && mayBeTemporary)
  }

  /** Exponential, with jitter over the upper half of the delay. */
  backoffMs(random: Random): number {
    const { initialDelayMs, maxDelayMs } = this.policy.retry
    const ceiling = doubledDelay(initialDelayMs, this.failed.length - 1, maxDelayMs)
    const jitter = random.below(Math.floor(ceiling / 2) + 1)
    return Math.max(this.#requestedMs, ceiling - jitter)
  }

  recordBackoff(): void {
    this.#latest = null
  }

  /**
   * Whether to wait for a start, restart or replacement. The limit for the last two counts from the start of the
   * outage, so a long one fails fast.
   */
  expectsReplica(error: OperatingError, { nowMs, startedAt }: { nowMs: number; startedAt: number }): boolean {
    const { route, policy } = this
    if (this.only !== null || error.code !== 'server-unavailable') return false

    const mayHaveRun = this.failure?.kind === 'unknown'
    const mayWaitForStart = !mayHaveRun && nowMs - startedAt < this.#startWaitMs
    if (mayWaitForStart && route.isStarting) return true

    const allowsRetries = policy.retry.maxAttempts !== 1
    const mayWaitForRestart = allowsRetries && !this.hasFallback && (this.#isRepeatable || policy.isRescheduled)
    if (!mayWaitForRestart || route.downSinceMs === null) return false
    const outageMs = nowMs - route.downSinceMs
    return outageMs < Math.min(replicaWaitMs + policy.leaseMs, this.configuredMs)
  }
}

export type Failure = Extract<Outcome, { error: OperatingError }>

export function isFailure(outcome: Outcome): outcome is Failure {
  return outcome.kind === 'not-sent' || outcome.kind === 'rejected' || outcome.kind === 'unknown'
}

/**
 * The failure with the highest rank is reported. `unknown` is highest: once a call may have run, a later refusal must
 * not claim that it did not. `not-here` is lowest, because it tells the caller least.
 */
function rankOf({ kind, error }: Failure): number {
  return kind === 'unknown' ? 2 : error.code === 'not-here' ? 0 : 1
}

function noCapacity({ error }: Failure, nodes: readonly NodeId[]): Failure {
  const tried = [...new Set(nodes)].sort().join(', ')
  const message = `no node has capacity for another user's process (tried ${tried}): ${error.message}, or share one process with --stateless if the server keeps no state`
  const { retryAfterMs = 1000, details } = error
  return {
    kind: 'rejected',
    error: new OperatingError('overloaded', message, { retry: 'after', retryAfterMs, ...(details && { details }) }),
  }
}

const goneWaitMs = 5000
const replicaWaitMs = 15_000
