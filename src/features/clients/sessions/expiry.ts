import type { Clock, Timer } from '../../../std/clock.ts'
import { sessionHeartbeatMs } from '../../../model/session-limits.ts'
import type { Command } from '../../cluster-state/command.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Log } from '../../../std/log/log.ts'
import type { LogTime } from '../../../state/log-time.ts'

/**
 * Makes sessions expire in an idle cluster. They expire by _log time_, the time that the Raft log's entries carry,
 * which advances only with a new entry. So when a session is due to expire, the leader proposes a command that does
 * nothing, even if log time is ahead of its clock. While sessions exist, it also proposes one each minute. A longer gap
 * in the log then shows an outage, which `SessionStore` does not count as a session's idle time.
 */
export class SessionExpiry {
  readonly #options: SessionExpiryOptions
  #timer: Timer | null = null
  #isStopped = false

  constructor(options: SessionExpiryOptions) {
    this.#options = options
  }

  start(): void {
    this.#timer = this.#options.clock.after(checkIntervalMs, () => void this.#check())
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  async #check(): Promise<void> {
    const { state, logTime, isLeader, propose, clock, log } = this.#options
    const endsAt = state.nextSessionEnd
    // Log time advances more slowly while it is ahead of the clock, so expiry can then take several entries.
    const now = Math.max(clock.now(), logTime.now())
    const dueAt = endsAt === null ? null : Math.min(endsAt, state.logTime + sessionHeartbeatMs)
    if (dueAt !== null && dueAt <= now && isLeader()) {
      await propose({ kind: 'session-touch', ids: [] }, proposeTimeoutMs).catch((error: unknown) =>
        log.debug('session-expiry-deferred', { error }),
      )
    }
    if (!this.#isStopped) this.start()
  }
}

export type SessionExpiryOptions = {
  readonly state: StateReader
  readonly logTime: LogTime
  readonly isLeader: () => boolean
  readonly propose: (command: Command, timeoutMs: number) => Promise<CommandResult>
  readonly clock: Clock
  readonly log: Log
}

const checkIntervalMs = 1000
const proposeTimeoutMs = 5000
