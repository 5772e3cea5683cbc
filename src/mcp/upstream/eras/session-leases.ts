import type { SessionId } from '../../../model/ids.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import type { CallListener } from '../../calls/call.ts'

/**
 * The legacy sessions that stand in for one kind of stateless client. A server-initiated request often does not say
 * which call it belongs to, so a call that may receive one leases a session for itself.
 */
export class SessionLeases {
  /** In order of creation. Sequential calls always get the first one. */
  readonly sessions: [PooledSession, ...PooledSession[]]
  readonly #options: LeaseOptions
  readonly #waiting = new Set<(session: PooledSession | null) => void>()
  #growth: Timer | null = null
  #mayGrow = true

  constructor(options: LeaseOptions) {
    this.#options = options
    this.sessions = [this.#create()]
  }

  /** Null if the call was cancelled or no session became free in time. */
  lease(
    holder: CallListener,
    timeoutMs: number,
    cancelled: AbortSignal,
  ): PooledSession | Promise<PooledSession | null> {
    const free = this.sessions.find((session) => session.holder === null)
    if (free !== undefined) {
      free.holder = holder
      return free
    }
    return new Promise((resolve) => {
      const grant = (session: PooledSession | null): void => {
        timer.cancel()
        cancelled.removeEventListener('abort', giveUp)
        this.#waiting.delete(grant)
        if (session !== null) session.holder = holder
        this.#scheduleGrowth()
        resolve(session)
      }
      const giveUp = (): void => grant(null)
      const timer = this.#options.clock.after(timeoutMs, giveUp)
      cancelled.addEventListener('abort', giveUp)
      this.#waiting.add(grant)
      this.#scheduleGrowth()
    })
  }

  release(session: PooledSession): void {
    session.holder = null
    const [next] = this.#waiting
    next?.(session)
  }

  /** The session's connection does not open. It is never leased again, and no further one is tried. */
  retire(session: PooledSession): void {
    session.holder = nobody
    this.#mayGrow = false
    this.#scheduleGrowth()
  }

  close(): void {
    for (const grant of this.#waiting) grant(null)
  }

  /** Grows one session at a time, so that a burst of short calls does not start a process for each. */
  #scheduleGrowth(): void {
    const { clock, growthMs, sizeMax } = this.#options
    if (this.#waiting.size === 0 || !this.#mayGrow || this.sessions.length >= sizeMax) {
      this.#growth?.cancel()
      this.#growth = null
      return
    }
    this.#growth ??= clock.after(growthMs, () => {
      const session = this.#create()
      this.#growth = null
      this.sessions.push(session)
      this.release(session)
    })
  }

  #create(): PooledSession {
    const session = { id: this.#options.random.uuid() as SessionId, holder: null }
    this.#options.created(session)
    return session
  }
}

export type PooledSession = { readonly id: SessionId; holder: CallListener | null }

type LeaseOptions = {
  readonly sizeMax: number
  readonly growthMs: number
  readonly clock: Clock
  readonly random: Random
  readonly created: (session: PooledSession) => void
}

const nobody: CallListener = { onEvent: () => undefined, hasCaller: false }
