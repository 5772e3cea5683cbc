import { sessionCheckMs } from '../../../mcp/upstream/server/server-slot.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Clock, Timer } from '../../../std/clock.ts'

/** Replicas that this node is no longer meant to run, and keeps for the sessions that are pinned to them. */
export class Retirements {
  readonly #options: RetirementOptions
  readonly #retiring = new Map<ServerName, { endsAt: number; lastSessionAt: number; timer: Timer }>()

  constructor(options: RetirementOptions) {
    this.#options = options
  }

  /** Whether the replica should stay for now. The shortest `limitMs` that was ever given applies. */
  keeps(name: ServerName, limitMs: number): boolean {
    const { clock, hasSessions, recheck } = this.#options
    const nowMs = clock.monotonic()
    const known = this.#retiring.get(name)
    const sessions = hasSessions(name)
    const endsAt = Math.min(known?.endsAt ?? Infinity, nowMs + limitMs)
    const lastSessionAt = sessions === true ? nowMs : (known?.lastSessionAt ?? nowMs)
    this.cancel(name)
    if (sessions === null || nowMs >= endsAt || nowMs - lastSessionAt >= pinDelayMs) return false
    this.#retiring.set(name, { endsAt, lastSessionAt, timer: clock.after(sessionCheckMs, () => recheck(name)) })
    return true
  }

  cancel(name: ServerName): void {
    this.#retiring.get(name)?.timer.cancel()
    this.#retiring.delete(name)
  }

  stop(): void {
    for (const name of this.#retiring.keys()) this.cancel(name)
  }
}

export type RetirementOptions = {
  readonly clock: Clock
  /** Null if no live session has used the replica. */
  readonly hasSessions: (name: ServerName) => boolean | null
  readonly recheck: (name: ServerName) => void
}

/** A pin is replicated shortly after the session's first result. */
const pinDelayMs = 500
