/** What the node knows about one running process of a shared server: its locks and ports, and the tools that it has run. */
import type { Clock } from '../../../std/clock.ts'
import type { LockOrPort, LocksAndPorts } from '../../../std/os/locks-and-ports.ts'
import { isBound } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { failureTextOf } from '../connection/refused-questions.ts'
import type { ConnectionLoop } from './connection-loop.ts'

export class WatchedProcess {
  readonly loop: ConnectionLoop
  /** What it has taken since its start, as of the last `scan`. */
  taken: readonly LockOrPort[] = []
  readonly #held: LocksAndPorts
  readonly #clock: Clock
  /** The tools and other methods that have succeeded, so that the process has whatever they need. */
  readonly #succeeded = new Set<string>()
  /** When it was first seen to have each of them between calls. */
  #idleSince = new Map<string, number>()
  #firstCallAt = -Infinity
  /** A task, or a call that was cancelled or has timed out, may be running until then. */
  #busyUntil = -Infinity

  constructor(loop: ConnectionLoop, held: LocksAndPorts, clock: Clock) {
    this.loop = loop
    this.#held = held
    this.#clock = clock
  }

  get all(): LockOrPort[] {
    return [...this.#held.atStart, ...this.taken]
  }

  get isIdle(): boolean {
    return this.loop.callers === 0 && this.#clock.monotonic() >= this.#busyUntil
  }

  /** Whether a first call has only just begun, and so may be about to take a lock or a port. */
  get isSettling(): boolean {
    return this.loop.callers > 0 && this.#clock.monotonic() < this.#firstCallAt + settleMs
  }

  /** A database that stays open between calls. Any other may be one that processes open in turn. */
  get keptDatabase(): LockOrPort | undefined {
    const before = this.#clock.monotonic() - settleMs
    return this.taken.find(({ kind, name }) => kind === 'database' && (this.#idleSince.get(name) ?? Infinity) <= before)
  }

  scan(): readonly LockOrPort[] {
    const since = this.isIdle ? this.#clock.monotonic() : Infinity
    this.taken = this.#held.taken()
    this.#idleSince = new Map(this.taken.map(({ name }) => [name, Math.min(since, this.#idleSince.get(name) ?? since)]))
    return this.taken
  }

  /** Whether the call may need a lock or a port that the process does not have yet. */
  isFirst(call: Call): boolean {
    return dependsOnState(call) && !this.#succeeded.has(nameOf(call))
  }

  noteFirstCall(): void {
    this.#firstCallAt = this.#clock.monotonic()
  }

  noteOutcome(call: Call, outcome: Outcome): void {
    if (outcome.kind === 'cancelled' || outcome.kind === 'unknown' || (call.method === 'tools/call' && isBound(call)))
      this.#busyUntil = this.#clock.monotonic() + unseenWorkMs
    if (outcome.kind !== 'result' || !this.isFirst(call) || failureTextOf(outcome) !== '') return
    if (this.loop.callers === 0) this.#firstCallAt = -Infinity
    if (this.#succeeded.size >= succeededMax) return
    this.#succeeded.add(nameOf(call))
    this.scan()
  }
}

const nameOf = (call: Call): string => toolNameOf(call) ?? call.method

const settleMs = 1000
const unseenWorkMs = 600_000
/** Beyond that many tools, the node only looks for locks more often. */
const succeededMax = 1000
