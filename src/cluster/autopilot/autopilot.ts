import { changeConfiguration, isJoint } from '../raft/configuration.ts'
import type { Configuration } from '../raft/configuration.ts'
import { tallyVotes } from '../raft/quorum.ts'
import type { NodeId } from '../../model/ids.ts'
import { failureToleranceOf, wholeLinks } from './failure-tolerance.ts'
import { HealthHistory } from './health.ts'
import type { Health } from './health.ts'
import { deadLearnerMs, votersLeftMin } from './limits.ts'
import type { AutopilotOptions, Decision, Hold, HoldKind, Observation, Verdict } from './observation.ts'

/**
 * The leader's policy for promoting and removing members. Given an observation, it returns the next change and the
 * reasons for holding back others. It never demotes a live voter. For any input:
 * - It makes one change at a time, and only after the previous one is committed.
 * - A majority of both the old and the new voters has been healthy for the stabilization time.
 * - It never removes a drained node, because the operator intends to restart it.
 * - Promotions never end at an even number of voters. If two are needed, both must be ready first.
 */
export class Autopilot {
  readonly #options: AutopilotOptions
  readonly #health = new HealthHistory()

  constructor(options: AutopilotOptions) {
    this.#options = options
  }

  observe(observation: Observation): Verdict {
    return new Evaluation(this.#options, observation, this.#health.observe(observation)).verdict()
  }

  /** Discards the health history, because this node is not the leader. */
  reset(): void {
    this.#health.forget()
  }
}

/** The evaluation of one observation. */
class Evaluation {
  readonly #options: AutopilotOptions
  readonly #observation: Observation
  readonly #healths: ReadonlyMap<NodeId, Health>
  readonly #configuration: Configuration
  readonly #holds: Hold[] = []
  /** The number of voters that promotions aim for. */
  readonly #target: number

  constructor(options: AutopilotOptions, observation: Observation, healths: ReadonlyMap<NodeId, Health>) {
    this.#options = options
    this.#observation = observation
    this.#healths = healths
    this.#configuration = observation.raft.configuration
    const { voters, learners } = this.#configuration
    const able = [...voters, ...learners].filter((node) => !this.#isGone(node) && !this.#leaves(node))
    this.#target = oddUpTo(Math.min(able.length, options.votersMax))
  }

  verdict(): Verdict {
    const decision = this.#canDecide() ? this.#decide() : null
    const { voters } = this.#configuration
    const healthy = [...this.#healths].flatMap(([node, { problem }]) => (problem === null ? node : []))
    const failureTolerance = failureToleranceOf(voters, healthy, this.#observation.links ?? wholeLinks)
    // Autopilot never demotes, so the target is never below the current count.
    const voterTarget = Math.max(this.#target, oddUpTo(voters.length))
    return { voterTarget, failureTolerance, decision, holds: this.#holds }
  }

  /** Whether this node may make a change now. */
  #canDecide(): boolean {
    const { raft } = this.#observation
    if (isJoint(this.#configuration) || !raft.isConfigurationCommitted) {
      this.#hold('changing', null, 'a membership change is in progress')
      return false
    }
    const { problem } = this.#healthOf(raft.id)
    if (problem === null) return true
    this.#hold('not-fit', raft.id, `${raft.id} ${problem}: deferring to the next leader`)
    return false
  }

  /**
   * Replacing a dead voter takes a promotion and a removal. An even voter count (including the dead) shrinks first, and
   * an odd one grows first.
   */
  #decide(): Decision | null {
    const isEven = this.#configuration.voters.length % 2 === 0
    const change = isEven
      ? (this.#removalOfVoter() ?? this.#promotion())
      : (this.#promotion() ?? this.#removalOfVoter())
    return change ?? this.#removalOfLearner()
  }

  #removalOfVoter(): Decision | null {
    const { voters, learners } = this.#configuration
    const span = seconds(this.#options.deadVoterMs)
    const areFew = voters.length <= votersLeftMin
    for (const node of voters) {
      if (!this.#healthOf(node).isDead) continue
      if (this.#isAwaited(node)) {
        const way = `if it does not return: quorate node remove ${node}`
        this.#hold('awaited', node, `${node} is down but drained, so it is expected back; ${way}`)
      } else if (!this.#isLongDead(node) && !(areFew && learners.length === 0)) {
        this.#hold('not-long-dead', node, `${node} is dead: it will be replaced or removed after ${span}`)
      } else if (areFew) {
        const left = `${node} is dead, and without it too few voters would be left (${voters.length - 1})`
        this.#hold('too-few-left', node, `${left}: start it again, or it stays until a new node can replace it`)
      } else {
        const decision = this.#safe({ kind: 'remove', node, why: `the voter has been dead for ${span}` })
        if (decision !== null) return decision
      }
    }
    return null
  }

  #promotion(): Decision | null {
    const { voters, learners } = this.#configuration
    const staying = voters.filter((node) => !this.#isLongDead(node) && !this.#leaves(node))
    if (staying.length >= this.#target) {
      if (learners.length > 0) this.#hold('enough-voters', null, 'no promotion needed: there are enough voters')
      return null
    }
    const [node, second] = learners.filter((learner) => this.#isReady(learner))
    if (node === undefined) return null
    if (staying.length % 2 === 1 && second === undefined) {
      const even = `${staying.length + 1} voters tolerate no more failures than ${staying.length}`
      this.#hold('alone', node, `${node} stays a learner until another one is ready too: ${even}`)
      return null
    }
    const gone = voters.find((voter) => !staying.includes(voter))
    const why = gone === undefined ? `the target is ${this.#target} voters` : `it replaces ${gone}`
    return this.#safe({ kind: 'promote', node, why })
  }

  #isReady(learner: NodeId): boolean {
    const { isDead, problem } = this.#healthOf(learner)
    const { stabilizationMs } = this.#options
    if (isDead || this.#leaves(learner)) return false
    if (problem === null && this.#observation.fetching?.has(learner) === true) {
      this.#hold('missing-copies', learner, `${learner} stays a learner until it has fetched the stored data`)
      return false
    }
    if (this.#isStable(learner)) return true
    if (problem !== null) this.#hold('not-sound', learner, `${learner} stays a learner for now: it ${problem}`)
    else {
      const span = seconds(stabilizationMs)
      this.#hold('not-steady', learner, `${learner} stays a learner until it has been healthy for ${span}`)
    }
    return false
  }

  #removalOfLearner(): Decision | null {
    const isForgotten = (node: NodeId): boolean => this.#isGone(node) && this.#healthOf(node).deadMs >= deadLearnerMs
    const node = this.#configuration.learners.find(isForgotten)
    if (node === undefined) return null
    return this.#safe({ kind: 'remove', node, why: `the learner has been dead for ${seconds(deadLearnerMs)}` })
  }

  /** Returns null and records a hold unless both the old and the new voters have a stable majority. */
  #safe(decision: Decision): Decision | null {
    const changed = changeConfiguration(this.#configuration, decision)
    const votes = new Map<NodeId, boolean>()
    for (const [node] of this.#healths) if (this.#isStable(node)) votes.set(node, true)
    if (changed !== undefined && tallyVotes(changed, votes) === 'won') return decision
    const { kind, node } = decision
    const undone = `${node} is not ${kind === 'promote' ? 'promoted' : 'removed'}`
    this.#hold('no-sure-majority', node, `${undone} until a majority of the voters has been healthy for long enough`)
    return null
  }

  #isStable(node: NodeId): boolean {
    const { problem, healthyMs } = this.#healthOf(node)
    return problem === null && healthyMs >= this.#options.stabilizationMs
  }

  #isLongDead(node: NodeId): boolean {
    return this.#isGone(node) && this.#healthOf(node).deadMs >= this.#options.deadVoterMs
  }

  #isGone(node: NodeId): boolean {
    return this.#healthOf(node).isDead && !this.#isAwaited(node)
  }

  #isAwaited(node: NodeId): boolean {
    return this.#observation.draining.get(node) === 'drain'
  }

  #leaves(node: NodeId): boolean {
    return this.#observation.draining.get(node) === 'leave'
  }

  #healthOf(node: NodeId): Health {
    return this.#healths.get(node) ?? unseen
  }

  #hold(kind: HoldKind, node: NodeId | null, why: string): void {
    this.#holds.push({ kind, node, why })
  }
}

const unseen: Health = { problem: 'is not a member', isDead: false, healthyMs: 0, deadMs: 0 }

function seconds(ms: number): string {
  return `${ms / 1000} s`
}

function oddUpTo(count: number): number {
  return Math.max(1, count % 2 === 1 ? count : count - 1)
}
