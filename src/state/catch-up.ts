/**
 * Tracks whether this node has caught up with the cluster since it started. Until then, its state may miss changes made
 * while it was down. The check is a linearizable read because, unlike a write, that needs no disk space.
 */
export class CatchUp {
  readonly #options: CatchUpOptions
  #isDone = false
  #isReading = false

  constructor(options: CatchUpOptions) {
    this.#options = options
  }

  get isDone(): boolean {
    return this.#isDone
  }

  /** Called on every Raft status update, at least once a second, which also retries a failed read. */
  async check(): Promise<void> {
    const { hasLeader, read, done } = this.#options
    if (this.#isDone || this.#isReading || !hasLeader()) return
    this.#isReading = true
    this.#isDone = await read(readTimeoutMs).then(
      () => true,
      () => false,
    )
    this.#isReading = false
    if (this.#isDone) done()
  }
}

export type CatchUpOptions = {
  readonly hasLeader: () => boolean
  /** Resolves when the state holds everything that was committed before the call. */
  readonly read: (timeoutMs: number) => Promise<void>
  /** Called once. */
  readonly done: () => void
}

const readTimeoutMs = 5000
