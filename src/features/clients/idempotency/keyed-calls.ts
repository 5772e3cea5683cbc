import { randomUUID } from 'node:crypto'
import type { Call, CallListener, Calls, Outcome } from '../../../mcp/calls/call.ts'
import type { ResumableCalls } from '../../../mcp/calls/resumable-calls.ts'
import { calledToolPolicy, isRepeatable } from '../../../mcp/routing/demand.ts'
import type { CallId, NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RoutingPolicy } from '../../../model/routing-policy.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import { deferred } from '../../../std/deferred.ts'
import { asJsonText, toJsonText } from '../../../std/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal, type Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { AnswerStore } from './answer-store.ts'
import { callKeyOf, type CallKey } from './key.ts'
import { isDefinite, keysMax, type callKeysState, type KeyRecord, type StoredAnswer } from './state.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Receive } from '../../../mcp/calls/stages.ts'

/**
 * Runs calls with the same idempotency key once. The node whose claim commits first makes the call and records the answer;
 * every other request waits for that answer. A claimed call outlives its client, which is expected to come back for it.
 */
export class KeyedCalls {
  readonly counters = { executed: 0, replayed: 0, conflicts: 0 }
  readonly #options: KeyedCallsOptions
  /** This process's claims by token, from before they are proposed until they are settled. */
  readonly #claims = new Map<string, Promise<void>>()
  readonly #stopped = new LightSignal()

  constructor(options: KeyedCallsOptions) {
    this.#options = options
    options.rpc.handle(isRunning, async (token, { signal }) => {
      const settled = this.#claims.get(token)
      if (settled !== undefined) await within(settled, { clock: options.clock, ms: pollMs, cancelled: signal })
      return this.#claims.has(token)
    })
  }

  /** Passes on a call that has no key of its own. */
  readonly deduplicate: Stage<Receive> = (next) => (call, caller, delivery) => {
    const key = delivery.only === null ? callKeyOf(call) : null
    if (key === null || call.inheritsKey) return next(call, caller, delivery)
    const run: Calls['call'] = (claimed, recorder) => next(claimed, recorder, delivery)
    if (key instanceof OperatingError) return Promise.resolve({ kind: 'rejected', error: key })
    const { node, resumableCalls } = this.#options
    // A client that reconnects resumes here. On the executing node it would take the call away from its recorder.
    caller.routed?.(node)
    return resumableCalls.call(call, caller, {
      call: (_, listener, cancelled) => this.#answer({ ...key, call, listener, cancelled, run }),
    })
  }

  stop(): void {
    this.#stopped.abort()
  }

  async #answer(request: KeyedRequest): Promise<Outcome> {
    const { state, clock, policyOf } = this.#options
    const { key, call, cancelled } = request
    const deadline = clock.monotonic() + (call.timeoutMs ?? Infinity)
    const mayRepeat = isRepeatable(calledToolPolicy(policyOf(call.server), call))
    while (!cancelled.aborted) {
      const record = state.tables.keys.get(key)
      let outcome: Outcome | null
      if (record === undefined) outcome = await this.#claim(request, null)
      else {
        // Log time stands still in an idle cluster, so only a claim can tell whether an old record has expired.
        outcome = record.expiresAt <= clock.now() ? await this.#claim(request, null) : null
        if (outcome !== null) return outcome
        outcome = await this.#follow(request, record, deadline)
        if (outcome?.kind === 'unknown' && mayRepeat && !isDefinite(record) && outcome !== stillRunning) {
          const repeated = await this.#claim(request, record.token)
          // A refusal now does not undo the earlier attempt.
          if (repeated?.kind !== 'not-sent' && repeated?.kind !== 'rejected') outcome = repeated
        }
      }
      if (outcome !== null) return outcome
    }
    return { kind: 'cancelled' }
  }

  /** Returns the outcome of another request's claim, or null if the record must be read again. */
  async #follow(
    { key, fingerprint, cancelled }: KeyedRequest,
    record: KeyRecord,
    deadline: number,
  ): Promise<Outcome | null> {
    const { state, rpc, clock } = this.#options
    const { answer, owner, token } = record
    const isMatch = record.fingerprint === fingerprint
    if (isMatch && answer === null) {
      const timeoutMs = Math.min(2 * pollMs, deadline - clock.monotonic())
      const running =
        timeoutMs > 0 &&
        (await rpc.request(owner, isRunning, token, { timeoutMs, signal: cancelled }).catch(() => false))
      if (running || cancelled.aborted) return null
      if (clock.monotonic() + timerSlackMs >= deadline) return stillRunning
    }
    // The owner may have settled the claim ahead of this node's copy.
    if (answer === null) await state.barrier().catch(() => undefined)
    if (state.tables.keys.get(key) !== record) return null
    if (!isMatch) {
      this.counters.conflicts += 1
      const message = 'the idempotency key was already used with a different tool or arguments; use a new key'
      return { kind: 'rejected', error: new OperatingError('bad-request', message) }
    }
    if (answer !== null) return this.#replay(answer)
    return unknown(
      `node ${owner} started the call with this idempotency key but has not recorded an answer; the call may have run`,
    )
  }

  async #replay(answer: StoredAnswer): Promise<Outcome> {
    const text = await this.#options.answers.load(answer)
    if (text === null)
      return unknown('the call with this idempotency key has run, but no reachable node holds its answer')
    this.counters.replayed += 1
    if (answer.kind === 'unknown') return unknown(text)
    return answer.kind === 'result'
      ? { kind: 'result', result: asJsonText(text) }
      : { kind: 'error', error: asJsonText(text) }
  }

  /** Makes the call if the claim wins. Returns null if another request holds the key. */
  async #claim(request: KeyedRequest, replaces: string | null): Promise<Outcome | null> {
    const { state, node, ttlMs, clock, during } = this.#options
    const { key, fingerprint } = request
    const token = randomUUID()
    const settled = deferred<void>()
    this.#claims.set(token, settled.promise)
    const finish = (): void => {
      this.#claims.delete(token)
      settled.resolve()
    }
    const notRun: StoredAnswer | null =
      replaces === null ? null : { kind: 'unknown', text: 'an earlier call with this idempotency key may have run' }
    try {
      const claim = { key, fingerprint, owner: node, token, replaces, ttlMs: ttlMs + longestCallMs }
      const result = await state.propose('claim', claim)
      if (result !== 'claimed') {
        finish()
        return result === 'taken' ? null : tableFull
      }
    } catch (error) {
      const mayCommit = error instanceof OperatingError && error.code === 'outcome-unknown'
      if (mayCommit) void this.#settle(key, token, notRun).finally(finish)
      else finish()
      if (!(error instanceof OperatingError)) throw error
      return { kind: 'not-sent', error: mayCommit ? claimTimedOut : error }
    }
    const work = during(async () => {
      try {
        const outcome = await this.#execute(request)
        const recorded = this.#settle(key, token, (await this.#store(outcome)) ?? notRun).finally(finish)
        // Without a quorum the client still gets its answer, and recording continues in the background.
        await within(recorded, { clock, ms: pollMs, cancelled: this.#stopped })
        return outcome
      } catch (error) {
        finish()
        throw error
      }
    })
    const outcome = await within(work, { clock, ms: 2 * longestCallMs, cancelled: request.cancelled })
    return outcome === 'late' ? { kind: 'cancelled' } : outcome
  }

  #execute({ call, listener, run }: KeyedRequest): Promise<Outcome> {
    const id = this.#options.nextCallId()
    this.counters.executed += 1
    // Under its own request id, the client's cancellation does not reach the call.
    const origin = call.origin && { ...call.origin, requestId: toJsonText(`keyed:${id}`) }
    return run(
      { ...call, id, origin },
      { onEvent: ({ message }, flow) => listener.onEvent(message, flow), cancelled: this.#stopped, left: null },
    )
  }

  /** Null if the call certainly did not run. */
  async #store(outcome: Outcome): Promise<StoredAnswer | null> {
    const { answers } = this.#options
    if (outcome.kind === 'not-sent' || outcome.kind === 'rejected') return null
    if (outcome.kind === 'result') return answers.save('result', outcome.result)
    if (outcome.kind === 'error') return answers.save('error', outcome.error)
    return answers.save(
      'unknown',
      outcome.kind === 'unknown' ? outcome.error.message : 'the call was interrupted and may have run',
    )
  }

  async #settle(key: string, token: string, answer: StoredAnswer | null): Promise<void> {
    const { state, ttlMs, clock, log } = this.#options
    const deadline = clock.monotonic() + settleMs
    while (!this.#stopped.aborted) {
      try {
        await state.propose('settle', { key, token, answer, ttlMs })
        return
      } catch (error) {
        if (clock.monotonic() > deadline) return log.warn('answer-not-recorded', { error })
        await pause(1000, { clock, signal: this.#stopped })
      }
    }
  }
}

export type KeyedCallsOptions = {
  readonly node: NodeId
  readonly state: ModuleHandle<typeof callKeysState>
  readonly answers: Pick<AnswerStore, 'save' | 'load'>
  readonly rpc: Rpc
  readonly resumableCalls: Pick<ResumableCalls, 'call'>
  readonly policyOf: (server: ServerName) => RoutingPolicy
  /** Makes a drain wait for the work. */
  readonly during: (work: () => Promise<Outcome>) => Promise<Outcome>
  readonly nextCallId: () => CallId
  readonly ttlMs: number
  readonly clock: Clock
  readonly log: Log
}

type KeyedRequest = CallKey & {
  readonly call: Call
  readonly listener: CallListener
  readonly cancelled: Signal
  readonly run: Calls['call']
}

/** Waits up to `pollMs` for the claim to settle, then says whether it is still open. */
const isRunning: RpcMethod<string, boolean> = { name: 'call-keys.running' }
const pollMs = 5000
const timerSlackMs = 5
/** How long recording an answer is retried. */
const settleMs = 600_000
/** A claim must not expire while its call runs. */
const longestCallMs = 86_400_000

const stillRunning = unknown(
  'the call with this idempotency key is still running; repeat the request to get its answer',
)
const claimTimedOut = new OperatingError(
  'no-quorum',
  'cannot record the idempotency key without a quorum; the call was not sent',
  { retry: 'after' },
)
const tableFull: Outcome = {
  kind: 'rejected',
  error: new OperatingError(
    'overloaded',
    `the cluster already holds ${keysMax} idempotency keys; retry later or lower orchestration.idempotencyTtlMs`,
    { retry: 'after', retryAfterMs: 60_000 },
  ),
}

function unknown(message: string): Outcome {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message) }
}
