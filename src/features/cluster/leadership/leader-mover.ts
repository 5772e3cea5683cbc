/**
 * Writes are fastest if the leader is near the other nodes. So the leader regularly asks `LeaderPlace` whether another
 * voter is better placed, and hands over to it. It does not if an operator has chosen the leader.
 */
import { betweenMovesMs, LeaderPlace, type BetterLeader } from '../../../cluster/autopilot/leader-place.ts'
import type { Hold } from '../../../cluster/autopilot/observation.ts'
import { isJoint } from '../../../cluster/raft/configuration.ts'
import type { RaftStatus } from '../../../cluster/raft/effects.ts'
import type { Distances } from '../../../model/cluster/distance.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Leadership } from './leadership.ts'
import { lastKey, type leaderMovesState } from '../membership/state/leader-moves.ts'

export type LeaderMoverOptions = {
  /** `autopilot.moveLeader`. */
  readonly isEnabled: boolean
  readonly state: ModuleHandle<typeof leaderMovesState>
  readonly raft: () => RaftStatus | null
  readonly leadership: Pick<Leadership, 'successors' | 'transfer'>
  readonly distances: Distances
  /** The nodes that must not be made the leader now. */
  readonly unfit: () => (node: NodeId) => boolean
  readonly clock: Clock
  readonly log: Log
}

const everyMs = 5000
const transferMs = 5000

export class LeaderMover {
  readonly #options: LeaderMoverOptions
  readonly #place = new LeaderPlace()
  #holds: readonly Hold[] = []
  #term = 0
  #timer: Timer | null = null
  #isStopped = false

  constructor(options: LeaderMoverOptions) {
    this.#options = options
    if (options.isEnabled) this.#arm()
  }

  /** Why a voter that is nearer does not lead. */
  get holds(): readonly Hold[] {
    return this.#holds
  }

  /** An operator's transfer. The new leader stays as long as it leads. */
  async transfer(to: NodeId | null, timeoutMs: number): Promise<NodeId> {
    const { leadership, state, raft, log } = this.#options
    const leader = await leadership.transfer(to, timeoutMs)
    const status = raft()
    if (status?.leader !== leader) return leader
    // The transfer has happened, so it must not be reported as failed.
    await state
      .propose('chosen', status.term)
      .catch((error: unknown) => log.warn('leader-choice-lost', { leader, error }))
    return leader
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #arm(): void {
    if (this.#isStopped) return
    this.#timer = this.#options.clock.after(everyMs, () => void this.#review().finally(() => this.#arm()))
  }

  async #review(): Promise<void> {
    const { state, leadership, clock, log } = this.#options
    const better = this.#betterLeader()
    this.#holds = []
    if (better === null) return
    const { node, gainMs } = better
    const movedAt = state.tables.moves.get(lastKey)?.at ?? -Infinity
    if (this.#isChosen()) return this.#hold(node, '"quorate raft transfer" has chosen the leader')
    if (Math.max(clock.now(), state.logTime) - movedAt < betweenMovesMs)
      return this.#hold(node, `autopilot tries to move leadership at most once in ${betweenMovesMs / 60_000} minutes`)
    try {
      await state.propose('moving', null)
      if (this.#isChosen() || this.#betterLeader()?.node !== node) return
      const leader = await leadership.transfer(node, transferMs)
      log.info('leader-moved', { leader, nearerByMs: Math.round(gainMs) })
    } catch (error) {
      log.info('autopilot-deferred', { change: 'transfer', member: node, error })
    }
  }

  #betterLeader(): BetterLeader | null {
    const { leadership, distances, unfit, clock } = this.#options
    const raft = this.#options.raft()
    const isSettled = raft?.role === 'leader' && raft.isConfigurationCommitted && !isJoint(raft.configuration)
    if (!isSettled || raft.term !== this.#term) this.#place.reset()
    if (!isSettled) return null
    this.#term = raft.term
    const { voters } = raft.configuration
    const active = [raft.id, ...leadership.successors(() => false)]
    const candidates = leadership.successors(unfit())
    return this.#place.observe({ nowMs: clock.monotonic(), leader: raft.id, voters, active, candidates, distances })
  }

  #isChosen(): boolean {
    return this.#options.state.tables.choices.get(lastKey)?.term === this.#term
  }

  #hold(node: NodeId, reason: string): void {
    this.#holds = [
      { kind: 'leader-stays', node, why: `${node} is nearer to the other voters than the leader, but ${reason}` },
    ]
  }
}
