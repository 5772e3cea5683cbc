/**
 * Holds calls for approval on the node that receives them.
 *
 * A held call is a replicated record (core/approval.ts) with the sealed call. Any request of the same caller for the
 * same call attaches to it, through any node. Once it is approved, a waiting request runs it in its own session, or
 * else the leader does (sweeper.ts). Either sends it under a claim (runner.ts) and through the whole pipeline again
 * (sender.ts), so the roles and policies of that moment apply.
 *
 * The record outlives its requests. Only a decision, its deadline, an explicit cancellation (waiters.ts), or the end of
 * its step or of its caller's key or grant ends it before it runs.
 */
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import type { Call, Caller, Flow, Outcome } from '../../../mcp/calls/call.ts'
import type { Delivery } from '../../../mcp/calls/stages.ts'
import type { WaitingCalls } from '../../../mcp/calls/waiting-calls.ts'
import { notificationText, rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { emptyObject, patched, textAt } from '../../../mcp/protocol/modern.ts'
import { callerKeys, callerOf, nameOf } from '../../../model/identity/caller.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { acrossElection } from '../../../state/across-election.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { Clock } from '../../../std/clock.ts'
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'
import { keyReused } from '../../clients/idempotency/key.ts'
import { unknown } from '../../clients/run-once/answers.ts'
import type { ApprovalAnswers } from './answers.ts'
import { awaitsInput, callerStep, isOpen, retryDelayMs, type Approval, type CallIdentity } from './core/approval.ts'
import { belongsTo, identitiesOf, isCallOf, type Identities } from './identity.ts'
import type { OpenApprovals } from './open-approvals.ts'
import { isDeferred, type Runner } from './runner.ts'
import type { Sender } from './sender.ts'
import { approvalLimits, type approvalsState, type HoldRequest } from './state.ts'
import { sealCall } from './stored-call.ts'
import { approvalIdOf, createdTask, statusMessage, taskNotFound, taskResult, taskState, wantsTask } from './tasks.ts'
import { withdraws, type Waiters } from './waiters.ts'
import type { Random } from '../../../std/random.ts'

export type HeldCallsOptions = {
  readonly state: ModuleHandle<typeof approvalsState>
  readonly open: OpenApprovals
  readonly runner: Pick<Runner, 'run'>
  readonly sender: Pick<Sender, 'sendFor'>
  readonly answers: Pick<ApprovalAnswers, 'outcomeOf'>
  readonly sealer: Pick<Sealer, 'seal' | 'open'>
  readonly waiters: Waiters
  readonly waiting: WaitingCalls
  readonly isDraining: () => boolean
  readonly hasLeader: () => boolean
  readonly clock: Clock
  readonly random: Random
}

export type Hold = {
  /** What the server will receive. */
  readonly call: Call
  /** The call before any redaction, by which a retry is recognized. */
  readonly original: Call
  readonly tool: string
  /** Undefined if the server does not list the tool. */
  readonly inputSchema?: unknown
  /** Empty: the call is held only if it is a retry of a held call. */
  readonly approvals: readonly PolicyConfig[]
  /** Called if a new approval was opened. */
  readonly onHeld: () => void
}

type Waiter = {
  readonly call: Call
  readonly caller: Caller
  readonly cancelled: AbortSignal
  /** Undefined for a caller that merely awaits a task, and so never runs the call. */
  readonly only?: NodeId | null
  /** The monotonic time at which the caller gets `approval-pending`. */
  readonly deadlineMs: number
}

/** The MCP SDKs give up on a request after 60 seconds. */
const silentClientMs = 50_000
/** How long a cancelled request, and so a drain, waits for the withdrawal to commit. */
const withdrawalWaitMs = 5000
const tickMs = 1000
const progressMs = 5000
/** How long a caller waits on a node that could not learn of a decision. */
const leaderlessMaxMs = 15_000
const unpaced: Flow = { hold: () => undefined, release: () => undefined }

/** The caller's side of an approval: it opens or finds the record, and waits for the outcome. */
export class HeldCalls {
  readonly #options: HeldCallsOptions

  constructor(options: HeldCallsOptions) {
    this.#options = options
  }

  /** A retry must find its approval even if the policy is gone, or the call would run twice. */
  hasUncollected(tool: string): boolean {
    return this.#options.open.hasUncollected(tool)
  }

  /** Whether the approval of this call includes the policy. */
  covers({ approval }: Call, name: string): boolean {
    const requirements = this.#options.state.tables.approvals.get(approval ?? '')?.requirements ?? []
    return requirements.some(({ policy }) => policy === name)
  }

  /** Resolves to null if the call needs no approval and has none. */
  hold(
    hold: Hold,
    caller: Caller,
    delivery: Pick<Delivery, 'only' | 'startedAt' | 'wasHeld'>,
  ): Promise<Outcome | null> {
    const { waiting, waiters, clock } = this.#options
    const { call } = hold
    return waiting.during(call, caller, async (cancelled) => {
      const approval = await this.#open(hold, delivery, { cancelled, left: caller.left }).catch(refusalOf)
      if (approval === null || 'kind' in approval) return approval
      delivery.wasHeld = true
      // The workflow engine does the waiting, so that a held step survives its node.
      if (approval.step !== null && approval.status === 'pending') return stillHeld(approval, 'the step waits for it')
      if (approval.step === null && wantsTask(call) && !awaitsInput(approval) && !cancelled.aborted) {
        waiters.polled(approval.id)
        return createdTask(call, approval)
      }
      const deadlineMs = approval.step === null ? deadlineOf(call, delivery.startedAt, clock.monotonic()) : Infinity
      const outcome = await this.#wait(approval.id, { call, caller, cancelled, only: delivery.only, deadlineMs })
      if (withdraws(approval, cancelled))
        await within(waiters.withdraw(approval), {
          clock,
          ms: withdrawalWaitMs,
          cancelled: new AbortController().signal,
        })
      else if (outcome.kind === 'left') void waiters.disconnected(approval, call)
      return outcome
    })
  }

  /** For a request that was cancelled before it reached `hold`: it may be the retry of a held call. */
  withdrawEarlier(call: Call, tool: string, delivery: Pick<Delivery, 'only'>, cancelled: AbortSignal): void {
    const identities = identitiesOf(call, tool, delivery)
    if (identities instanceof OperatingError) return
    for (const approval of this.#finderOf(null, this.#choose(identities, call), call)())
      if (withdraws(approval, cancelled)) void this.#options.waiters.withdraw(approval)
  }

  /** Returns null if the request is about a server's own task. */
  serveTask(call: Call, caller: Caller): Promise<Outcome> | null {
    const id = approvalIdOf(call)
    return id === null ? null : this.#serveTask(id, call, caller).catch((error: unknown) => refusalOf(error))
  }

  async #open(
    hold: Hold,
    delivery: Pick<Delivery, 'only'>,
    caller: Pick<Caller, 'cancelled' | 'left'>,
  ): Promise<Approval | null> {
    const { state, sealer, open, waiters, clock } = this.#options
    const { call, original, tool, approvals } = hold
    const identities = identitiesOf(original, tool, delivery)
    if (identities instanceof OperatingError) throw identities
    const identity = this.#choose(identities, call)
    const isNeeded = approvals.length > 0
    if (!isNeeded && open.earlierOf(identity, clock.now())?.isCollected !== false) return null
    if (isNeeded && Buffer.byteLength(call.params) > approvalLimits.argumentBytes) throw tooLarge
    const id = this.#options.random.bytes(6).toString('hex')
    const request: HoldRequest = {
      ...identity,
      id,
      tool: tool.slice(0, 512),
      requirements: approvals.map(({ name, approval }) => ({ policy: name, roles: approval?.roles ?? [] })),
      timeoutMs: isNeeded ? Math.min(...approvals.map(({ approval }) => approval?.timeoutMs ?? 0)) : 0,
      round: call.continuation?.round ?? 0,
      call: isNeeded ? await sealCall(sealer, id, call, hold.inputSchema) : null,
    }
    const propose = () => state.propose('holdFor', { ...request, caller: callerKeys.heldCall(callerOf(call)) })
    const proposal = acrossElection(propose, { clock })
    void waiters.watchUnconfirmed(proposal, { call, caller, find: this.#finderOf(id, identity, call) })
    const held = await proposal
    if (held === 'none') return null
    if (typeof held === 'string') throw holdErrors[held]
    if (held.id === id) hold.onHeld()
    const approval = state.tables.approvals.get(held.id)
    if (approval === undefined) throw gone(held.id)
    // Another caller of the same name came first, and this node has only now learned of it.
    if (identity === identities.byName && !isCallOf(sealer, approval, callerOf(call))) {
      if (this.#choose(identities, call) === identity) throw gone(held.id)
      return this.#open(hold, delivery, caller)
    }
    return approval
  }

  /** Finds the record that a request opens as `id`, and that of an earlier attempt, but not that of a later call. */
  #finderOf(id: string | null, identity: CallIdentity, call: Call): () => Approval[] {
    const { state, open, sealer, clock } = this.#options
    const requestedAt = clock.now()
    const known = open.earlierOf(identity, requestedAt)
    return () => {
      const latest = open.earlierOf(identity, requestedAt)
      const isEarlier = latest !== undefined && (latest.id === known?.id || latest.createdAt <= requestedAt)
      return [isEarlier ? latest.id : null, id]
        .filter((each) => each !== null)
        .flatMap((each) => state.tables.approvals.get(each) ?? [])
        .filter(
          (each) => isOpen(each) && each.fingerprint === identity.fingerprint && isCallOf(sealer, each, callerOf(call)),
        )
    }
  }

  /**
   * Chooses the identity under which the call is held. Records from before feature level 4 identify a call by its
   * caller's name alone. That identity is used if it finds this caller's own call.
   */
  #choose({ byCaller, byName }: Identities, call: Call): CallIdentity {
    const { open, sealer, clock } = this.#options
    if (open.earlierOf(byCaller, clock.now()) !== undefined) return byCaller
    const earlier = open.earlierOf(byName, clock.now())
    return earlier && isCallOf(sealer, earlier, callerOf(call)) ? byName : byCaller
  }

  async #wait(id: string, waiter: Waiter): Promise<Outcome> {
    const { caller, cancelled } = waiter
    const ended = new AbortController()
    const end = (): void => ended.abort()
    const leave = this.#options.waiters.arrived(id, caller)
    // There is nothing to resume: a client that was disconnected repeats the call.
    for (const signal of [cancelled, caller.left]) signal?.addEventListener('abort', end)
    if (cancelled.aborted || caller.left?.aborted) end()
    try {
      return await this.#follow(id, waiter, ended.signal)
    } finally {
      for (const signal of [cancelled, caller.left]) signal?.removeEventListener('abort', end)
      leave()
      end()
    }
  }

  /**
   * Waits until the approval has an outcome, the deadline passes or the request ends. It reports progress meanwhile,
   * and runs the call itself once that is approved, unless the caller only awaits a task.
   */
  async #follow(id: string, waiter: Waiter, ended: AbortSignal): Promise<Outcome> {
    const { state, open, runner, sender, isDraining, hasLeader, clock } = this.#options
    const { call, caller, cancelled, only } = waiter
    let { deadlineMs } = waiter
    let seq = 0
    const emit = (message: JsonText, flow = unpaced): void => {
      if (!ended.aborted) caller.onEvent({ seq: (seq += 1), message }, flow)
    }
    const progressToken = textAt(call.params, '_meta', 'progressToken')
    let [reportedMs, ledMs] = [-Infinity, clock.monotonic()]
    let running: Promise<Outcome | null> | null = null
    while (!ended.aborted) {
      const approval = state.tables.approvals.get(id)
      if (approval === undefined) return refusalOf(gone(id))
      const nowMs = clock.monotonic()
      const leftMs = deadlineMs - nowMs
      const ms = Math.min(tickMs, leftMs)
      if (running !== null && leftMs > 0) {
        const outcome: Outcome | null | 'late' = await within(running, { clock, ms, cancelled: ended })
        if (outcome === 'late') continue
        running = null
        // A step, and a client that continues a call, choose another node themselves.
        if (outcome !== null && (!isDeferred(outcome) || approval.step !== null || call.continuation))
          return this.#collect(id, outcome)
        await pause(Math.min(leftMs, retryDelayMs(approval)), { clock, signal: ended })
        continue
      }
      const step = callerStep(approval, call.continuation?.round ?? 0)
      if (step === 'reply' && (only !== undefined || !isOpen(approval))) return this.#replay(approval)
      if (hasLeader()) ledMs = nowMs
      if (leftMs <= 0) return stillHeld(approval, repeatAdvice)
      // A step comes to a draining node only for its caller's process, so it would come here again.
      const mustLeave = isDraining() && (approval.step === null || step !== 'run')
      if (mustLeave || nowMs - ledMs > leaderlessMaxMs)
        return stillHeld(approval, 'repeat the call through another node to get its outcome')
      if (step === 'run' && only !== undefined) {
        const onEvent: Caller['onEvent'] = ({ message }, flow) => {
          // Ending the request would cut off the server's question to the client.
          if (call.timeoutMs === null && textAt(message, 'id') !== undefined) deadlineMs = Infinity
          emit(message, flow)
        }
        const send = async (): Promise<Outcome | null> =>
          withdraws(approval, cancelled) ? null : sender.sendFor(approval, { call, onEvent, cancelled: ended, only })
        running = runner.run(approval, send)
        continue
      }
      if (progressToken !== undefined && nowMs - reportedMs >= progressMs) {
        reportedMs = nowMs
        // Progress must increase, also when the server's own count follows.
        const message = `${statusMessage(approval)}; if this request times out, ${repeatAdvice}`
        const params = toJsonText({ progress: seq / 1e6, message })
        emit(notificationText('notifications/progress', patched(params, { progressToken })))
      }
      await within(open.changed(id), { clock, ms, cancelled: ended })
    }
    return { kind: caller.left?.aborted ? 'left' : 'cancelled' }
  }

  async #replay(approval: Approval): Promise<Outcome> {
    const { id } = approval
    const outcome = await this.#options.answers.outcomeOf(approval).catch(() => null)
    if (outcome !== null) return this.#collect(id, outcome)
    return unknown(`the call of approval ${id} has ended, but no reachable node holds its answer`)
  }

  /** Recorded before the caller has the outcome, so that its next call with the same arguments is a new one. */
  async #collect(id: string, outcome: Outcome): Promise<Outcome> {
    const { state } = this.#options
    const approval = state.tables.approvals.get(id)
    if (approval !== undefined && !isOpen(approval) && !approval.isCollected)
      await state.propose('collect', id).catch(() => false)
    return outcome
  }

  async #serveTask(id: string, call: Call, caller: Caller): Promise<Outcome> {
    const { state, sealer, waiting, waiters } = this.#options
    const { method, server, context } = call
    const by = nameOf(context)
    await state.barrier()
    const found = state.tables.approvals.get(id)
    if (!found?.tool.startsWith(`${server}__`) || !belongsTo(sealer, found, callerOf(call))) return taskNotFound
    if (method === 'tasks/result') {
      const wait = (cancelled: AbortSignal): Promise<Outcome> =>
        this.#wait(id, { call, caller, cancelled, deadlineMs: Infinity })
      return taskResult(found, await waiting.during(call, caller, wait))
    }
    waiters.polled(id)
    if (method === 'tasks/cancel') {
      const isCancelled = await state.propose('decide', { id, verdict: 'cancel', by, comment: null, policies: [] })
      if (!isCancelled && call.client === undefined)
        return { kind: 'error', error: rpcError(rpcCodes.invalidParams, 'the call has already started or ended') }
    }
    // Modern updates and cancellations have no result, and no approval is ever asked of the caller.
    if (method !== 'tasks/get' && call.client !== undefined) return { kind: 'result', result: emptyObject }
    const approval = state.tables.approvals.get(id) ?? found
    return taskState(call, approval, isOpen(approval) ? null : await this.#replay(approval))
  }
}

/**
 * When the caller gets `approval-pending`. An MCP client without a progress token has no other way to learn of the
 * approval, so it gets that error before it would give up.
 */
function deadlineOf({ timeoutMs, origin, client, params }: Call, receivedMs: number, nowMs: number): number {
  if (timeoutMs !== null) return nowMs + timeoutMs
  const isSilent = (origin !== null || client !== undefined) && textAt(params, '_meta', 'progressToken') === undefined
  return isSilent ? receivedMs + silentClientMs : Infinity
}

const repeatAdvice = 'repeat the call with the same arguments to get its outcome; that does not run it twice'

/** The call has not ended, and may still run. */
function stillHeld(approval: Approval, advice: string): Outcome {
  const { id, status } = approval
  const error = new OperatingError('approval-pending', `${statusMessage(approval)}; ${advice}`, {
    retry: 'after',
    retryAfterMs: progressMs,
    details: { approval: id, status },
  })
  return { kind: 'rejected', error }
}

function refusalOf(error: unknown): Outcome {
  if (!(error instanceof OperatingError)) throw error
  if (error.code !== 'outcome-unknown') return { kind: 'rejected', error }
  const message = 'cannot tell whether the call is held for approval; repeat it to find out'
  return { kind: 'rejected', error: new OperatingError('approval-pending', message, { retry: 'after', cause: error }) }
}

const gone = (id: string): OperatingError => new OperatingError('not-found', `approval ${id} is no longer kept`)
const tooLarge = new OperatingError(
  'too-large',
  `a call that needs approval is limited to ${approvalLimits.argumentBytes} bytes`,
)
const later = { retry: 'after', retryAfterMs: 60_000 } as const
const holdErrors = {
  'key-reused': keyReused,
  'principal-full': new OperatingError(
    'overloaded',
    `a principal may have ${approvalLimits.openPerPrincipal} calls, or ${approvalLimits.bytesPerPrincipal} bytes, waiting for approval; wait for decisions, or withdraw some with "approval reject"`,
    later,
  ),
  full: new OperatingError('overloaded', 'too many calls in the cluster wait for approval; decide some first', later),
}
