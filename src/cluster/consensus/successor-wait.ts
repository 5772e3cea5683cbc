import type { Clock, Timer } from '../../std/clock.ts'
import type { RaftStatus } from '../raft/effects.ts'

/** A stopping leader's wait for its successor. It ends when another node leads, or on timeout. */
export class SuccessorWait {
  readonly #options: { readonly clock: Clock; readonly timeoutMs: number }
  #waiting: { readonly over: PromiseWithResolvers<void>; readonly timer: Timer } | null = null

  constructor(options: { readonly clock: Clock; readonly timeoutMs: number }) {
    this.#options = options
  }

  begin(): Promise<void> {
    const { clock, timeoutMs } = this.#options
    const over = Promise.withResolvers<void>()
    this.#waiting = { over, timer: clock.after(timeoutMs, () => this.end()) }
    return over.promise
  }

  raftChanged({ role, leader }: RaftStatus): void {
    if (role !== 'leader' && leader !== null) this.end()
  }

  end(): void {
    this.#waiting?.timer.cancel()
    this.#waiting?.over.resolve()
    this.#waiting = null
  }
}
