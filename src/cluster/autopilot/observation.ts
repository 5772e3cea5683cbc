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
}

export type Decision = {
  readonly kind: 'promote' | 'remove'
  readonly node: NodeId
  /** The reason, as the rest of a sentence that starts with the action. */
  readonly why: string
}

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
  /** A voter has not been dead for long enough. */
  | 'not-long-dead'
  /** A dead voter was drained by an operator. */
  | 'awaited'
  /** Removing a dead voter would leave too few. */
  | 'too-few-left'
  /** The change would not have a stable majority. */
  | 'no-sure-majority'

export type AutopilotOptions = {
  readonly votersMax: number
  /** A voter that has been dead for this long is replaced or removed. */
  readonly deadVoterMs: number
  /** A member counts as stable after being healthy for this long. */
  readonly stabilizationMs: number
}
