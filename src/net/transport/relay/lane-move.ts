/**
 * Moves an open lane from a relayed connection to a direct one. No frame is lost or reordered, so the lane's users
 * notice nothing. Closing and redialing would fail the calls that cannot be resumed, and every pending RPC.
 *
 * Each end sends on the new connection as soon as that opens, but reads it only after the last frame of the old one,
 * `lane-moved`. The new connection opens last at its dialer. So that end sends the mark first, and the other answers
 * with its own. If either connection breaks before the mark arrives, the lane closes as usual.
 */
import { frameTypes } from '../../wire/frame-types.ts'
import type { Contender } from '../open-lanes.ts'

export class LaneMove {
  readonly from: Contender
  readonly to: Contender

  constructor(from: Contender, to: Contender) {
    this.from = from
    this.to = to
  }

  /** The new connection has opened. */
  begin(): void {
    this.to.hold()
    if (this.to.role === 'dialer') this.from.sendMark(frameTypes['lane-moved'])
  }

  /** The peer's mark has arrived on the old connection. */
  finish(): void {
    if (this.to.role === 'dialer') this.from.terminate()
    else this.from.sendMark(frameTypes['lane-moved'])
    this.to.release()
  }

  abort(): void {
    this.from.terminate()
    this.to.terminate()
  }
}
