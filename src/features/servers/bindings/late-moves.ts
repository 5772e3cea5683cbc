/**
 * A binding says which node has a caller's state at a server (bindings.ts). A node that is cut off can move a binding
 * to itself, but commits the move only later. Until then, the client can still write to its former process through the
 * other nodes. The former node reports those writes when it learns of the move, but it remembers them only in memory.
 * If it has stopped meanwhile, nobody knows of them. In that case this file has the client told again that its state
 * was lost.
 */
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'

export type LateMovesOptions = {
  readonly clock: Clock
  /** The generation that the replicated state has for a member. */
  readonly knownGeneration: (node: string) => number | undefined
  /** The generation of the process at the other end of the link, if there is a link. */
  readonly linkedGeneration: (node: string) => number | undefined
}

type Move = { readonly former: string; readonly generation: number | undefined; readonly beganAt: number }

export const lateCommitMs = 1000
/** After a partition, the link to the former node can return later than the one to the leader. */
const relinkMs = 5000
const pollMs = 100
/** Beyond it, the oldest move is forgotten. */
const movesMax = 100_000

export class LateMoves {
  readonly #options: LateMovesOptions
  readonly #uncommitted = new Map<string, Move>()
  readonly #stopped = new AbortController()

  constructor(options: LateMovesOptions) {
    this.#options = options
  }

  /** This node serves a binding that the cluster still has on the former node. */
  began(key: string, former: string): void {
    const { clock, knownGeneration } = this.#options
    if (this.#uncommitted.has(key)) return
    this.#uncommitted.set(key, { former, generation: knownGeneration(former), beganAt: clock.monotonic() })
    if (this.#uncommitted.size > movesMax) this.abandoned(this.#uncommitted.keys().next().value ?? '')
  }

  abandoned(key: string): void {
    this.#uncommitted.delete(key)
  }

  committed(key: string, repeatNotification: () => void): void {
    const move = this.#uncommitted.get(key)
    this.#uncommitted.delete(key)
    if (move !== undefined && this.#options.clock.monotonic() - move.beganAt > lateCommitMs)
      void this.#confirm(move, repeatNotification)
  }

  stop(): void {
    this.#stopped.abort()
  }

  /** Repeats the notification unless the former node is still the same process as when the move began. */
  async #confirm({ former, generation }: Move, repeatNotification: () => void): Promise<void> {
    const { clock, linkedGeneration } = this.#options
    for (let waitedMs = 0; waitedMs < relinkMs && linkedGeneration(former) === undefined; waitedMs += pollMs)
      await pause(pollMs, { clock, signal: this.#stopped.signal })
    const hasLasted = generation !== undefined && linkedGeneration(former) === generation
    if (!hasLasted && !this.#stopped.signal.aborted) repeatNotification()
  }
}
