/**
 * Usually the caller that waits for an approval drives it forward. The leader does the rest. It ends approvals that
 * have expired, or whose workflow step or key has ended. It runs approved calls whose caller is gone, and it notices
 * when the node that was running one is lost.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { leaderStep, silenceMaxMs, type Approval, type LeaderStep } from './core/approval.ts'
import type { OpenApprovals } from './open-approvals.ts'
import type { Runner } from './runner.ts'
import type { Sender } from './sender.ts'
import type { approvalsState } from './state.ts'

export const holdsClaim: RpcMethod<{ id: string; token: string }, boolean> = { name: 'approvals.holds-claim' }

export type SweeperOptions = {
  readonly state: ModuleHandle<typeof approvalsState>
  readonly open: Pick<OpenApprovals, 'all'>
  readonly runner: Pick<Runner, 'run'>
  readonly sender: Pick<Sender, 'sendUnattended'>
  readonly rpc: Pick<Rpc, 'request'>
  readonly isLeader: () => boolean
  /** False while the node drains, or cannot decrypt held calls. */
  readonly mayRun: () => boolean
  readonly hasStepEnded: (run: string, step: string) => boolean
  readonly isRevoked: (approval: Approval) => boolean
  readonly stopped: AbortSignal
  readonly clock: Clock
  readonly log: Log
}

type Sighting = { readonly firstMs: number; confirmedMs: number; isBusy: boolean }

const intervalMs = 500
const probeIntervalMs = 2000

export class Sweeper {
  readonly #options: SweeperOptions
  /** Every change replaces the record, and so starts a new sighting. */
  #sightings = new WeakMap<Approval, Sighting>()

  constructor(options: SweeperOptions) {
    this.#options = options
  }

  async run(): Promise<void> {
    const { open, isLeader, stopped, clock } = this.#options
    while (!stopped.aborted) {
      if (isLeader()) for (const approval of open.all) this.#sweep(approval)
      else this.#sightings = new WeakMap()
      await pause(intervalMs, { clock, signal: stopped })
    }
  }

  #sweep(approval: Approval): void {
    const { hasStepEnded, isRevoked, clock, log } = this.#options
    const nowMs = clock.monotonic()
    const sighting = this.#sightings.get(approval) ?? { firstMs: nowMs, confirmedMs: nowMs, isBusy: false }
    this.#sightings.set(approval, sighting)
    const step = leaderStep(approval, {
      now: clock.now(),
      unchangedMs: nowMs - sighting.firstMs,
      hasStepEnded: approval.step !== null && hasStepEnded(approval.step.run, approval.step.step),
      isRevoked: isRevoked(approval),
    })
    if (step === 'wait' || sighting.isBusy) return
    sighting.isBusy = true
    void this.#perform(step, approval, sighting)
      .catch((error: unknown) => log.debug('approval-update-deferred', { error }))
      .finally(() => (sighting.isBusy = false))
  }

  async #perform(step: LeaderStep, approval: Approval, sighting: Sighting): Promise<void> {
    const { state, runner, sender, mayRun } = this.#options
    const { id } = approval
    if (step === 'expire') await state.propose('expire', id)
    else if (step === 'revoke') await this.#cancel(id, "its caller's key or grant is no longer valid")
    else if (step === 'cancel') {
      // The step will not collect this outcome, and a retry of its run must ask for a new approval.
      if (await this.#cancel(id, 'its step has ended')) await state.propose('collect', id)
    } else if (approval.runner !== null) await this.#probe(id, approval.runner, sighting)
    else if (mayRun()) await runner.run(approval, () => sender.sendUnattended(approval))
  }

  #cancel(id: string, comment: string): Promise<boolean> {
    return this.#options.state.propose('decide', { id, verdict: 'cancel', by: null, comment, policies: [] })
  }

  async #probe(id: string, { node, token }: { node: NodeId; token: string }, sighting: Sighting): Promise<void> {
    const { state, rpc, clock } = this.#options
    if (clock.monotonic() - sighting.confirmedMs < probeIntervalMs) return
    const holds = await rpc.request(node, holdsClaim, { id, token }, { timeoutMs: probeIntervalMs }).catch(() => null)
    if (holds === true) sighting.confirmedMs = clock.monotonic()
    else if (holds === false || clock.monotonic() - sighting.confirmedMs >= silenceMaxMs)
      await state.propose('abandon', { id, token })
  }
}
