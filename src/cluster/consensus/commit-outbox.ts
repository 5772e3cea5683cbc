import type { Clock, Timer } from '../../std/clock.ts'
import type { Entry } from '../raft/entry.ts'
import type { NodeId } from '../../model/ids.ts'
import { committedHoldMs, heldEntriesMax } from './limits.ts'

/**
 * Batches committed entries for the main thread. An entry that this node proposed flushes the batch at once, because a
 * caller is waiting for it. So does the first entry after a quiet spell. Others are held briefly, so that a follower
 * does not wake for every write in a busy cluster. Call `flush` before posting any other message that depends on the
 * log.
 */
export class CommitOutbox {
  readonly #options: CommitOutboxOptions
  /** The prefix of this node's proposal ids. Nothing is held until it is known. */
  #ownPrefix = ''
  #held: Entry[] = []
  #timer: Timer | undefined
  #postedAtMs = -Infinity

  constructor(options: CommitOutboxOptions) {
    this.#options = options
  }

  start(self: NodeId): void {
    this.#ownPrefix = `${self}.`
  }

  add(entries: readonly Entry[]): void {
    for (const entry of entries) this.#held.push(entry)
    const isWaitedFor = entries.some(({ id }) => id.startsWith(this.#ownPrefix))
    const { clock } = this.#options
    const holdMs = this.#postedAtMs + committedHoldMs - clock.monotonic()
    if (isWaitedFor || holdMs <= 0 || this.#held.length >= heldEntriesMax) this.flush()
    else this.#timer ??= clock.after(holdMs, () => this.flush())
  }

  flush(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.#held.length === 0) return
    const entries = this.#held
    this.#held = []
    this.#postedAtMs = this.#options.clock.monotonic()
    this.#options.post(entries)
  }

  /** Discards held entries. */
  end(): void {
    this.#timer?.cancel()
    this.#held = []
  }
}

export type CommitOutboxOptions = {
  readonly clock: Clock
  readonly post: (entries: readonly Entry[]) => void
}
