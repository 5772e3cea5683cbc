/** Moves open approvals on when no caller does. */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import { leaderStep, silenceMaxMs, type Approval } from './core/approval.ts'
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
  readonly hasRunEnded: (run: string) => boolean
  readonly stopped: Signal
  readonly clock: Clock
  readonly log: Log
}

type Sighting = { readonly firstMs: number; confirmedMs: number; isBusy: boolean }

const intervalMs = 500
const probeIntervalMs = 2000

/** The leader's duties: it expires approvals, runs approved calls whose caller is gone, and notices a lost runner. */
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
    const { hasRunEnded, clock, log } = this.#options
    const nowMs = clock.monotonic()
    const sighting = this.#sightings.get(approval) ?? { firstMs: nowMs, confirmedMs: nowMs, isBusy: false }
    this.#sightings.set(approval, sighting)
    const step = leaderStep(approval, {
      now: clock.now(),
      unchangedMs: nowMs - sighting.firstMs,
      hasRunEnded: approval.step !== null && hasRunEnded(approval.step.run),
    })
    if (step === 'wait' || sighting.isBusy) return
    sighting.isBusy = true
    void this.#perform(step, approval, sighting)
      .catch((error: unknown) => log.debug('approval-update-deferred', { error }))
      .finally(() => (sighting.isBusy = false))
  }

  async #perform(step: 'run' | 'probe' | 'expire' | 'cancel', approval: Approval, sighting: Sighting): Promise<void> {
    const { state, runner, sender, mayRun } = this.#options
    const { id } = approval
    if (step === 'expire') await state.propose('expire', id)
    else if (step === 'cancel')
      await state.propose('decide', { id, verdict: 'cancel', by: null, comment: null, policies: [] })
    else if (approval.runner !== null) await this.#probe(id, approval.runner, sighting)
    else if (mayRun()) await runner.run(approval, () => sender.sendUnattended(approval))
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
