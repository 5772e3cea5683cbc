import type { Clock } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import type { PeerHello } from '../../../model/handshake.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { RaftStatus } from '../../../cluster/raft/effects.ts'
import { isDeadToBoth } from '../../../cluster/autopilot/health.ts'
import type { MemberStatus } from '../../../cluster/gossip/messages.ts'
import { isMember } from '../../../cluster/raft/quorum.ts'
import type { Command } from '../../cluster-state/command.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Log } from '../../../std/log/log.ts'
import { CommandReconciler } from '../../../state/command-reconciler.ts'

/**
 * Keeps the directory of members to the nodes of the configuration. The leader's node takes out who has left, and says who
 * is down. Whoever is linked to a learner that is not in it introduces the learner, so that all others, the leader among
 * them, learn where it listens: it can not speak for itself before the log has reached it. Where nobody is linked to it, an
 * operator's word stands in.
 */
export class Directory {
  readonly #options: DirectoryOptions
  readonly #reconciler: CommandReconciler
  /** Raft addresses of learners by an operator's word, while they are not in the directory. */
  readonly #announced = new Map<NodeId, string>()
  /** Who is dead to gossip and Raft, with the last status of Raft that said so. */
  #missed: ReadonlyMap<NodeId, RaftStatus> = new Map()

  constructor(options: DirectoryOptions) {
    this.#options = options
    this.#reconciler = new CommandReconciler({ ...options, differences: () => this.#differences() })
  }

  /** After a change of the state, of Raft's status, of the links, or of who lives by gossip. */
  trigger(): void {
    this.#reconciler.trigger()
  }

  /** Where the raft listener is of a node that is or becomes a learner, until somebody knows more of it. */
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
    const newcomers = linked().filter(({ node }) => isUnknown(node))
    for (const { node } of [...members, ...newcomers]) this.#announced.delete(node)
    const told = [...this.#announced].filter(([node]) => isUnknown(node))
    return [
      ...this.#departed(status),
      ...this.#down(status),
      ...newcomers.map(introduction),
      ...told.map(([node, raft]) => introduction({ ...toldOf, node, addresses: { http: '', peer: '', raft } })),
    ]
  }

  /** Only with a configuration that is as new as the state: an entry of a node that was just added must not go. */
  #departed({ role, configuration, isConfigurationCommitted, commitIndex }: RaftStatus): Command[] {
    const { state } = this.#options
    if (role !== 'leader' || !isConfigurationCommitted || commitIndex < state.appliedIndex) return []
    return state
      .members()
      .filter((member) => !isMember(configuration, member.node))
      .map(({ node, generation }) => ({ kind: 'member-delete', node, generation }))
  }

  /**
   * Who could not say itself that its replicas are gone. If it lives after all, it publishes them anew. One status of Raft does
   * not do: it may be older than what a node that is back has published, and who has just come to lead has heard nobody yet.
   */
  #down(raft: RaftStatus): Command[] {
    const { state, gossip } = this.#options
    const seen = { raft, gossip: new Map(gossip().map(({ node, status }) => [node, status])) }
    const replicas = state.replicas()
    const isPublished = (node: NodeId): boolean =>
      replicas.some((replica) => replica.node === node && replica.status !== 'failed')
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

export type DirectoryOptions = {
  /** Null before the cluster has formed. */
  readonly raft: () => RaftStatus | null
  readonly state: StateReader
  /** What the nodes said of themselves to which there is a link now. */
  readonly linked: () => readonly PeerHello[]
  /** The other nodes that gossip knows. */
  readonly gossip: () => readonly { readonly node: NodeId; readonly status: MemberStatus }[]
  readonly propose: (command: Command, timeoutMs: number) => Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** Learners that operators have told of and nobody else yet. */
const announcedMax = 64
/** Any start of the node itself is newer. */
const toldOf = { generation: 0, version: '' }

type Introduced = Pick<PeerHello, 'node' | 'generation' | 'addresses' | 'version'>

/** It says the rest itself once it can. */
function introduction({ node, generation, addresses, version }: Introduced): Command {
  return { kind: 'member-set', member: { node, generation, addresses, labels: {}, version, startedAt: 0 } }
}
