/**
 * Limits how much is read from a server in one event loop tick. Without it, a server that sends continuously or
 * floods short messages would starve all other work.
 */
export class TurnBudget {
  #takenBytes = 0

  /** Returns true if the reader must yield until the next tick. */
  take(piece: Uint8Array): boolean {
    this.#takenBytes += piece.length + pieceBytes
    if (this.#takenBytes < turnBytes) return false
    this.#takenBytes = 0
    return true
  }
}

const turnBytes = 64 * 1024
/** The approximate fixed cost of a chunk, expressed in bytes. */
const pieceBytes = 100
