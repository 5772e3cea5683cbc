/**
 * How much of a server is read before the event loop turns. One that sends without end, or short messages faster than they are
 * looked at, would else be read for as long as it does so, and everybody else would wait.
 */
export class TurnBudget {
  #takenBytes = 0

  /** True: whoever reads has to rest until the next turn. */
  take(piece: Uint8Array): boolean {
    this.#takenBytes += piece.length + pieceBytes
    if (this.#takenBytes < turnBytes) return false
    this.#takenBytes = 0
    return true
  }
}

const turnBytes = 64 * 1024
/** What a piece costs besides, roughly, in bytes that are read meanwhile. */
const pieceBytes = 100
