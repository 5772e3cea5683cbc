/**
 * Tracks the callers that wait on this node for a held call to be approved. If a caller cancels, its approval is
 * withdrawn, unless the caller is likely to come back. `withdraws` has the rule.
 */
import type { Call, Caller } from '../../../mcp/calls/call.ts'
import { closedByClient, isExplicitCancellation } from '../../../mcp/calls/cancellation.ts'
import type { WaitingCalls } from '../../../mcp/calls/waiting-calls.ts'
import type { RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'
import { awaitsInput, isOpen, type Approval } from './core/approval.ts'
import type { OpenApprovals } from './open-approvals.ts'
import type { approvalsState } from './state.ts'

/** The ids of the approvals for which a caller waits on a node. */
export const awaitedApprovals: RpcMethod<null, string[]> = { name: 'approvals.awaited' }

export type WaitersOptions = {
  readonly state: ModuleHandle<typeof approvalsState>
  readonly open: Pick<OpenApprovals, 'changed'>
  readonly waiting: WaitingCalls
  readonly stopped: AbortSignal
  readonly clock: Clock
}

type Unconfirmed = {
  readonly call: Call
  readonly caller: Pick<Caller, 'cancelled' | 'left'>
  readonly find: () => readonly Approval[]
}

/** How long a client counts as waiting after it has polled its task. */
const pollerMs = 30_000
const withdrawalRetryMs = 500
/** How long a request can still be cancelled after the proposal to hold it has failed. */
const unconfirmedMs = 60_000
const recheckMs = 3_600_000

/**
 * Whether this cancellation withdraws the approval. A stateless client also closes its request when it times out or
 * exits. If it has sent an idempotency key, it is expected to come back, so the approval stays.
 */
export function withdraws(approval: Approval, cancelled: AbortSignal): boolean {
  if (approval.step !== null || (approval.key !== null && cancelled.reason === closedByClient)) return false
  return isExplicitCancellation(cancelled)
}

export class Waiters {
  readonly #options: WaitersOptions
  readonly #requests = new Set<{ readonly id: string; readonly caller: Caller }>()
  /** Monotonic time by approval, oldest first. */
  readonly #polled = new Map<string, number>()
  /** By approval. Aborting one stops listening for the cancellation of a disconnected request. */
  readonly #disconnected = new Map<string, AbortController>()
  readonly #withdrawals = new Map<string, Promise<void>>()

  constructor(options: WaitersOptions) {
    this.#options = options
    options.stopped.addEventListener('abort', () => {
      for (const signal of this.#disconnected.values()) signal.abort()
    })
  }

  get awaited(): string[] {
    this.#forgetPollers()
    const attached = [...this.#requests].filter(({ caller }) => caller.isAttached?.() !== false)
    return [...new Set([...attached.map(({ id }) => id), ...this.#polled.keys()])]
  }

  /** Returns the function to call when the request ends. */
  arrived(id: string, caller: Caller): () => void {
    const request = { id, caller }
    this.#disconnected.get(id)?.abort()
    this.#requests.add(request)
    return () => void this.#requests.delete(request)
  }

  polled(id: string): void {
    this.#forgetPollers()
    this.#polled.delete(id)
    this.#polled.set(id, this.#options.clock.monotonic())
  }

  /** A client with a session can still cancel a request whose connection it has lost. */
  async disconnected(approval: Approval, call: Call): Promise<void> {
    const { open, waiting, stopped, clock } = this.#options
    const { id } = approval
    const replaced = new AbortController()
    this.#disconnected.get(id)?.abort()
    this.#disconnected.set(id, replaced)
    const isWithdrawn = await waiting.during(call, { cancelled: replaced.signal }, async (cancelled) => {
      while (!cancelled.aborted && !stopped.aborted && this.#withdrawable(id) !== undefined)
        await within(open.changed(id), { clock, ms: recheckMs, cancelled })
      return withdraws(approval, cancelled)
    })
    if (this.#disconnected.get(id) === replaced) this.#disconnected.delete(id)
    if (isWithdrawn) await this.withdraw(approval)
  }

  /**
   * A request may be cancelled while `proposal`, which stores its approval, is still pending. This then withdraws the
   * approvals that `find` returns. A failed proposal can still commit, so for a request that has ended, the watch
   * continues for `unconfirmedMs`.
   */
  watchUnconfirmed(proposal: Promise<unknown>, { call, caller, find }: Unconfirmed): Promise<void> {
    const { waiting, stopped, clock } = this.#options
    const ended = proposal
      .catch(async () => {
        if (caller.cancelled.aborted || caller.left?.aborted) await pause(unconfirmedMs, { clock, signal: stopped })
      })
      .then(() => 'ended')
    return waiting.during(call, caller, async (cancelled) => {
      await within(ended, { clock, ms: recheckMs, cancelled })
      while (isExplicitCancellation(cancelled) && !stopped.aborted) {
        for (const approval of find()) if (withdraws(approval, cancelled)) void this.withdraw(approval)
        if ((await within(ended, { clock, ms: withdrawalRetryMs, cancelled: stopped })) !== 'late') return
      }
    })
  }

  /** Persists through a lost quorum, and through a claim that ends without sending the call. */
  withdraw(approval: Approval): Promise<void> {
    const { id } = approval
    const withdrawal = this.#withdrawals.get(id) ?? this.#withdraw(approval).finally(() => this.#withdrawals.delete(id))
    this.#withdrawals.set(id, withdrawal)
    return withdrawal
  }

  async #withdraw({ id, principal: by }: Approval): Promise<void> {
    const { state, open, stopped, clock } = this.#options
    const decision = { id, verdict: 'cancel', by, comment: 'the client cancelled the call', policies: [] } as const
    while (!stopped.aborted && this.#withdrawable(id) !== undefined) {
      const changed = open.changed(id)
      if (this.#withdrawable(id)?.status !== 'running') await state.propose('decide', decision).catch(() => false)
      await within(changed, { clock, ms: withdrawalRetryMs, cancelled: stopped })
    }
  }

  /** A call that has asked for input has partly run. */
  #withdrawable(id: string): Approval | undefined {
    const approval = this.#options.state.tables.approvals.get(id)
    return approval !== undefined && isOpen(approval) && !awaitsInput(approval) ? approval : undefined
  }

  #forgetPollers(): void {
    const since = this.#options.clock.monotonic() - pollerMs
    for (const [id, atMs] of this.#polled) {
      if (atMs > since) break
      this.#polled.delete(id)
    }
  }
}
