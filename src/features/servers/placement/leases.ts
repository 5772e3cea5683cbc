import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Timer } from '../../../std/clock.ts'
import { Freshness } from '../../../state/freshness.ts'
import { within } from '../../../std/within.ts'
import { isCounted, type Assignment } from './core/model.ts'
import type { placementState } from './state.ts'

/**
 * This node's leases on exclusive replicas. An exclusive replica must have stopped before its successor starts, even if
 * its node is cut off. So it runs only while its node holds a lease.
 *
 * A lease runs from the start of a linearizable read that still finds the assignment. Such a read began before any
 * revocation was committed, so a leader that waits `leaseWaitMs` after seeing a revocation has outlasted the lease.
 * Renewals write nothing to the log, and clocks need not agree.
 *
 * A server with a volume also has a much shorter read lease, from the same reads. Its commits are fenced, so a replaced
 * process can do harm only by answering from old data. When the read lease lapses, calls wait for a renewal and the
 * process keeps running. A leader therefore waits only `readLeaseWaitMs` to replace such a server on a node that is
 * down.
 */
export class Leases {
  readonly #options: LeaseOptions
  readonly #loop: ReconcileLoop
  readonly #held = new Map<string, Lease>()
  /** Resolves at the next renewal, if calls are waiting for one. */
  #renewed: PromiseWithResolvers<void> | null = null
  #isStopped = false

  constructor(options: LeaseOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#renew(), options)
    options.placement.watch(() => this.#loop.trigger())
    this.#loop.trigger()
  }

  /** Once it is 0, it stays so until a renewal announces the lease again, even if the wall clock is set back. */
  remainingMs(server: string, epoch: number): number {
    const lease = this.#held.get(server)
    if (lease?.epoch !== epoch) return 0
    const leftMs = lease.leaseMs - lease.read.ageMs
    lease.hasEnded ||= leftMs <= 0
    return lease.hasEnded ? 0 : leftMs
  }

  /**
   * Whether a call that has just arrived may be answered here. The answer then includes every write that was
   * acknowledged before the call, however long the server takes.
   */
  mayAnswer(server: string): boolean {
    return this.#readAgeMs(server) < readLeaseMs
  }

  /**
   * Waits for a renewal, as during an election. Resolves to false if there is none in time, or if the server has moved.
   */
  async awaitReadLease(server: string, timeoutMs: number, cancelled: AbortSignal): Promise<boolean> {
    const { clock } = this.#options
    const arrivedAt = clock.monotonic()
    for (;;) {
      const waitedMs = clock.monotonic() - arrivedAt
      // The lease must hold at some moment since the call arrived, so even a slow read is enough.
      if (this.#readAgeMs(server) - waitedMs < readLeaseMs) return true
      if (this.#isStopped || this.#assignmentOf(server) === undefined) return false
      const { promise } = (this.#renewed ??= Promise.withResolvers())
      this.#loop.trigger()
      const ms = Math.min(timeoutMs, renewalWaitMs) - waitedMs
      if ((await within(promise, { clock, ms, cancelled })) === 'late') return false
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#wake()
    this.#loop.stop()
    for (const { timer } of this.#held.values()) timer.cancel()
  }

  async #renew(): Promise<void> {
    const { placement, clock, changed, hasVolume } = this.#options
    const intervalMs = Math.min(...this.#assigned().map(([, { leaseMs }]) => leaseMs)) / renewalsPerLease
    if (intervalMs === Infinity) return this.#wake()
    const hasReadLease = this.#assigned().some(([server]) => hasVolume(server))
    this.#loop.trigger(hasReadLease ? Math.min(intervalMs, readLeaseMs / renewalsPerReadLease) : intervalMs)
    const read = new Freshness(clock)
    await read.confirm(() => placement.barrier(Math.ceil(2 * intervalMs)))
    if (this.#isStopped) return
    const assigned = this.#assigned()
    const granted = assigned.filter(([server, { epoch }]) => this.remainingMs(server, epoch) === 0)
    for (const [server, { epoch, leaseMs }] of assigned) {
      this.#held.get(server)?.timer.cancel()
      const timer = clock.after(Math.max(0, leaseMs - read.ageMs), () => {
        this.#held.delete(server)
        changed([server])
      })
      this.#held.set(server, { epoch, leaseMs, read, timer, hasEnded: false })
    }
    if (granted.length > 0) changed(granted.map(([server]) => server))
    this.#wake()
  }

  #wake(): void {
    this.#renewed?.resolve()
    this.#renewed = null
  }

  #readAgeMs(server: string): number {
    const lease = this.#held.get(server)
    return lease !== undefined && lease.epoch === this.#assignmentOf(server)?.epoch ? lease.read.ageMs : Infinity
  }

  #assignmentOf(server: string): Assignment | undefined {
    const { placement, node } = this.#options
    const { assignments = [] } = placement.tables.placements.get(server) ?? {}
    return assignments.find((each) => each.node === node && each.leaseMs > 0 && isCounted(each))
  }

  #assigned(): (readonly [string, Assignment])[] {
    return this.#options.placement.tables.placements.keys().flatMap((server) => {
      const assignment = this.#assignmentOf(server)
      return assignment === undefined ? [] : [[server, assignment] as const]
    })
  }
}

export type LeaseOptions = LoopPorts & {
  readonly node: string
  readonly placement: ModuleHandle<typeof placementState>
  readonly hasVolume: (server: string) => boolean
  /** The leases of these servers were granted or have ended. */
  readonly changed: (servers: readonly string[]) => void
}

/** `read` is the latest read that found the assignment. */
type Lease = {
  readonly epoch: number
  readonly leaseMs: number
  readonly read: Freshness
  readonly timer: Timer
  hasEnded: boolean
}

const renewalsPerLease = 5

export const readLeaseMs = 1000
const renewalsPerReadLease = 3
/** How long a call waits for a lapsed read lease: enough for an election that needs a second round. */
export const renewalWaitMs = 5000
/** Allows for 5 % clock drift. A delay on the holder does no harm, because each call checks the lease. */
export const readLeaseWaitMs = readLeaseMs * 1.05

/** How long a volume waits for a node that has not started again with the others. */
export const lateStartWaitMs = 30_000

/** A process that is still running this long after its lease ended gets SIGKILL. */
export const killAfterLeaseMs = 1000

/** Allows for 5 % clock drift, for the kill, and for one second of delay on the lease holder. */
export function leaseWaitMs(leaseMs: number): number {
  return leaseMs === 0 ? 0 : leaseMs * 1.05 + killAfterLeaseMs + 1000
}
