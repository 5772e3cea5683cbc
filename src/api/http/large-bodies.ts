/** Bounds what large request bodies cost together. Small ones pass freely, so an operator is never locked out. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { setImmediate as afterIo } from 'node:timers/promises'
import { OperatingError } from '../../model/operating-error.ts'
import { heapShare } from '../../std/heap-share.ts'

export const smallBodyBytes = 64 * 1024

/** The memory that one request holds until its response ends. */
export type BodyAllowance = {
  /** Throws `overloaded`. */
  take(bytes: number): void
  /** Resolves when the event loop has run since the previous large body's turn. */
  turn(): Promise<void>
}

export class LargeBodies {
  readonly #bytesMax: number
  #bytes = 0
  #lastTurn: Promise<void> = Promise.resolve()

  constructor(bytesMax = heapShare(1 / 6, 512 * 1024 * 1024)) {
    this.#bytesMax = bytesMax
  }

  allowanceFor(incoming: IncomingMessage, outgoing: ServerResponse): BodyAllowance {
    let taken = 0
    let held = 0
    const release = (): void => {
      this.#bytes -= held
      held = 0
    }
    return {
      take: (bytes) => {
        taken += bytes
        if (taken <= 4 * smallBodyBytes || outgoing.closed || incoming.socket.destroyed) return
        if (held === 0) outgoing.once('close', release)
        this.#bytes += taken - held
        held = taken
        // A request that is alone is always admitted, so every body within the limits can be sent.
        if (this.#bytes <= this.#bytesMax || this.#bytes === held) return
        release()
        const message = `large request bodies exceed the limit of ${this.#bytesMax} bytes in memory together; retry later`
        throw new OperatingError('overloaded', message, { retry: 'after' })
      },
      turn: () => (this.#lastTurn = this.#lastTurn.then(() => afterIo()).then(() => afterIo())),
    }
  }
}
