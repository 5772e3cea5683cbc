import type { MemberStatus } from '../gossip/messages.ts'
import type { RaftStatus } from '../raft/effects.ts'
import type { NodeId } from '../../model/ids.ts'
import type { RaftLinks } from './failure-tolerance.ts'

/** The leader's view of the cluster at one moment. */
export type Observation = {
  /** Monotonic time. */
  readonly nowMs: number
  readonly raft: RaftStatus
  /** The gossip status of each other node. A node that gossip does not know is absent. */
  readonly gossip: ReadonlyMap<NodeId, MemberStatus>
  /**
   * Nodes that accept no new work. `leave` is permanent. `drain` nodes are expected back, including those that are down
   * or have announced that they are stopping.
   */
  readonly draining: ReadonlyMap<NodeId, 'drain' | 'leave'>
  /** Learners that are still fetching the data that the log refers to. */
  readonly fetching?: ReadonlySet<NodeId>
  /** Default: every link is direct. */
  readonly links?: RaftLinks | undefined
  /** Members that have `node.voter: false`. */
  readonly nonVoters?: ReadonlySet<NodeId>
  /** Members that have stopped with another history. They may have the only copy of acknowledged writes. */
  readonly diverged?: ReadonlySet<NodeId>
  readonly reports: Reports
}

export type Reports = {
  /** How long each member has been down, according to the log. An election does not restart this time. */
  readonly downMs: ReadonlyMap<NodeId, number>
  /** For each candidate that has tried its links, the members to which it has a direct Raft link. */
  readonly directLinks: ReadonlyMap<NodeId, readonly NodeId[]>
  /** The number of each member's links that are broken, on either port. */
  readonly brokenLinks: ReadonlyMap<NodeId, number>
}

/** Autopilot's conclusion from one observation. */
export type Verdict = {
  /** The desired number of voters: odd, and at most the eligible nodes unless more already vote. */
  readonly voterTarget: number
  /** How many more healthy voters or relays may fail without losing the quorum. */
  readonly failureTolerance: number
  /** The change to make now, if any. */
  readonly decision: Decision | null
  /** Why expected changes are not being made. A hold's text stays the same while its reason lasts. */
  readonly holds: readonly Hold[]
  /** The learners that may be promoted next. They must try their Raft links to each other. */
  readonly candidates: readonly NodeId[]
  /** How long this leader has seen each dead member dead. */
  readonly deadMs: ReadonlyMap<NodeId, number>
}

export type Decision = {
  readonly kind: 'promote' | 'demote' | 'remove'
  readonly node: NodeId
  /** The reason, as the rest of a sentence that starts with the action. */
  readonly why: string
}

/** The reason why an expected change is not made now. */
export type Hold = {
  readonly kind: HoldKind
  /** Null if it concerns the whole cluster. */
  readonly node: NodeId | null
  /** A sentence. */
  readonly why: string
}

export type HoldKind =
  /** A membership change is in progress. */
  | 'changing'
  /** This node is draining or recovering, so it defers to the next leader. */
  | 'not-fit'
  /** A learner is unhealthy. */
  | 'not-sound'
  /** A learner has not been healthy for long enough. */
  | 'not-steady'
  /** A change waits for copies of stored data. */
  | 'missing-copies'
  /** There are learners, but enough voters already. */
  | 'enough-voters'
  /** Promoting a single learner would make the voter count even. */
  | 'alone'
  /** A candidate has not reported its links yet. */
  | 'links-untried'
  /** With their links, the candidates would not make the cluster harder to stop. */
  | 'no-gain'
  /** A voter with `node.voter: false` cannot give up its vote yet. */
  | 'vote-needed'
  /** A voter has not been dead for long enough. */
  | 'not-long-dead'
  /** A dead voter was drained by an operator. */
  | 'awaited'
  /** Too few voters would be left without a dead one. */
  | 'too-few-left'
  /** The change would not have a stable majority. */
  | 'no-sure-majority'
  /** Another voter would be a better leader, but may not take over now. */
  | 'leader-stays'

export type AutopilotOptions = {
  readonly votersMax: number
  /** A voter that has been dead for this long loses its vote. */
  readonly deadVoterMs: number
  /** A learner that has been down for this long is removed. */
  readonly removeAfterMs: number
  /** A member counts as stable after being healthy for this long. */
  readonly stabilizationMs: number
}
