import type { Clock } from '../std/clock.ts'
import type { Random } from '../std/random.ts'
import { compareIds } from '../model/ids.ts'
import type { NodeId } from '../model/ids.ts'
import type { Configuration } from '../cluster/raft/configuration.ts'
import type { RaftStatus } from '../cluster/raft/effects.ts'
import { isVoter, tallyVotes } from '../cluster/raft/quorum.ts'
import { checkInterval } from './machine/checks.ts'
import type { CommandResult } from './machine/result.ts'
import type { DigestCommand, StateCheck } from './machine/checks.ts'
import type { Log } from '../std/log/log.ts'
import { CommandReconciler } from './command-reconciler.ts'

/**
 * Detects state divergence. Each voter reports its digest once, for the newest check index only (machine/checks.ts).
 * That costs one entry per voter every `checkInterval` entries, and nothing in an idle cluster.
 *
 * A digest that a majority of voters reported is authoritative, and a node with a different digest declares itself
 * diverged. If reports differ without a majority, no node is known to be right, and the dispute is only logged.
 */
export class StateChecks {
  readonly #options: StateChecksOptions
  readonly #reconciler: CommandReconciler
  /** The newest index for which a mismatch was logged. */
  #loggedIndex = 0
  #isDiverged = false
  /** The pending call of `markForDeletion` after a divergence. */
  #pendingMark: (() => void) | null = null

  constructor(options: StateChecksOptions) {
    this.#options = options
    this.#reconciler = new CommandReconciler({ ...options, differences: () => this.#differences() })
  }

  /** Call when the checks or the Raft status change. Reports before it evaluates, so that peers see a mismatch too. */
  trigger(): void {
    this.#reconciler.trigger()
    this.#evaluate()
  }

  stop(): void {
    this.#reconciler.stop()
    this.#pendingMark?.()
  }

  /** The outcome at the newest index that has a majority or a mismatch. */
  get outcome(): CheckOutcome {
    const { raft, state } = this.#options
    const configuration = raft()?.configuration
    if (configuration === undefined) return noOutcome
    for (const check of state.checks()) {
      const outcome = outcomeOf(check, configuration)
      if (outcome.digest !== null || outcome.diverged.length > 0) return outcome
    }
    return noOutcome
  }

  #differences(): DigestCommand[] {
    const { node, raft, state } = this.#options
    const status = raft()
    const [newest] = state.checks()
    if (status === null || newest === undefined || newest.own === null) return []
    if (!isVoter(status.configuration, node) || newest.reports.get(node) === newest.own) return []
    if (!state.members().some((member) => member.node === node)) return []
    // This node is replaying old entries, so the report would be stale.
    if (status.commitIndex >= newest.index + checkInterval) return []
    return [{ kind: 'state-digest', node, index: newest.index, digest: newest.own }]
  }

  #evaluate(): void {
    const { raft, state } = this.#options
    const configuration = raft()?.configuration
    if (configuration === undefined || this.#isDiverged) return
    const checks = state.checks()
    for (const check of checks) {
      const outcome = outcomeOf(check, configuration)
      const { index, own } = check
      if (own !== null && outcome.digest !== null && own !== outcome.digest) return this.#diverge(check, outcome)
      if (outcome.diverged.length === 0 || index <= this.#loggedIndex) continue
      // Missing reports may still produce a majority. Wait for them until the next check index.
      if (outcome.digest === null && outcome.isOpen && check === checks[0]) continue
      this.#logMismatch(check, outcome)
    }
  }

  #diverge({ own, reports }: StateCheck, { index, digest, agreed }: CheckOutcome): void {
    const { node, log, clock, diverged, markForDeletion } = this.#options
    this.#isDiverged = true
    log.error('state-diverged', { index, own, majority: digest, agreed })
    const why = `the state of node ${node} at entry ${index} (${own}) differs from that of ${agreed.join(', ')} (${digest})`
    diverged(why)
    // Give a just-proposed report time to leave this node before it stops, so that peers learn of the mismatch.
    const timer = clock.after(reports.has(node) ? 0 : reportFlushMs, () => this.#pendingMark?.())
    this.#pendingMark = () => {
      this.#pendingMark = null
      timer.cancel()
      markForDeletion(why)
    }
  }

  #logMismatch({ index, reports }: StateCheck, { digest, diverged }: CheckOutcome): void {
    const { log } = this.#options
    this.#loggedIndex = index
    if (digest === null) log.error('state-disputed', { index, reports: Object.fromEntries(reports) })
    else log.error('state-diverged-elsewhere', { index, nodes: diverged })
  }
}

export type StateChecksOptions = {
  readonly node: NodeId
  /** Null before bootstrap. */
  readonly raft: () => Pick<RaftStatus, 'configuration' | 'commitIndex'> | null
  readonly state: { checks(): readonly StateCheck[]; members(): readonly { readonly node: NodeId }[] }
  readonly propose: (command: DigestCommand, timeoutMs: number) => Promise<CommandResult>
  /** This node's state differs from the cluster's and must not be served. Called at most once, with a sentence. */
  readonly diverged: (why: string) => void
  /** Called shortly after `diverged`: the next start must not trust this node's log and snapshots. */
  readonly markForDeletion: (why: string) => void
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** Both lists are sorted and contain only voters that have reported. */
export type CheckOutcome = {
  /** 0 if nothing has been compared yet. */
  readonly index: number
  /** The digest that a majority reported, if any. */
  readonly digest: string | null
  readonly agreed: readonly NodeId[]
  /** Voters that disagree with the majority. If reports conflict without a majority, all that reported. */
  readonly diverged: readonly NodeId[]
  /** There is no majority yet, but the missing reports could produce one. */
  readonly isOpen: boolean
}

const reportFlushMs = 200

const noOutcome: CheckOutcome = { index: 0, digest: null, agreed: [], diverged: [], isOpen: true }

function outcomeOf({ index, reports }: StateCheck, configuration: Configuration): CheckOutcome {
  const voted = [...reports].filter(([node]) => isVoter(configuration, node)).sort(([a], [b]) => compareIds(a, b))
  const digests = [...new Set(voted.map(([, digest]) => digest))]
  const nodes = (isWanted: (digest: string) => boolean): NodeId[] =>
    voted.filter(([, digest]) => isWanted(digest)).map(([node]) => node)
  let isOpen = digests.length === 0
  for (const digest of digests) {
    const tally = tallyVotes(configuration, new Map(voted.map(([node, reported]) => [node, reported === digest])))
    isOpen ||= tally === 'open'
    if (tally !== 'won') continue
    const agreed = nodes((one) => one === digest)
    const diverged = nodes((one) => one !== digest)
    return { index, digest, agreed, diverged, isOpen: false }
  }
  return { index, digest: null, agreed: [], diverged: digests.length > 1 ? nodes(() => true) : [], isOpen }
}
