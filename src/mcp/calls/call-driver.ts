/**
 * Performs the actions that `next-action.ts` decides on, until a call has an outcome. Start at `driveCall`.
 */
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Log } from '../../std/log/log.ts'
import { pause } from '../../std/pause.ts'
import type { Random } from '../../std/random.ts'
import { isSubscriptionMethod } from '../protocol/events.ts'
import { fixedReasons } from '../routing/reasons.ts'
import type { NodeTarget, Router } from '../routing/router.ts'
import { affinityOf, subscriptionAffinity, updatePins, withAffinity, type CallAffinity } from './affinity.ts'
import { Attempts, isFailure, type Failure } from './attempts.ts'
import type { Call, Caller, Calls, Outcome, Peers, Resumable } from './call.ts'
import { mayFallBack } from './fallback.ts'
import {
  actionAfterChoice,
  actionBeforeChoice,
  answerAfterWait,
  type Action,
  type Round,
  type SendAction,
} from './next-action.ts'
import { silentPeerError, type PeerWaitEnd } from './peer-responsiveness.ts'
import { passPinOn, unroutedOutcome, type PinOptions, type PinWaitEnd, type PinWaits } from './pinned-node.ts'
import type { Delivery } from './stages.ts'
import type { WaitingCalls } from './waiting-calls.ts'
import { defaultRoutingPolicy } from '../../model/server/routing-policy.ts'

/** What dispatch needs to reach a replica on this node or another. */
export type DispatchOptions = PinOptions & {
  readonly router: Router
  /** Runs calls on this node's own servers. */
  readonly here: Calls & Resumable
  readonly peers: Peers
  readonly waiting: WaitingCalls
  /** Called whenever a call finds no replica that can take it, and repeatedly while it waits for one. */
  readonly hurryStart?: (server: ServerName, pin: NodeId | undefined) => void
  readonly random: Random
  readonly log: Log
}

/** Checks the caller's rights again. Gives null if the caller may still make the call, and otherwise the refusal. */
export type RightsCheck = (call: Call) => Promise<Outcome | null> | null

/** What the drivers of all calls on a node share. */
export type DriverContext = {
  readonly options: DispatchOptions
  readonly pinWaits: PinWaits
  readonly counters: { forwarded: number; retries: number; retriesDenied: number }
  isStopped: boolean
  checkRights: RightsCheck
  /** Counts an attempt as load on the replica. Call the result once, with the outcome. */
  beginAttempt(target: NodeTarget, call: Call, attempts: Attempts, caller: Caller): (outcome: Outcome) => void
}

export async function driveCall(
  call: Call,
  caller: Caller,
  delivery: Delivery,
  context: DriverContext,
): Promise<Outcome> {
  const driver = new CallDriver(call, caller, delivery, context)
  for (let isFirst = true; !caller.cancelled.aborted; isFirst = false) {
    const round = driver.beginRound(isFirst)
    const action = driver.decide(round)
    if (action.kind === 'answer') return action.outcome

    const outcome = await driver.perform(action, round)
    if (outcome !== null) return outcome
  }
  return { kind: 'cancelled' }
}

/** The call's outcome, or null if the call needs another round. */
type RoundEnd = Outcome | null

class CallDriver {
  readonly #call: Call
  readonly #caller: Caller
  readonly #delivery: Delivery
  readonly #context: DriverContext
  readonly #attempts: Attempts
  #timeoutStartedAt: number
  #awaitedPin: NodeId | undefined

  constructor(call: Call, caller: Caller, delivery: Delivery, context: DriverContext) {
    this.#call = call
    this.#caller = caller
    this.#delivery = delivery
    this.#context = context
    this.#timeoutStartedAt = delivery.startedAt

    const route = context.options.router.of(call.server)
    const requiredNode = delivery.only ?? call.continuation?.node ?? null
    const attempts = new Attempts(call, route, requiredNode, delivery.tool)
    attempts.hasFallback = attempts.policy.fallback.length > 0 && mayFallBack(call)
    route.budget.deposit(attempts.policy.retry.budgetPercent)
    this.#attempts = attempts
  }

  beginRound(isFirst: boolean): Round {
    const call = this.#call
    const { options, pinWaits } = this.#context
    // The server's tools, and so its affinity, may become known only while the call waits.
    this.#attempts.affinity = this.#currentAffinity()
    const pin = this.#attempts.affinity?.pin
    const nowMs = options.clock.monotonic()
    const spentMs = isFirst ? 0 : nowMs - this.#timeoutStartedAt
    return {
      call,
      isFirst,
      startedAt: this.#delivery.startedAt,
      nowMs,
      leftMs: (call.timeoutMs ?? Infinity) - spentMs,
      isPinBlocked: pin !== undefined && pinWaits.mustWait(call.server, pin),
      awaitedPin: this.#awaitedPin,
    }
  }

  decide(round: Round): Action {
    const attempts = this.#attempts
    const { options } = this.#context
    const action = actionBeforeChoice(attempts, round)
    if (action !== null) return action

    const choice = attempts.route.choose(attempts, round.nowMs)
    if (choice instanceof OperatingError) options.hurryStart?.(this.#call.server, attempts.affinity?.pin)
    else attempts.recordChoice(choice.replica)
    return actionAfterChoice(attempts, round, choice, options)
  }

  perform(action: Exclude<Action, { kind: 'answer' }>, round: Round): Promise<RoundEnd> | Outcome {
    switch (action.kind) {
      case 'send':
        return this.#send(action, round)
      case 'wait-for-pin':
        return this.#waitForPin(action.node, action.limitMs, round)
      case 'wait-for-node':
        return this.#waitForNode(action.node, action.limitMs, round)
      case 'wait-for-replica':
        return this.#sleep(action.delayMs)
      case 'back-off':
        return this.#backOff(action.delayMs, action.failure, round)
    }
  }

  #currentAffinity(): CallAffinity | null {
    const call = this.#call
    const { options } = this.#context
    const { route, only } = this.#attempts
    if (isSubscriptionMethod(call.method)) return subscriptionAffinity(call, route, options)
    // A call that names its node is not routed by the server's affinity.
    return affinityOf(call, only === null ? route : noAffinity, options)
  }

  async #send({ target, needsPing }: SendAction, round: Round): Promise<RoundEnd> {
    const context = this.#context
    const caller = this.#caller
    const { view, here, peers } = context.options
    const { node } = target

    const ping = needsPing ? peers.ask?.(node) : null
    if (ping) {
      const end = await this.#waitForPing(target, ping, round)
      if (end !== 'answered') return end
    }

    const sent = this.#callToSend(node, round)
    if (this.#attempts.failed.length > 0) context.counters.retries += 1
    this.#delivery.node = node
    caller.routed?.(node)
    const endAttempt = context.beginAttempt(target, sent, this.#attempts, caller)
    const isForwarded = node !== view.self
    if (isForwarded) context.counters.forwarded += 1
    let outcome = abandoned
    try {
      outcome = await (isForwarded ? peers.call(node, sent, caller) : here.call(sent, caller))
    } finally {
      if (isForwarded) context.counters.forwarded -= 1
      endAttempt(outcome)
    }
    return this.#afterAttempt(target, outcome)
  }

  /** The call with the time that it has left, and with this attempt's instructions for the executing node. */
  #callToSend(node: NodeId, { isFirst, leftMs }: Round): Call {
    const attempts = this.#attempts
    const { affinity } = attempts
    let sent = withAffinity(this.#call, affinity)
    if (!isFirst && leftMs !== Infinity) sent = { ...sent, timeoutMs: Math.max(1, Math.ceil(leftMs)) }
    if (attempts.skipsQueueOn(node)) sent = { ...sent, skipsQueue: true }
    if (attempts.skipsEvictionOn(node)) sent = { ...sent, skipsEviction: true }
    return sent
  }

  #afterAttempt({ node, replica }: NodeTarget, outcome: Outcome): RoundEnd {
    const call = this.#call
    const attempts = this.#attempts
    const delivery = this.#delivery
    const { options } = this.#context
    delivery.attempts.push({ node, outcome, reason: reasonOf(attempts, delivery) })
    if (attempts.askedAt !== undefined) delivery.askedAt = attempts.askedAt

    const mayTryAgain = isFailure(outcome) && attempts.recordFailure(node, outcome)
    if (mayTryAgain) {
      attempts.recordGone(replica, outcome, options.clock.monotonic())
      options.log.debug('call-not-taken', { call: call.id, server: call.server, node, code: outcome.error.code })
      return null
    }

    if (attempts.affinity !== null) updatePins(options, call, attempts.affinity, { outcome, node })
    else if (delivery.only !== null) passPinOn(options, call, node, outcome)
    return isFailure(outcome) ? (attempts.failure ?? outcome) : outcome
  }

  /** The call counts as load on the replica while it waits, so that a burst of calls stays balanced. */
  #waitForPing(target: NodeTarget, ping: Promise<boolean>, round: Round): Promise<RoundEnd | 'answered'> {
    const { route, policy, isGuarded } = this.#attempts
    const { clock } = this.#context.options
    return this.#wait(async (signal) => {
      const ticket = route.pool.begin(target, isGuarded)
      const isAnswered = await ping
      route.pool.withdraw(target, policy.circuitBreaker, { ticket, nowMs: clock.monotonic() })
      if (!isAnswered) this.#startTimeoutIfFirst(round)
      const outcome = await this.#afterWait(target.node, isAnswered ? 'answered' : 'given-up', signal)
      return outcome ?? (isAnswered ? 'answered' : null)
    })
  }

  #waitForPin(pin: NodeId, limitMs: number, round: Round): Promise<RoundEnd> {
    const { call, startedAt } = round
    const currentAffinity = (): CallAffinity | null => this.#currentAffinity()
    this.#startTimeoutIfFirst(round)
    this.#awaitedPin = pin
    return this.#wait(async (signal) => {
      const end = await this.#context.pinWaits.wait(call.server, pin, { startedAt, limitMs, signal, currentAffinity })
      return this.#afterWait(pin, end, signal)
    })
  }

  async #waitForNode(node: NodeId, limitMs: number, round: Round): Promise<RoundEnd> {
    const call = this.#call
    const { view, peers } = this.#context.options
    const { affinity, only } = this.#attempts
    const mayUseAnyNode = affinity === null && only === null
    const alternatives = mayUseAnyNode ? view.replicasOf(call.server).map((each) => each.node) : []
    this.#startTimeoutIfFirst(round)
    const outcome = await this.#wait(async (signal) => {
      const end = await peers.delay(node, call, { signal, limitMs, alternatives })
      return this.#afterWait(node, end, signal)
    })
    // If the link has closed meanwhile, this wait has included the wait for a new one.
    if (view.awayOf(call.server, node) === 'suspect') this.#awaitedPin = node
    return outcome
  }

  /** A call that begins by waiting for a node keeps the deadline that it would have had if it were sent at once. */
  #startTimeoutIfFirst({ isFirst, nowMs }: Round): void {
    if (isFirst) this.#timeoutStartedAt = nowMs
  }

  async #afterWait(node: NodeId, end: PeerWaitEnd | PinWaitEnd, signal: AbortSignal): Promise<RoundEnd> {
    const attempts = this.#attempts
    if (end instanceof OperatingError) return answerAfterWait(attempts, notSent(end))
    if (end === 'timed-out') return answerAfterWait(attempts, notSent(silentPeerError(node)))

    const refusal = end === 'cancelled' ? null : await this.#context.checkRights(this.#call)
    if (signal.aborted) return { kind: 'cancelled' }
    if (this.#context.isStopped) return answerAfterWait(attempts, notSent(stoppedError()))
    return refusal === null ? null : answerAfterWait(attempts, refusal)
  }

  #backOff(delayMs: number, failure: Failure, { nowMs }: Round): Promise<RoundEnd> | Outcome {
    const hasBudget = this.#attempts.route.budget.withdraw(nowMs)
    if (!hasBudget) {
      this.#context.counters.retriesDenied += 1
      return failure
    }
    this.#attempts.recordBackoff()
    return this.#sleep(delayMs)
  }

  #sleep(delayMs: number): Promise<RoundEnd> | Outcome {
    const { isStopped, options } = this.#context
    const { failure, affinity } = this.#attempts
    if (isStopped) return failure ?? unroutedOutcome(this.#call, affinity, stoppedError())
    return this.#wait(async (signal): Promise<RoundEnd> => {
      await pause(delayMs, { clock: options.clock, signal })
      return signal.aborted ? { kind: 'cancelled' } : null
    })
  }

  /** Runs `wait` with a signal that aborts if the client cancels the call. */
  #wait<T>(wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.#context.options.waiting.beforeAttempt(this.#call, this.#caller, wait)
  }
}

/** Why the latest attempt, which `delivery` does not list yet, went to its node. */
function reasonOf({ only, isFollowUp, reason }: Attempts, delivery: Delivery): string | undefined {
  if (isFollowUp) return fixedReasons.followUp
  if (only !== null) return delivery.reason
  return delivery.attempts.length === 0 ? reason : `retry, ${reason}`
}

function notSent(error: OperatingError): Outcome {
  return { kind: 'not-sent', error }
}

function stoppedError(): OperatingError {
  return new OperatingError('stopped', 'this node is stopping', { retry: 'elsewhere' })
}

const noAffinity = { affinity: 'none', sharing: defaultRoutingPolicy.sharing, followsCredential: false } as const
/** The outcome that is counted for an attempt that throws. */
const abandoned: Outcome = { kind: 'cancelled' }
