/**
 * Features assume that their commands are applied at `lowestFeatureLevel` or above. But the log of a new cluster begins
 * at level 1, and that of an older release has that release's level. So while the state is below that level, this gate
 * proposes the raise, and holds each proposal until a raise has been applied.
 *
 * The raise needs only a majority. A member that does not support it cannot connect to this node anyway.
 */
import { OperatingError } from '../model/operating-error.ts'
import type { Clock } from '../std/clock.ts'
import type { CommandResult } from './machine/result.ts'
import type { Proposal } from './proposals.ts'

export class LevelGate {
  readonly #ports: LevelGatePorts
  /** Oldest first. */
  readonly #held = new Set<() => void>()

  constructor(ports: LevelGatePorts) {
    this.#ports = ports
  }

  propose(proposal: Proposal): Promise<CommandResult> {
    const { isReached, propose, clock } = this.#ports
    if (isReached()) return propose(proposal)
    const deadline = clock.monotonic() + proposal.timeoutMs
    const leftMs = (): number => Math.max(1, Math.ceil(deadline - clock.monotonic()))
    return this.#hold(proposal.title, proposal.timeoutMs, () => propose({ ...proposal, timeoutMs: leftMs() }))
  }

  /** Resolves once the state is at the level. */
  async reach(title: string, timeoutMs: number): Promise<void> {
    if (!this.#ports.isReached()) await this.#hold(title, timeoutMs, () => undefined)
  }

  /** Each caller proposes a raise of its own, which gives it its time limit and its refusal. A repeat changes nothing. */
  #hold<Result>(title: string, timeoutMs: number, proceed: () => Result | Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const release = (): void => resolve(proceed())
      this.#held.add(release)
      this.#ports.raise(title, timeoutMs).catch((error: unknown) => {
        if (this.#held.delete(release)) reject(withoutEffect(error, title))
      })
    })
  }

  /** Called after each applied batch, before any watcher can propose, so that proposals keep their order. */
  applied(): void {
    if (this.#held.size === 0 || !this.#ports.isReached()) return
    const held = [...this.#held]
    this.#held.clear()
    for (const release of held) release()
  }
}

/** The outcome of the raise may be unknown, but the proposal behind it has entered no log. */
function withoutEffect(error: unknown, title: string): unknown {
  if (!(error instanceof OperatingError) || error.code !== 'outcome-unknown') return error
  return new OperatingError('no-quorum', `${title}: no majority has confirmed the cluster's feature level yet`, {
    retry: 'after',
    retryAfterMs: 1000,
  })
}

type LevelGatePorts = {
  readonly isReached: () => boolean
  readonly propose: (proposal: Proposal) => Promise<CommandResult>
  /** Proposes the raise. `title` names the operation in errors. */
  readonly raise: (title: string, timeoutMs: number) => Promise<unknown>
  readonly clock: Clock
}
