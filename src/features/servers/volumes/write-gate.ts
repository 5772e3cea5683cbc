/** Lets writing calls run together, and keeps them apart from the reading of a checkpoint. */
import { deferred, type Deferred } from '../../../std/deferred.ts'

export class WriteGate {
  #writers = 0
  /** Set while the gate is closed. */
  #reopened: Deferred<void> | null = null
  #idle: Deferred<void> | null = null

  get hasWriters(): boolean {
    return this.#writers > 0
  }

  /** Returns null if the caller may write now, and must call `leave` later. Otherwise: when to try again. */
  tryEnter(): Promise<void> | null {
    if (this.#reopened !== null) return this.#reopened.promise
    this.#writers += 1
    return null
  }

  leave(): void {
    this.#writers -= 1
    if (this.#writers === 0) this.#idle?.resolve()
  }

  /** Holds new writers back. Resolves when the last one has left. */
  close(): Promise<void> {
    this.#reopened ??= deferred()
    this.#idle = deferred()
    if (this.#writers === 0) this.#idle.resolve()
    return this.#idle.promise
  }

  open(): void {
    this.#reopened?.resolve()
    this.#reopened = null
  }
}
