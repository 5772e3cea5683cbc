import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { JsonText } from '../../std/json-text.ts'
import type { Log } from '../../std/log/log.ts'
import { pause } from '../../std/pause.ts'
import type { Random } from '../../std/random.ts'
import { LightSignal, type Signal } from '../../std/signal.ts'
import type { Verdict } from '../routing/breaker.ts'
import type { NodeTarget, Router } from '../routing/router.ts'
import { affinityOf } from './affinity.ts'
import { Attempts, isFailure } from './attempts.ts'
import type { Call, Caller, CallRef, Calls, Outcome, Peers, Resumable } from './call.ts'
import type { CancellableCalls } from './control-messages.ts'
import { awaitPinnedNode, unroutedOutcome, updatePin, withContinuation, type PinOptions } from './session-pins.ts'
import { verdictOf } from './verdict.ts'

/**
 * The sending side of a call: chooses a replica, runs the call here or on that node, and repeats it where `Attempts` allows.
 * A call hops at most once. Every attempt feeds the replica's latency average and breaker.
 */
export type DispatchOptions = PinOptions & {
  readonly router: Router
  /** The calls that this node performs. */
  readonly here: Calls & Resumable
  readonly peers: Peers
  /** Takes over a call that has an idempotency key. Returns null for any other call. */
  readonly deduplicate?: (call: Call, caller: Caller, run: Calls['call']) => Promise<Outcome> | null
  /** Wraps every call, including its guards and listeners. It may change the call's context. */
  readonly trace?: (call: Call, run: (call: Call) => Promise<Outcome>) => Promise<Outcome>
  readonly random: Random
  readonly log: Log
}

/** Returns an error to refuse the call. */
export type CallGuard = (call: Call) => OperatingError | null | Promise<OperatingError | null>

/** Returns how to call a server that has no replicas because the node itself is the server, or null for any other. */
export type LocalLookup = (server: ServerName) => Calls['call'] | null

export type CallEnd = {
  readonly call: Call
  /** The server's own name of the tool; null for other methods. */
  readonly tool: string | null
  readonly outcome: Outcome
  readonly durationMs: number
  /** Where the last attempt went; null if there was none. */
  readonly node: NodeId | null
}

/** `active` and `forwarded` (active calls that wait for another node) are gauges. */
export type DispatchCounters = {
  readonly active: number
  readonly forwarded: number
  readonly retries: number
  readonly retriesDenied: number
  readonly byOutcome: Readonly<Record<Outcome['kind'], number>>
}

/** No further attempt starts with less time left. */
const attemptLeastMs = 50
const replicaPollMs = 100

export class Dispatch implements Calls, CancellableCalls {
  readonly #options: DispatchOptions
  readonly #guards: CallGuard[] = []
  readonly #listeners: ((end: CallEnd) => void)[] = []
  /** Calls that wait here, so that no node has them. */
  readonly #waiting = new Map<LightSignal, Call>()
  readonly #counters = { active: 0, forwarded: 0, retries: 0, retriesDenied: 0 }
  readonly #byOutcome = { result: 0, error: 0, 'not-sent': 0, rejected: 0, unknown: 0, cancelled: 0, left: 0 }
  #local: LocalLookup = () => null

  constructor(options: DispatchOptions) {
    this.#options = options
  }

  /** Guards run once per call, before deduplication and routing. */
  before(guard: CallGuard): void {
    this.#guards.push(guard)
  }

  /** Such calls skip routing. Guards, deduplication and listeners still apply. */
  serveLocally(lookup: LocalLookup): void {
    this.#local = lookup
  }

  /** Listeners run once per call, including refused ones. */
  after(listener: (end: CallEnd) => void): void {
    this.#listeners.push(listener)
  }

  call(call: Call, caller: Caller): Promise<Outcome> {
    return this.#start(call, caller, null)
  }

  /** Makes one attempt on that node, without deduplication. Guards, breakers and admission apply. */
  callOn(node: NodeId, call: Call, caller: Caller): Promise<Outcome> {
    return this.#start(call, caller, node)
  }

  /** Chooses a node without calling it. An error with the code `bad-request` means that no node could ever take the call. */
  choose(call: Pick<Call, 'server' | 'method' | 'params' | 'resources'>, prefer?: NodeId): NodeId | OperatingError {
    const { router, clock, view } = this.#options
    if (this.#local(call.server) !== null) return view.self
    const route = router.of(call.server)
    const attempts = new Attempts(call, route, null)
    // The caller cannot look for a free slot as `call` does, so it gets the least busy node.
    const hints = { prefer, strategy: attempts.isLimited ? ('least_connections' as const) : undefined }
    const target = route.choose(attempts, clock.monotonic(), hints)
    return target instanceof OperatingError ? target : target.node
  }

  /** Accounts for an attempt that reaches another node by other means. Call the result once, with the outcome. */
  track(node: NodeId, call: Call): (outcome: Outcome) => void {
    const route = this.#options.router.of(call.server)
    const target = route.targetOn(node)
    return target === undefined ? () => undefined : this.#begin(target, call, new Attempts(call, route, node))
  }

  /** The moving average of this node's successful calls of a tool, by the server's own name for it. */
  latencyOf(server: ServerName, tool: string): number | null {
    return this.#options.router.of(server).latencyOf(tool)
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

  /** Cancels a call that waits here. The client may have sent its cancellation to any node. */
  cancelRequest(session: SessionId, requestId: JsonText): void {
    for (const [signal, { origin }] of this.#waiting)
      if (origin?.session === session && origin.requestId === requestId) signal.abort()
  }

  get router(): Router {
    return this.#options.router
  }

  get counters(): DispatchCounters {
    return { ...this.#counters, byOutcome: { ...this.#byOutcome } }
  }

  #start(call: Call, caller: Caller, only: NodeId | null): Promise<Outcome> {
    return this.#options.trace?.(call, (traced) => this.#run(traced, caller, only)) ?? this.#run(call, caller, only)
  }

  async #run(call: Call, caller: Caller, only: NodeId | null): Promise<Outcome> {
    const { clock, router, deduplicate, log } = this.#options
    const startedAt = clock.monotonic()
    const attempts = new Attempts(call, router.of(call.server), only ?? call.continuation?.node ?? null)
    const run: Calls['call'] = (each, from) => this.#route(each, from, attempts, startedAt)
    this.#counters.active += 1
    try {
      const refusal = this.#refusal(call, caller)
      const outcome =
        (refusal && (await refusal)) ??
        (await ((only === null ? deduplicate?.(call, caller, run) : null) ?? run(call, caller)))
      this.#byOutcome[outcome.kind] += 1
      const end = { call, tool: attempts.tool, outcome, durationMs: clock.monotonic() - startedAt, node: attempts.node }
      for (const listener of this.#listeners) {
        try {
          listener(end)
        } catch (error) {
          log.error('call-listener-failed', { call: call.id, error })
        }
      }
      return outcome
    } finally {
      this.#counters.active -= 1
    }
  }

  /** Null if all guards from `index` on admit the call without waiting. */
  #refusal(call: Call, caller: Caller, index = 0): Promise<Outcome | null> | null {
    const verdict = this.#guards[index]?.(call)
    if (verdict === undefined) return null
    if (verdict === null) return this.#refusal(call, caller, index + 1)
    return this.#wait(call, caller, async (signal) => {
      const error = await verdict
      if (error !== null) return { kind: 'rejected', error }
      return signal.aborted ? abandoned : this.#refusal(call, caller, index + 1)
    })
  }

  async #route(call: Call, caller: Caller, attempts: Attempts, startedAt: number): Promise<Outcome> {
    const { view, sessions, log, clock, random } = this.#options
    const local = this.#local(call.server)
    if (local !== null) {
      attempts.node = view.self
      caller.routed?.(view.self)
      return local(call, caller)
    }
    const { route, failed } = attempts
    let affinity = affinityOf(call, view, sessions)
    if (affinity?.pin !== undefined && view.awayOf(call.server, affinity.pin) !== null) {
      const pinned = affinity
      const outcome = await this.#wait(call, caller, (signal) =>
        awaitPinnedNode(this.#options, call.server, pinned, signal),
      )
      if (outcome !== null) return outcome
      affinity = affinityOf(call, view, sessions)
    }
    attempts.affinity = affinity
    route.budget.deposit(attempts.policy.retry.budgetPercent)
    const whole = withContinuation(call, affinity)
    for (let isFirst = true; !caller.cancelled.aborted; isFirst = false) {
      const nowMs = clock.monotonic()
      const leftMs = (call.timeoutMs ?? Infinity) - (isFirst ? 0 : nowMs - startedAt)
      const { failure } = attempts
      if (failure !== null && leftMs < attemptLeastMs) return failure
      const target = route.choose(attempts, nowMs)
      let delayMs: number
      if (target instanceof OperatingError) {
        delayMs = replicaPollMs
        if (!attempts.awaitsReplica(target, nowMs) || leftMs < delayMs + attemptLeastMs)
          return failure ?? unroutedOutcome(call, affinity, target)
      } else if (failure !== null && attempts.owesBackoff(target.node)) {
        delayMs = attempts.takeBackoff(random)
        if (!attempts.mayRepeat || leftMs < delayMs + attemptLeastMs || !this.#withdraw(attempts, nowMs)) return failure
      } else {
        const { node } = target
        let sent = isFirst || leftMs === Infinity ? whole : { ...whole, timeoutMs: Math.max(1, Math.ceil(leftMs)) }
        if (attempts.skipsQueueOn(node)) sent = { ...sent, skipsQueue: true }
        if (failed.length > 0) this.#counters.retries += 1
        const outcome = await this.#attempt(target, sent, caller, attempts)
        if (!isFailure(outcome) || !attempts.recordFailure(node, outcome)) {
          if (affinity !== null) updatePin(sessions, call.server, affinity, { outcome, node })
          return isFailure(outcome) ? (attempts.failure ?? outcome) : outcome
        }
        log.debug('call-not-taken', { call: call.id, server: call.server, node, code: outcome.error.code })
        continue
      }
      if (await this.#wait(call, caller, (signal) => pause(delayMs, { clock, signal }).then(() => signal.aborted)))
        break
    }
    return { kind: 'cancelled' }
  }

  #withdraw({ route }: Attempts, nowMs: number): boolean {
    const isGranted = route.budget.withdraw(nowMs)
    if (!isGranted) this.#counters.retriesDenied += 1
    return isGranted
  }

  async #attempt(target: NodeTarget, call: Call, caller: Caller, attempts: Attempts): Promise<Outcome> {
    const { view, here, peers } = this.#options
    const { node } = target
    const hops = node === view.self ? 0 : 1
    attempts.node = node
    caller.routed?.(node)
    const end = this.#begin(target, call, attempts)
    let outcome = abandoned
    this.#counters.forwarded += hops
    try {
      outcome = await (hops === 0 ? here.call(call, caller) : peers.call(node, call, caller))
      return outcome
    } finally {
      this.#counters.forwarded -= hops
      end(outcome)
    }
  }

  #begin(target: NodeTarget, call: Call, attempts: Attempts): (outcome: Outcome) => void {
    const { clock, view } = this.#options
    const { route, policy, affinity, tool, configuredMs, isFollowUp } = attempts
    const begunAt = clock.monotonic()
    const ticket = route.pool.begin(target, !isFollowUp && (affinity?.pin === undefined || !affinity.keepsState))
    return (outcome) => {
      const nowMs = clock.monotonic()
      const durationMs = nowMs - begunAt
      let verdict: Verdict = verdictOf(call, outcome, durationMs, configuredMs)
      // Endpoints have their own breakers, and a lost or drained node is out of rotation already. Neither may keep the
      // last replica shut out once it can serve again.
      if (verdict === 'failure' && (policy.hasEndpoints || !view.canReach(target.node) || view.isDraining(target.node)))
        verdict = policy.hasEndpoints ? 'provokable' : 'neutral'
      route.pool.end(target, policy.circuitBreaker, { ticket, verdict, durationMs, nowMs })
      if (tool !== null && outcome.kind === 'result') route.recordLatency(tool, durationMs)
    }
  }

  /** Runs `wait` with a signal that also aborts on a cancellation received by another node. */
  async #wait<T>(call: Call, { cancelled }: Caller, wait: (signal: Signal) => Promise<T>): Promise<T> {
    const signal = new LightSignal()
    const abort = (): void => signal.abort()
    if (cancelled.aborted) abort()
    cancelled.addEventListener('abort', abort)
    this.#waiting.set(signal, call)
    try {
      return await wait(signal)
    } finally {
      this.#waiting.delete(signal)
      cancelled.removeEventListener('abort', abort)
    }
  }
}

const abandoned: Outcome = { kind: 'cancelled' }
