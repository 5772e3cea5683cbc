import { changeConfiguration, isJoint } from '../raft/configuration.ts'
import type { Configuration } from '../raft/configuration.ts'
import { tallyVotes } from '../raft/quorum.ts'
import type { NodeId } from '../../model/ids.ts'
import { failureToleranceOf, wholeLinks } from './failure-tolerance.ts'
import { HealthHistory } from './health.ts'
import type { Health } from './health.ts'
import { votersLeftMin, watchedShare } from './limits.ts'
import type { AutopilotOptions, Decision, Hold, HoldKind, Observation, Reports, Verdict } from './observation.ts'
import { candidatesAmong, newVoters } from './promotion.ts'

/**
 * The leader's policy for promoting, demoting and removing members. Given an observation, it returns the next change and
 * the reasons for holding back others.
 *
 * A dead voter makes the quorum larger than it needs to be, so it soon loses its vote. It stays a member, because most
 * machines come back, and is removed only after days. For any input:
 * - It makes one change at a time, and only after the previous one is committed.
 * - A majority of both the old and the new voters has been healthy for the stabilization time.
 * - It demotes a live voter only if that node has `node.voter: false`.
 * - It never demotes or removes a drained node, because the operator intends to restart it.
 * - It never removes a member that has stopped with another history.
 * - Promotions never end at an even number of voters, and never make the cluster easier to stop (promotion.ts).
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
  /** The voters that need no replacement. */
  readonly #staying: readonly NodeId[]
  readonly #healthy: readonly NodeId[]

  constructor(options: AutopilotOptions, observation: Observation, healths: ReadonlyMap<NodeId, Health>) {
    this.#options = options
    this.#observation = observation
    this.#healths = healths
    this.#configuration = observation.raft.configuration
    const { voters, learners } = this.#configuration
    const able = [...voters, ...learners].filter((node) => !this.#isGone(node) && this.#mayVote(node))
    this.#target = oddUpTo(Math.min(able.length, options.votersMax))
    this.#staying = voters.filter((node) => !this.#isLongDead(node) && this.#mayVote(node))
    this.#healthy = [...healths].flatMap(([node, { problem }]) => (problem === null ? node : []))
  }

  verdict(): Verdict {
    const decision = this.#canDecide() ? this.#decide() : null
    const { voters } = this.#configuration
    const failureTolerance = failureToleranceOf(voters, this.#healthy, this.#observation.links ?? wholeLinks)
    // Autopilot demotes no voter merely because there are many, so the target is never below the current count.
    const voterTarget = Math.max(this.#target, oddUpTo(voters.length))
    const deadMs = new Map(
      [...this.#healths].flatMap(([node, health]) => (health.isDead ? [[node, health.deadMs]] : [])),
    )
    return { voterTarget, failureTolerance, decision, holds: this.#holds, candidates: this.#candidates(), deadMs }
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
   * Replacing a voter takes a promotion and a demotion. An even voter count (including the dead) shrinks first, and an
   * odd one grows first.
   */
  #decide(): Decision | null {
    const isEven = this.#configuration.voters.length % 2 === 0
    const demotion = (): Decision | null => this.#demotionOfDead() ?? this.#demotionOfNonVoter()
    const change = isEven ? (demotion() ?? this.#promotion()) : (this.#promotion() ?? demotion())
    return change ?? this.#removalOfLearner()
  }

  /** Chooses a voter that has been dead for long enough. Records a hold for each dead voter that must wait. */
  #demotionOfDead(): Decision | null {
    const { voters, learners } = this.#configuration
    const span = seconds(this.#options.deadVoterMs)
    const areFew = voters.length <= votersLeftMin
    const hasSpare = learners.some((node) => this.#mayVote(node))
    for (const node of voters) {
      if (!this.#healthOf(node).isDead) continue
      if (this.#isAwaited(node)) {
        const way = `if it does not return: quorate node remove ${node}`
        this.#hold('awaited', node, `${node} is down but drained, so it is expected back; ${way}`)
      } else if (!this.#isLongDead(node) && !(areFew && !hasSpare)) {
        this.#hold('not-long-dead', node, `${node} is dead: it will lose its vote after ${span}`)
      } else if (areFew) {
        const left = `${node} is dead, and without it too few voters would be left (${voters.length - 1})`
        this.#hold('too-few-left', node, `${left}: start it again, or it stays until a new node can replace it`)
      } else {
        const decision = this.#safe({ kind: 'demote', node, why: `the voter has been dead for ${span}` })
        if (decision !== null) return decision
      }
    }
    return null
  }

  /** The voters must not end up as two, where the failure of either stops the cluster. */
  #demotionOfNonVoter(): Decision | null {
    const { nonVoters } = this.#observation
    const { voters } = this.#configuration
    for (const node of voters.filter(
      (voter) => nonVoters?.has(voter) === true && !this.#observation.draining.has(voter),
    )) {
      const keeps = `${node} has node.voter: false, but keeps its vote until`
      if (voters.length <= votersLeftMin && this.#staying.length !== 1) {
        this.#hold('vote-needed', node, `${keeps} another node can take it; add a node that may vote`)
      } else if (!this.#staying.every((voter) => this.#isStable(voter))) {
        this.#hold('vote-needed', node, `${keeps} the other voters are healthy`)
      } else {
        const decision = this.#safe({ kind: 'demote', node, why: 'it has node.voter: false' })
        if (decision !== null) return decision
      }
    }
    return null
  }

  /** Chooses a learner to promote, if fewer voters stay than the target. */
  #promotion(): Decision | null {
    const { voters, learners } = this.#configuration
    const staying = this.#staying
    if (staying.length >= this.#target) {
      const isAnyDead = voters.some((voter) => this.#healthOf(voter).isDead)
      if (learners.length > 0 && !isAnyDead)
        this.#hold('enough-voters', null, 'no promotion needed: there are enough voters')
      return null
    }
    const ready = learners.filter((learner) => this.#isReady(learner))
    const [first, second] = ready
    if (first === undefined) return null
    if (staying.length % 2 === 1 && second === undefined) {
      const even = `${staying.length + 1} voters tolerate no more failures than ${staying.length}`
      this.#hold('alone', first, `${first} stays a learner until another one is ready too: ${even}`)
      return null
    }
    const node = this.#bestOf(ready, this.#observation.reports)
    if (node === undefined) return null
    const gone = voters.find((voter) => !staying.includes(voter))
    const why = gone === undefined ? `the target is ${this.#target} voters` : `it replaces ${gone}`
    return this.#safe({ kind: 'promote', node, why })
  }

  #bestOf(ready: readonly NodeId[], { directLinks }: Reports): NodeId | undefined {
    const candidates = this.#candidates().filter((node) => ready.includes(node))
    const untried = candidates.filter((node) => !directLinks.has(node))
    const [node] = newVoters({
      voters: this.#configuration.voters,
      staying: this.#staying,
      candidates: candidates.filter((each) => directLinks.has(each)),
      healthy: this.#healthy,
      links: this.#observation.links ?? wholeLinks,
      directLinks,
    })
    if (node !== undefined) return node
    for (const each of untried)
      this.#hold('links-untried', each, `${each} stays a learner until it has tried its links`)
    if (untried.length > 0 || candidates.length === 0) return undefined
    const way = 'they need direct links to each other and to the voters, on the Raft port'
    this.#hold('no-gain', null, `promoting ${candidates.join(', ')} would not make the cluster harder to stop: ${way}`)
    return undefined
  }

  /**
   * The learners that may be promoted next. They are listed before they are stable, so that they can test their links
   * while they wait.
   */
  #candidates(): NodeId[] {
    const { reports } = this.#observation
    if (this.#staying.length >= this.#target) return []
    const able = this.#configuration.learners.filter((node) => this.#healthy.includes(node) && this.#mayVote(node))
    return candidatesAmong(able, reports.brokenLinks)
  }

  #isReady(learner: NodeId): boolean {
    const { isDead, problem } = this.#healthOf(learner)
    const { stabilizationMs } = this.#options
    if (isDead || !this.#mayVote(learner)) return false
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
    const { reports, diverged } = this.#observation
    const limitMs = this.#options.removeAfterMs
    const isForgotten = (node: NodeId): boolean => {
      const { deadMs } = this.#healthOf(node)
      const downMs = reports.downMs.get(node) ?? 0
      return this.#isGone(node) && downMs >= limitMs && deadMs >= limitMs * watchedShare
    }
    const node = this.#configuration.learners.find((learner) => isForgotten(learner) && diverged?.has(learner) !== true)
    if (node === undefined) return null
    return this.#safe({ kind: 'remove', node, why: `the learner has been dead for ${seconds(limitMs)}` })
  }

  /** Returns null and records a hold unless both the old and the new voters have a stable majority. */
  #safe(decision: Decision): Decision | null {
    const changed = changeConfiguration(this.#configuration, decision)
    const votes = new Map<NodeId, boolean>()
    for (const [node] of this.#healths) if (this.#isStable(node)) votes.set(node, true)
    if (changed !== undefined && tallyVotes(changed, votes) === 'won') return decision
    const { kind, node } = decision
    const undone = `${node} is not ${kind}d`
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

  #mayVote(node: NodeId): boolean {
    const { draining, nonVoters } = this.#observation
    return draining.get(node) !== 'leave' && nonVoters?.has(node) !== true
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
