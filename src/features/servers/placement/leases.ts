import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Timer } from '../../../std/clock.ts'
import { Freshness } from '../../../std/freshness.ts'
import { isCounted, type Assignment } from './core/model.ts'
import type { placementState } from './state.ts'

/**
 * This node's leases on exclusive replicas. A lease runs from the start of a linearizable read that still finds the
 * assignment. Such a read began before any revocation was committed, so a leader that waits `leaseWaitMs` after seeing a
 * revocation has outlasted the lease. Renewals write nothing to the log, and clocks need not agree.
 */
export class Leases {
  readonly #options: LeaseOptions
  readonly #loop: ReconcileLoop
  readonly #held = new Map<string, Lease>()
  #isStopped = false

  constructor(options: LeaseOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#renew(), options)
    options.placement.watch(() => this.#loop.trigger())
    this.#loop.trigger()
  }

  remainingMs(server: string, epoch: number): number {
    const lease = this.#held.get(server)
    return lease?.epoch === epoch ? Math.max(0, lease.leaseMs - lease.read.ageMs) : 0
  }

  stop(): void {
    this.#isStopped = true
    this.#loop.stop()
    for (const { timer } of this.#held.values()) timer.cancel()
  }

  async #renew(): Promise<void> {
    const { placement, clock, changed } = this.#options
    const intervalMs = Math.min(...this.#assigned().map(([, { leaseMs }]) => leaseMs)) / renewalsPerLease
    if (intervalMs === Infinity) return
    this.#loop.trigger(intervalMs)
    const read = new Freshness(clock)
    await read.confirm(() => placement.barrier(Math.ceil(2 * intervalMs)))
    if (this.#isStopped) return
    const assigned = this.#assigned()
    for (const [server, { epoch, leaseMs }] of assigned) {
      this.#held.get(server)?.timer.cancel()
      const timer = clock.after(Math.max(0, leaseMs - read.ageMs), () => {
        this.#held.delete(server)
        changed([server])
      })
      this.#held.set(server, { epoch, leaseMs, read, timer })
    }
    changed(assigned.map(([server]) => server))
  }

  #assigned(): (readonly [string, Assignment])[] {
    const { placement, node } = this.#options
    return placement.tables.placements
      .entries()
      .flatMap(([server, { assignments }]) =>
        assignments
          .filter((each) => each.node === node && each.leaseMs > 0 && isCounted(each))
          .map((each) => [server, each] as const),
      )
  }
}

export type LeaseOptions = LoopPorts & {
  readonly node: string
  readonly placement: ModuleHandle<typeof placementState>
  /** The leases of these servers were granted, renewed or have ended. */
  readonly changed: (servers: readonly string[]) => void
}

/** `read` is the latest read that found the assignment. */
type Lease = { readonly epoch: number; readonly leaseMs: number; readonly read: Freshness; readonly timer: Timer }

const renewalsPerLease = 5

/** A process that is still running this long after its lease ended gets SIGKILL. */
export const killAfterLeaseMs = 1000

/** Allows for 5 % clock drift, for the kill, and for one second of delay on the lease holder. */
export function leaseWaitMs(leaseMs: number): number {
  return leaseMs === 0 ? 0 : leaseMs * 1.05 + killAfterLeaseMs + 1000
}
