/** What process-conflicts.ts knows about one running process: its locks and ports, and the tools that have run in it. */
import type { Clock } from '../../../std/clock.ts'
import type { LockOrPort, LocksAndPorts } from '../../../std/os/locks-and-ports.ts'
import { isBound } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { failureTextOf } from '../connection/refused-questions.ts'
import type { ConnectionLoop } from './connection-loop.ts'

export class WatchedProcess {
  readonly held: LocksAndPorts
  readonly #loop: ConnectionLoop
  readonly #clock: Clock
  /** The tools and other methods that have succeeded, so that the process has whatever they need. */
  readonly #succeeded = new Set<string>()
  /** When it was first seen to have each fixed lock or port between calls. */
  #idleSince = new Map<string, number>()
  #firstCallAt = -Infinity
  /** A task, or a call that was cancelled or has timed out, may be running until then. */
  #busyUntil = -Infinity

  constructor(loop: ConnectionLoop, held: LocksAndPorts, clock: Clock) {
    this.#loop = loop
    this.held = held
    this.#clock = clock
  }

  /** Whether the call may need a lock or a port that the process does not have yet. */
  isFirst(call: Call): boolean {
    return dependsOnState(call) && !this.#succeeded.has(nameOf(call))
  }

  noteFirstCall(): void {
    this.#firstCallAt = this.#clock.monotonic()
  }

  /** Whether a first call has only just begun, and so may be about to take one. */
  get isSettling(): boolean {
    return this.#loop.callers > 0 && this.#clock.monotonic() < this.#firstCallAt + settleMs
  }

  /** Returns true for the first success of a tool. */
  noteOutcome(call: Call, outcome: Outcome): boolean {
    if (outcome.kind === 'cancelled' || outcome.kind === 'unknown' || (call.method === 'tools/call' && isBound(call)))
      this.#busyUntil = this.#clock.monotonic() + unseenWorkMs
    if (outcome.kind !== 'result' || !this.isFirst(call) || failureTextOf(outcome) !== '') return false
    if (this.#loop.callers === 0) this.#firstCallAt = -Infinity
    return this.#succeeded.size < succeededMax && Boolean(this.#succeeded.add(nameOf(call)))
  }

  /**
   * The fixed locks and ports that it has taken since its start. One is `kept` if the process had it between calls too,
   * a while ago. Any other may be a lock that processes take in turn.
   */
  sample(): { fixed: LockOrPort[]; kept: LockOrPort | undefined } {
    const now = this.#clock.monotonic()
    const fixed = this.held.taken().filter(({ isFixed }) => isFixed)
    const since = this.#loop.callers === 0 && now >= this.#busyUntil ? now : Infinity
    this.#idleSince = new Map(fixed.map(({ name }) => [name, Math.min(since, this.#idleSince.get(name) ?? since)]))
    return { fixed, kept: fixed.find(({ name }) => (this.#idleSince.get(name) ?? now) <= now - settleMs) }
  }
}

const nameOf = (call: Call): string => toolNameOf(call) ?? call.method

const settleMs = 1000
const unseenWorkMs = 600_000
/** Beyond that many tools, the node only looks for locks more often. */
const succeededMax = 1000
