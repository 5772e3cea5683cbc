import { CopiesMissing } from '../../../../blobs/copies.ts'
import { Backoff } from '../../../../std/backoff.ts'
import type { Clock, Timer } from '../../../../std/clock.ts'
import type { Random } from '../../../../std/random.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import { Autopilot } from '../../../../cluster/autopilot/autopilot.ts'
import type { AutopilotOptions, Decision, Observation, Verdict } from '../../../../cluster/autopilot/observation.ts'
import type { MemberStatus } from '../../../../cluster/gossip/messages.ts'
import type { GossipDriver } from '../../../../cluster/gossip-driver/gossip-driver.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import { memberIdsOf } from '../../../../cluster/raft/quorum.ts'
import type { StateReader } from '../../../cluster-state/reader.ts'
import type { Log } from '../../../../std/log/log.ts'
import { drainingKey } from '../../drain/draining-members.ts'
import type { ChangeMembers } from '../changes/member-changes.ts'

/**
 * Drives autopilot on the leader. It evaluates the cluster every second and on each update, and proposes one change at
 * a time. After a refusal or an unknown outcome, it waits and evaluates again before the next proposal.
 */
export class AutopilotDriver {
  readonly #options: AutopilotDriverOptions
  readonly #core: Autopilot
  readonly #backoff: Backoff
  readonly #counters: AutopilotCounters = { promotions: 0, demotions: 0, removals: 0, refusals: 0 }
  #verdict: Verdict | null = null
  /** Messages that were logged and still apply. */
  #logged: ReadonlySet<string> = new Set()
  /** The last change, if it was refused for missing copies. */
  #blocked: { readonly decision: Decision; readonly why: string } | null = null
  #beat: Timer | null = null
  #pause: Timer | null = null
  #isChanging = false
  #isStopped = false

  constructor(options: AutopilotDriverOptions) {
    this.#options = options
    this.#core = new Autopilot(options)
    this.#backoff = new Backoff({ minMs: 200, maxMs: 10_000 }, options.random)
  }

  /**
   * Autopilot's latest evaluation: the next change to make (`decision`), and the reasons why other changes wait
   * (`holds`). Null unless this node leads.
   */
  get verdict(): Verdict | null {
    return this.#verdict
  }

  get counters(): Readonly<AutopilotCounters> {
    return this.#counters
  }

  start(): void {
    this.reconcile()
    this.#arm()
  }

  /** Call after a change of Raft status, gossip or the replicated state. */
  reconcile(): void {
    if (this.#isStopped) return
    const raft = this.#options.raft()
    if (raft === null || raft.role !== 'leader') return this.#reset()
    const verdict = this.#withBlocked(this.#core.observe(this.#observe(raft)))
    this.#verdict = { ...verdict, holds: [...verdict.holds, ...(this.#options.leaderHolds?.() ?? [])] }
    this.#logVerdict(this.#verdict)
    this.#options.onVerdict?.(this.#verdict)
    const { decision } = this.#verdict
    if (decision === null || this.#isChanging || this.#pause !== null) return
    // Raft status comes from another thread. Act only if its configuration is at least as new as the applied state.
    if (raft.commitIndex >= this.#options.state.appliedIndex) void this.#execute(decision)
  }

  stop(): void {
    this.#isStopped = true
    this.#beat?.cancel()
    this.#pause?.cancel()
  }

  #arm(): void {
    this.#beat = this.#options.clock.after(beatMs, () => {
      this.reconcile()
      if (!this.#isStopped) this.#arm()
    })
  }

  #reset(): void {
    if (this.#verdict === null) return
    this.#core.reset()
    this.#verdict = null
    this.#options.onVerdict?.(null)
    this.#logged = new Set()
  }

  #withBlocked(verdict: Verdict): Verdict {
    const { decision, why } = this.#blocked ?? {}
    if (decision === undefined || why === undefined) return verdict
    if (decision.kind !== verdict.decision?.kind || decision.node !== verdict.decision.node) return verdict
    return { ...verdict, holds: [...verdict.holds, { kind: 'missing-copies', node: decision.node, why }] }
  }

  #observe(raft: RaftStatus): Observation {
    const { clock, gossip, state, mayVote, links, reports } = this.#options
    const known = new Map<NodeId, MemberStatus>()
    const draining = new Map<NodeId, 'drain' | 'leave'>()
    for (const { node, status } of gossip.members()) known.set(node, status)
    // Use each present node's gossiped status, which also covers stop signals. Replicated drain requests override it.
    for (const node of [raft.id, ...known.keys()]) {
      const status = known.get(node)
      if (status === 'dead' || status === 'left') continue
      const drainStatus = gossip.published(node).state.get(drainingKey) ?? 'false'
      if (drainStatus !== 'false') draining.set(node, 'drain')
    }
    for (const [node, drain] of state.drains()) draining.set(node, drain)
    const fetching = new Set(raft.configuration.learners.filter((node) => this.#options.isFetching?.(node)))
    const nonVoters = new Set(memberIdsOf(raft.configuration).filter((node) => mayVote?.(node) === false))
    const nowMs = clock.monotonic()
    const diverged = new Set(raft.configuration.learners.filter((node) => this.#options.hasDiverged?.(node)))
    return {
      nowMs,
      raft,
      gossip: known,
      draining,
      fetching,
      nonVoters,
      diverged,
      links: links?.(),
      reports: reports(raft),
    }
  }

  /** Logs each decision, and each reason for holding back, once while it applies. */
  #logVerdict({ decision, holds, voterTarget }: Verdict): void {
    const told = new Set<string>()
    const tell = (decided: string, { node, why }: { readonly node: NodeId | null; readonly why: string }): void => {
      const key = `${decided} ${node} ${why}`
      told.add(key)
      if (!this.#logged.has(key))
        this.#options.log.info('autopilot-decides', { decided, member: node, why, voterTarget })
    }
    if (decision !== null) tell(decision.kind, decision)
    for (const hold of holds) tell('nothing', hold)
    this.#logged = told
  }

  async #execute(decision: Decision): Promise<void> {
    const { change, events, gossip, log } = this.#options
    const { kind, node, why } = decision
    this.#isChanging = true
    events.explain(node, `autopilot: ${why}`)
    try {
      await change(kind === 'remove' ? { kind, node, cause: 'down' } : { kind, node }, changeMs)
      this.#blocked = null
      this.#backoff.reset()
      this.#counters[counterOf[kind]] += 1
      log.info('autopilot-changed', { change: kind, member: node, why })
      // A dead node cannot announce its own removal.
      if (kind === 'remove') gossip.remove(node)
    } catch (error) {
      events.explain(node, null)
      this.#blocked = error instanceof CopiesMissing ? { decision, why: error.message } : null
      this.#counters.refusals += 1
      const code = error instanceof OperatingError ? error.code : null
      log.info('autopilot-deferred', { change: kind, member: node, code, error })
      this.#defer()
    }
    this.#isChanging = false
    this.reconcile()
  }

  #defer(): void {
    if (this.#isStopped) return
    this.#pause = this.#options.clock.after(this.#backoff.next(), () => {
      this.#pause = null
      this.reconcile()
    })
  }
}

/** Changes made since the process started, and changes that were refused or have an unknown outcome. */
export type AutopilotCounters = { promotions: number; demotions: number; removals: number; refusals: number }

export type AutopilotDriverOptions = AutopilotOptions & {
  /** Null before the cluster has formed. */
  readonly raft: () => RaftStatus | null
  readonly gossip: Pick<GossipDriver, 'members' | 'published' | 'remove'>
  readonly state: Pick<StateReader, 'drains' | 'appliedIndex'>
  /** Whether a node is still fetching blobs. */
  readonly isFetching?: (node: NodeId) => boolean
  /** Whether a node has stopped with another history. */
  readonly hasDiverged?: (node: NodeId) => boolean
  /** Proposes a configuration change. */
  readonly change: ChangeMembers
  /** Receives the reason for an upcoming change to a node, and null if the change was not made. */
  readonly events: { explain(node: NodeId, why: string | null): void }
  /** Called after each evaluation, and with null when this node stops leading. */
  readonly onVerdict?: (verdict: Verdict | null) => void
  /** Why leadership does not move. */
  readonly leaderHolds?: () => Verdict['holds']
  readonly links?: () => Observation['links']
  readonly mayVote?: (node: NodeId) => boolean
  readonly reports: (raft: RaftStatus) => Observation['reports']
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const counterOf = { promote: 'promotions', demote: 'demotions', remove: 'removals' } as const
const beatMs = 1000
const changeMs = 5000
