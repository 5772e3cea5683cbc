import type { Clock, Timer } from '../../../std/clock.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { GatewayLimits } from '../shared/limits.ts'
import { LocalSession } from './local-session.ts'
import type { SessionRef } from './local-session.ts'
import type { ClusterSessions } from '../shared/sessions-port.ts'

/**
 * The live sessions that have been used on this node. The cluster's session limit bounds their number. Sessions with an
 * open request or stream are touched periodically, long before they would expire.
 */
export class LocalSessions {
  readonly #byId = new Map<SessionId, LocalSession>()
  readonly #options: LocalSessionsOptions
  readonly #unsubscribe: () => void
  #sweep: Timer

  constructor(options: LocalSessionsOptions) {
    this.#options = options
    this.#unsubscribe = options.sessions.onEnded((ids) => {
      for (const id of ids) this.end(id)
    })
    this.#sweep = this.#armSweep()
  }

  /** Created on first use, or when an HTTP+SSE stream opens before `initialize`. */
  of(record: SessionRef): LocalSession {
    let session = this.#byId.get(record.id)
    if (session === undefined) {
      session = new LocalSession(record)
      this.#byId.set(record.id, session)
    }
    return session
  }

  /** Drops a session that was never initialized. */
  forget(session: LocalSession): void {
    if (this.#byId.get(session.id) === session) this.#byId.delete(session.id)
  }

  find(id: SessionId): LocalSession | undefined {
    return this.#byId.get(id)
  }

  all(): Iterable<LocalSession> {
    return this.#byId.values()
  }

  /** The number of notification streams on this node. */
  get listening(): number {
    let count = 0
    for (const session of this.#byId.values()) if (session.isListening) count += 1
    return count
  }

  /** Ends the local requests and streams. The sessions themselves continue. */
  abandon(): void {
    for (const session of this.#byId.values()) session.abandon()
    this.#byId.clear()
  }

  stop(): void {
    this.#sweep.cancel()
    this.#unsubscribe()
    this.abandon()
  }

  /** Drops a session that has ended or is about to. */
  end(id: SessionId): void {
    const session = this.#byId.get(id)
    if (session === undefined) return
    this.#byId.delete(id)
    session.close()
    this.#options.ended(session)
  }

  /** A session that is not initialized yet gets one sweep interval of grace. */
  #miss(session: LocalSession): void {
    if (session.isMissing) this.end(session.id)
    session.isMissing = true
  }

  #armSweep(): Timer {
    const { clock, sessions, limits } = this.#options
    const idleMs = Math.min(limits.sessionIdleMs, limits.sseSessionIdleMs)
    return clock.after(idleMs / touchesPerIdle, () => {
      for (const session of this.#byId.values())
        if (sessions.find(session.id) === undefined) this.#miss(session)
        else if (session.isListening || session.requests > 0) sessions.touch(session.id, 'still-open')
      this.#sweep = this.#armSweep()
    })
  }
}

export type LocalSessionsOptions = {
  readonly sessions: ClusterSessions
  readonly clock: Clock
  readonly limits: Pick<GatewayLimits, 'sessionIdleMs' | 'sseSessionIdleMs'>
  /** Called after an ended session's local state has been removed. */
  ended(session: LocalSession): void
}

/** Touches per idle timeout. There are enough that losing one does not expire the session. */
const touchesPerIdle = 8
