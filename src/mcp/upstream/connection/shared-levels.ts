import type { SessionId } from '../../../model/ids.ts'
import { logLevels, type LogLevel } from '../../../model/log-level.ts'

/**
 * The log levels of the sessions that share a connection. The server is set to the most verbose level requested, and
 * messages are filtered per session. Once any session sets a level, the others default to `info`, so the server is
 * never set to a quieter level than that.
 */
export class SharedLevels {
  readonly #levels = new Map<SessionId, { readonly level: LogLevel; readonly recorded: LogLevel | null }>()
  /** The number of sessions at each level. */
  readonly #counts = logLevels.map(() => 0)

  /** Sets the session's level. `recorded` is the level in its replicated record, which may lag behind. */
  set(session: SessionId, level: LogLevel, recorded: LogLevel | null): void {
    this.remove(session)
    this.#levels.set(session, { level, recorded })
    this.#count(level, 1)
  }

  /** Adopts a change in the session's record. The level may have been set on another node or before a restart. */
  learn(session: SessionId, recorded: LogLevel | null): void {
    const known = this.#levels.get(session)
    if (recorded === (known?.recorded ?? null) || recorded === null) return
    this.set(session, recorded, recorded)
  }

  get(session: SessionId): LogLevel | null {
    return this.#levels.get(session)?.level ?? null
  }

  remove(session: SessionId): void {
    const known = this.#levels.get(session)
    if (known === undefined) return
    this.#levels.delete(session)
    this.#count(known.level, -1)
  }

  /** The level that the server must be set to, or null if no session has set one. */
  get wanted(): LogLevel | null {
    if (this.#levels.size === 0) return null
    const lowestRequested = this.#counts.findIndex((count) => count > 0)
    return logLevels[Math.min(lowestRequested, logLevels.indexOf(defaultLevel))] ?? null
  }

  /** Whether the session receives a message of this level. `isSet`: the server's level has been set. */
  passes(session: SessionId, level: LogLevel, isSet: boolean): boolean {
    const own = this.get(session) ?? (isSet ? defaultLevel : null)
    return own === null || logLevels.indexOf(level) >= logLevels.indexOf(own)
  }

  #count(level: LogLevel, by: 1 | -1): void {
    const at = logLevels.indexOf(level)
    this.#counts[at] = (this.#counts[at] ?? 0) + by
  }
}

const defaultLevel: LogLevel = 'info'
