import type { Clock } from '../../../../std/clock.ts'
import type { Random } from '../../../../std/random.ts'
import type { PeerHello } from '../../../../model/cluster/handshake.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import { isDeadToBoth } from '../../../../cluster/autopilot/health.ts'
import type { MemberStatus } from '../../../../cluster/gossip/messages.ts'
import { directoryOf, type Configuration } from '../../../../cluster/raft/configuration.ts'
import { isMember } from '../../../../cluster/raft/quorum.ts'
import type { Command } from '../../../cluster-state/command.ts'
import type { CommandResult } from '../../../../state/machine/result.ts'
import type { StateReader } from '../../../cluster-state/reader.ts'
import type { Log } from '../../../../std/log/log.ts'
import { CommandReconciler } from '../../../../state/command-reconciler.ts'

/**
 * Keeps the member directory in step with the Raft configuration. The leader deletes departed nodes and marks failed
 * ones as down. A learner cannot register itself before the log reaches it, so any node linked to it registers it,
 * which tells the leader its address. If no node is linked to it, the address given by an operator is used.
 *
 * The directory is the replicated list of members, with their addresses and labels (state/members.ts).
 */
export class Directory {
  readonly #options: DirectoryOptions
  readonly #reconciler: CommandReconciler
  /** Raft addresses that operators gave for learners that are not yet in the directory. */
  readonly #announced = new Map<NodeId, string>()
  /** Nodes that both gossip and Raft consider dead, with the last Raft status that showed it. */
  #missed: ReadonlyMap<NodeId, RaftStatus> = new Map()

  constructor(options: DirectoryOptions) {
    this.#options = options
    this.#reconciler = new CommandReconciler({ ...options, differences: () => this.#differences() })
  }

  /** Call after a change of the state, Raft status, links or gossip liveness. */
  trigger(): void {
    this.#reconciler.trigger()
  }

  /** Records the Raft address of a current or future learner until its own entry is known. */
  introduce(learner: NodeId, raftAddress: string): void {
    const [oldest] = this.#announced.keys()
    if (oldest !== undefined && this.#announced.size >= announcedMax) this.#announced.delete(oldest)
    this.#announced.set(learner, raftAddress)
    this.trigger()
  }

  stop(): void {
    this.#reconciler.stop()
  }

  #differences(): Command[] {
    const { raft, state, linked } = this.#options
    const status = raft()
    if (status === null) return []
    const { learners } = status.configuration
    const members = state.members()
    const isUnknown = (node: NodeId): boolean =>
      learners.includes(node) && !members.some((member) => member.node === node)
    const hasOnlyAddress = (node: NodeId): boolean =>
      learners.includes(node) && members.some((member) => member.node === node && member.generation === 0)
    const newcomers = linked().flatMap((hello) => {
      if (!mayRegister(status.configuration, hello)) return isUnknown(hello.node) ? { ...hello, generation: 0 } : []
      return isUnknown(hello.node) || hasOnlyAddress(hello.node) ? hello : []
    })
    for (const { node } of [...members, ...newcomers]) this.#announced.delete(node)
    const told = [...this.#announced].filter(([node]) => isUnknown(node))
    return [
      ...this.#departed(status),
      ...this.#down(status),
      ...newcomers.map(introduction),
      ...told.map(([node, raft]) => introduction({ ...toldOf, node, addresses: { http: '', peer: '', raft } })),
    ]
  }

  /** Requires a configuration as new as the state, so that the entry of a newly added node is not deleted. */
  #departed({ role, configuration, isConfigurationCommitted, commitIndex }: RaftStatus): Command[] {
    const { state } = this.#options
    if (role !== 'leader' || !isConfigurationCommitted || commitIndex < state.appliedIndex) return []
    return state
      .members()
      .filter((member) => !isMember(configuration, member.node))
      .map(({ node, generation }) => ({ kind: 'member-delete', node, generation }))
  }

  /**
   * Marks nodes as down that could not withdraw their own replicas. A node that is alive after all publishes them
   * again. One Raft status is not enough evidence: it may predate what a returning node has published, and a new leader
   * has not heard from any node yet.
   */
  #down(raft: RaftStatus): Command[] {
    const { state, gossip } = this.#options
    const seen = { raft, gossip: new Map(gossip().map(({ node, status }) => [node, status])) }
    const isPublished = (node: NodeId): boolean =>
      state.replicas().some((replica) => replica.node === node && replica.status !== 'failed')
    const missed = state
      .members()
      .filter(({ node }) => raft.role === 'leader' && isDeadToBoth(node, seen) && isPublished(node))
    const before = this.#missed
    this.#missed = new Map(missed.map(({ node }) => [node, raft]))
    return missed
      .filter(({ node }) => (before.get(node) ?? raft) !== raft)
      .map(({ node, generation }) => ({ kind: 'member-down', node, generation }))
  }
}

/**
 * Whether the member directory may list the generation of this process. Until the data directory of a learner is recorded,
 * two of them can compete for its place. A listed generation never falls, so that of the loser could lock out the winner.
 */
export function mayRegister(
  configuration: Configuration,
  { node, directory }: Pick<PeerHello, 'node' | 'directory'>,
): boolean {
  if (!configuration.learners.includes(node) || configuration.directories === undefined) return true
  return directoryOf(configuration, node) === directory
}

export type DirectoryOptions = {
  /** Null before the cluster has formed. */
  readonly raft: () => RaftStatus | null
  readonly state: StateReader
  /** The handshakes of the currently linked nodes. */
  readonly linked: () => readonly PeerHello[]
  /** The other nodes that gossip knows. */
  readonly gossip: () => readonly { readonly node: NodeId; readonly status: MemberStatus }[]
  readonly propose: (command: Command, timeoutMs: number) => Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** The limit for learners known only from an operator's request. */
const announcedMax = 64
/** Any real generation of the node supersedes this one. */
const toldOf = { generation: 0, version: '' }

type Introduced = Pick<PeerHello, 'node' | 'generation' | 'addresses' | 'version'>

/** The node publishes its remaining fields once it can. */
function introduction({ node, generation, addresses, version }: Introduced): Command {
  return { kind: 'member-set', member: { node, generation, addresses, labels: {}, version, startedAt: 0 } }
}
