import { isLostStateRefusal } from '../../../mcp/calls/verdict.ts'
import type { Call, Caller, CallListener, Calls, Outcome } from '../../../mcp/calls/call.ts'
import type { ResumableCalls } from '../../../mcp/calls/resumable-calls.ts'
import { calledToolPolicy, isRepeatable } from '../../../mcp/routing/demand.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import type { CallId, NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RoutingPolicy } from '../../../model/server/routing-policy.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import { within } from '../../../std/within.ts'
import { unknown } from '../run-once/answers.ts'
import type { RunOnceClaims } from '../run-once/claims.ts'
import { toolCall } from '../tools/operations.ts'
import type { AnswerStore } from './answer-store.ts'
import { callKeyOf, keyReused, type CallKey } from './key.ts'
import { isDefinite, keysMax, type callKeysState, type KeyRecord, type StoredAnswer } from './state.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Receive } from '../../../mcp/calls/stages.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import type { StoredLimits } from '../../../model/cluster/stored-limits.ts'
import { refusalOfKey } from '../../../state/key-share.ts'

/**
 * Runs calls with the same idempotency key once. A node _claims_ a key by committing a record for it. The node whose
 * claim commits first makes the call, and then _settles_ the claim by recording the answer. Every other request waits
 * for that answer. The call continues if its client disconnects, because the client is expected to ask again.
 *
 * If the tool is marked as safe to repeat, a repeated request replaces the claim of a node that it cannot reach. That
 * node may still be running the call. So for such a tool, a node returns an answer only after it has recorded it. Thus
 * no key has two answers.
 */
export class Deduplicator {
  readonly counters = { executed: 0, replayed: 0, conflicts: 0 }
  readonly #options: DeduplicatorOptions
  /** The last large replay of each quota owner. */
  readonly #replays = new Map<string, Promise<unknown>>()

  constructor(options: DeduplicatorOptions) {
    this.#options = options
    const { rpc, claims, clock } = options
    rpc.handle(isRunning, async (token, { signal }) => {
      const settled = claims.settlementOf(token)
      if (settled !== undefined) await within(settled, { clock, ms: pollMs, cancelled: signal })
      return claims.settlementOf(token) !== undefined
    })
  }

  /** Passes on a call that has no key of its own. */
  readonly deduplicate: Stage<Receive> = (next) => (call, caller, delivery) => {
    const key = delivery.only === null ? callKeyOf(call) : null
    if (key === null || call.inheritsKey) return next(call, caller, delivery)
    const run: Calls['call'] = (claimed, recorder) => next(claimed, recorder, delivery)
    if (key instanceof OperatingError) return Promise.resolve({ kind: 'rejected', error: key })
    const { node, resumableCalls } = this.#options
    const isRelay = call.server === builtinServerName && delivery.tool === toolCall.tool?.name
    // A client that reconnects resumes here. On the executing node it would take the call away from its recorder.
    caller.routed?.(node)
    const request = { ...key, call, run, isRelay }
    if (this.#delegates(request)) return run({ ...call, delegatesKey: true }, caller)
    return resumableCalls.call(call, caller, {
      call: (_, listener, cancelled) => this.#answer({ ...request, listener, cancelled }),
    })
  }

  /** Where the request's record is stored. A record in the older form (see `CallKey`) is used until it expires. */
  #recordKeyOf({ key, keyByName, fingerprint, fingerprintByName }: CallKey): Pick<CallKey, 'key' | 'fingerprint'> {
    const { state, clock } = this.#options
    const isByName = (state.tables.keys.get(keyByName)?.expiresAt ?? 0) > clock.now()
    return isByName ? { key: keyByName, fingerprint: fingerprintByName } : { key, fingerprint }
  }

  /** `call_tool` leaves its key to the call that it makes, so that the policies of that tool see every repeat. */
  #delegates({ isRelay, keyByName, fingerprintByName }: CallKey & Pick<RequestWithKey, 'isRelay'>): boolean {
    return isRelay && this.#options.state.tables.keys.get(keyByName)?.fingerprint !== fingerprintByName
  }

  /**
   * Claims the key and makes the call, or waits for the request that has claimed it. Loops until there is an outcome.
   */
  async #answer(original: RequestWithKey): Promise<Outcome> {
    const { state, clock } = this.#options
    const { call, cancelled } = original
    const deadline = clock.monotonic() + (call.timeoutMs ?? Infinity)
    const mayRepeat = this.#mayRepeat(call)
    while (!cancelled.aborted) {
      const request = { ...original, ...this.#recordKeyOf(original) }
      if (request.isRelay && request.key === original.key)
        return this.#send({ ...request, call: { ...call, delegatesKey: true } }, cancelled)
      const record = state.tables.keys.get(request.key)
      // Log time stands still in an idle cluster, so only a claim can tell whether an old record has expired.
      let outcome = record === undefined || record.expiresAt <= clock.now() ? await this.#claim(request, null) : null
      if (outcome === null && record !== undefined) {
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

  #mayRepeat(call: Call): boolean {
    return isRepeatable(calledToolPolicy(this.#options.policyOf(call.server), call))
  }

  /** Returns the outcome of another request's claim, or null if the record must be read again. */
  async #follow(request: RequestWithKey, record: KeyRecord, deadline: number): Promise<Outcome | null> {
    const { key, fingerprint, cancelled } = request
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
      return { kind: 'rejected', error: keyReused }
    }
    if (answer !== null) return this.#replayInTurn(request, answer)
    return unknown(
      `node ${owner} started the call with this idempotency key but has not recorded an answer; the call may have run`,
    )
  }

  /**
   * Repeating a request is cheap for the caller, but the node must load the whole answer into memory. So a quota
   * owner's large answers load one at a time.
   */
  async #replayInTurn({ key, call, cancelled }: RequestWithKey, answer: StoredAnswer): Promise<Outcome> {
    if ('text' in answer || (answer.bytes ?? Infinity) <= smallAnswerBytes) return this.#replay(key, answer)
    const holder = quotaOwnerOf(call.context)
    const replay = async (): Promise<Outcome> => (cancelled.aborted ? { kind: 'cancelled' } : this.#replay(key, answer))
    const turn = this.#replays.get(holder)?.then(replay, replay) ?? replay()
    this.#replays.set(holder, turn)
    try {
      return await turn
    } finally {
      if (this.#replays.get(holder) === turn) this.#replays.delete(holder)
    }
  }

  async #replay(key: string, answer: StoredAnswer): Promise<Outcome> {
    const outcome = await this.#options.answers.load(key, answer)
    if (outcome === null)
      return unknown('the call with this idempotency key has run, but no reachable node holds its answer')
    this.counters.replayed += 1
    return outcome
  }

  /** Makes the call if the claim wins. Returns null if the record must be read again. */
  async #claim(request: RequestWithKey, replaces: string | null): Promise<Outcome | null> {
    const { state, node, claims, answers, ttlMs, stopped, clock } = this.#options
    const { key, keyByName, fingerprint, cancelled } = request
    const notRun = replaces === null ? null : mayHaveRun
    const holder = quotaOwnerOf(request.call.context)
    const refusal = state.tables.keys.has(key) ? null : await this.#refusal(key, holder)
    if (refusal !== null) return { kind: 'rejected', error: refusal }
    const recording = { isFinal: false }
    const work = claims.run<StoredAnswer>({
      async claim(token) {
        await answers.prepare()
        const claim = { key, fingerprint, owner: node, token, replaces, ttlMs: ttlMs + longestCallMs }
        const result = await state.propose('claimFor', { ...claim, holder })
        if (result === 'full') throw tableFull
        return state.tables.keys.get(key)?.token === token || result === 'claimed'
      },
      send: async () => {
        // The record in the older form has just expired, so another node may have claimed the same call under its new key.
        if (key === keyByName && replaces === null) return null
        this.counters.executed += 1
        return this.#send(request, stopped)
      },
      store: async (outcome) =>
        outcome.kind === 'not-sent' || outcome.kind === 'rejected' || isLostStateRefusal(outcome)
          ? null
          : answers.save(key, outcome),
      async settle(token, answer) {
        const isSettled = await state.propose('settle', { key, token, answer: answer ?? notRun, ttlMs })
        // A repeated proposal finds that its first attempt has settled the claim.
        const isOwnAnswer = isSettled || state.tables.keys.get(key)?.token === token
        recording.isFinal = isOwnAnswer && isDefinite({ answer })
      },
    })
    const outcome = await within(work, { clock, ms: 2 * longestCallMs, cancelled })
    if (outcome === 'late') return { kind: 'cancelled' }
    const isAnswer = outcome.kind === 'result' || outcome.kind === 'error'
    if (isAnswer && !recording.isFinal && this.#mayRepeat(request.call)) return notRecorded
    if (outcome.kind !== 'unclaimed') return outcome
    const { error } = outcome
    if (error === undefined) return null
    if (error === tableFull) return { kind: 'rejected', error }
    return { kind: 'not-sent', error: error.code === 'outcome-unknown' ? claimTimedOut : error }
  }

  /** Null if there is capacity for the key, or if it is stored already. */
  async #refusal(key: string, holder: string): Promise<OperatingError | null> {
    const { state, storedLimits } = this.#options
    const limits = { what: 'idempotency keys', keysMax, bytesMax: storedLimits('callKeys') }
    const refusal = (): OperatingError | null => refusalOfKey(state.tables.keys.usage, holder, limits)
    if (refusal() === null) return null
    // Commit an entry that changes nothing, and check again. This node may not have seen the key's record yet, and old
    // keys expire only when a new entry advances the log's time.
    await state.propose('settle', { key, token: '', answer: null, ttlMs: 0 }).catch(() => undefined)
    return state.tables.keys.has(key) ? null : refusal()
  }

  #send({ call, listener, run }: RequestWithKey, cancelled: AbortSignal): Promise<Outcome> {
    const id = this.#options.nextCallId()
    // Under its own request id, the client's cancellation does not reach the call.
    const origin = call.origin && { ...call.origin, requestId: toJsonText(`keyed:${id}`) }
    const onEvent: Caller['onEvent'] = ({ message }, flow) => listener.onEvent(message, flow)
    return run({ ...call, id, origin }, { onEvent, cancelled, left: null })
  }
}

export type DeduplicatorOptions = {
  readonly node: NodeId
  readonly state: ModuleHandle<typeof callKeysState>
  readonly answers: Pick<AnswerStore, 'prepare' | 'save' | 'load'>
  readonly claims: RunOnceClaims
  readonly rpc: Rpc
  readonly resumableCalls: Pick<ResumableCalls, 'call'>
  readonly policyOf: (server: ServerName) => RoutingPolicy
  readonly nextCallId: () => CallId
  readonly ttlMs: number
  readonly storedLimits: StoredLimits
  readonly stopped: AbortSignal
  readonly clock: Clock
}

type RequestWithKey = CallKey & {
  readonly call: Call
  readonly listener: CallListener
  readonly cancelled: AbortSignal
  readonly run: Calls['call']
  /** Whether the tool is `call_tool`. */
  readonly isRelay: boolean
}

/** Waits up to `pollMs` for the claim to settle, then says whether it is still open. */
const isRunning: RpcMethod<string, boolean> = { name: 'call-keys.running' }
const pollMs = 5000
const smallAnswerBytes = 16 * 1024
const timerSlackMs = 5
/** A claim must not expire while its call runs. */
const longestCallMs = 86_400_000

const stillRunning = unknown(
  'the call with this idempotency key is still running; repeat the request to get its answer',
)
const notRecorded = unknown(
  'the call has run, but this node could not record its answer in the cluster; repeat the request with the same idempotency key',
)
const claimTimedOut = new OperatingError(
  'no-quorum',
  'cannot record the idempotency key without a quorum; the call was not sent',
  { retry: 'after' },
)
const tableFull = new OperatingError(
  'overloaded',
  `the cluster already holds ${keysMax} idempotency keys; retry later or lower orchestration.idempotencyTtlMs`,
  { retry: 'after', retryAfterMs: 60_000 },
)
const mayHaveRun: StoredAnswer = { kind: 'unknown', text: 'an earlier call with this idempotency key may have run' }
