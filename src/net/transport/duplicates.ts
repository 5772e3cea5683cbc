/**
 * Lets a node outlast a copy of itself. A peer keeps the process that it is linked to, and refuses another with the same
 * id. But a short pause of the original ends its links, and the copy could take them.
 */
import type { PeerHello } from '../../model/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Clock, Timer } from '../../std/clock.ts'

type Reservation = { readonly boot: string; readonly timer: Timer; readonly waiting: (() => void)[] }

/** The peer's side: a process that has fallen silent keeps its id for a moment. One that has exited does not. */
export class IdReservations {
  readonly #clock: Clock
  readonly #reservedMs: number
  readonly #reservations = new Map<NodeId, Reservation>()

  constructor(clock: Clock, reservedMs: number) {
    this.#clock = clock
    this.#reservedMs = reservedMs
  }

  reserve({ node, boot }: PeerHello): void {
    if (this.#reservations.has(node)) return
    const timer = this.#clock.after(this.#reservedMs, () => this.end(node))
    this.#reservations.set(node, { boot, timer, waiting: [] })
  }

  /** Whether the id is reserved for another process. If so, `retry` is called when that returns, or its time is up. */
  defers({ node, boot }: PeerHello, retry: () => void): boolean {
    const reservation = this.#reservations.get(node)
    if (reservation === undefined || reservation.boot === boot) return false
    reservation.waiting.push(retry)
    return true
  }

  end(node: NodeId): void {
    const reservation = this.#reservations.get(node)
    this.#reservations.delete(node)
    reservation?.timer.cancel()
    for (const retry of reservation?.waiting ?? []) retry()
  }

  stop(): void {
    for (const { timer } of this.#reservations.values()) timer.cancel()
  }
}

/**
 * The refused side. A process that never had a link stops at once. One that had may be the original, whose copy is about
 * to stop. It keeps dialing, and stops unless each peer that has refused it admits it in time.
 */
export class DuplicateRefusals {
  readonly #clock: Clock
  readonly #graceMs: number
  readonly #deadlines = new Map<NodeId, Timer>()
  #hadLink = false

  constructor(clock: Clock, graceMs: number) {
    this.#clock = clock
    this.#graceMs = graceMs
  }

  /** Whether this process goes on for now. */
  tolerates(peer: NodeId, expired: () => void): boolean {
    if (this.#hadLink && !this.#deadlines.has(peer))
      this.#deadlines.set(peer, this.#clock.after(this.#graceMs, expired))
    return this.#hadLink
  }

  admitted(peer: NodeId): void {
    this.#hadLink = true
    this.#deadlines.get(peer)?.cancel()
    this.#deadlines.delete(peer)
  }

  stop(): void {
    for (const timer of this.#deadlines.values()) timer.cancel()
  }
}

export function duplicateError(node: NodeId): OperatingError {
  return new OperatingError(
    'duplicate-node',
    `a live process with the node id ${node} is already connected; stop one of the two or change its node.id; if both have stopped, run "quorate node replace ${node}" on a member, and start one with an empty node.dataDir`,
  )
}
