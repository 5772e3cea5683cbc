/** What one node knows when it evaluates the health of its cluster. */
import type { RaftLinks } from '../../../../cluster/autopilot/failure-tolerance.ts'
import type { ListenerKind } from '../../../../model/cluster/handshake.ts'
import type { LinkFault } from '../../../../model/cluster/links.ts'
import type { Alert } from '../../alerts/operations.ts'
import type { Problem } from '../operations.ts'

/** What a node checks about itself. The verdict lists a node's failed checks in this order. */
export const checkKinds = [
  'disk',
  'log',
  'history',
  'stored-data',
  'audit',
  'secrets',
  'issuer',
  'address',
  'certificate',
  'stray-files',
  'program',
] as const
export type CheckKind = (typeof checkKinds)[number]

export type FailedCheck = Pick<Problem, 'severity' | 'message' | 'advice' | 'since'> & { readonly kind: CheckKind }

/** A node that has stopped with another history, and is no member in this one. */
export type DivergedNonMember = Omit<OtherHistoryFacts, 'hasDiverged'> & { readonly id: string; readonly since: number }

export type OtherHistoryFacts = {
  readonly firstIndex: number
  readonly lastIndex: number
  /** It has stopped because of that. Otherwise it is still open which history goes on. */
  readonly hasDiverged: boolean
}

export type MemberFacts = {
  readonly id: string
  /**
   * - `up`: this node has a link to it, and gossip does not suspect it.
   * - `silent`: the link or gossip has lost it, but not both. It may just have failed, or be slow or cut off.
   * - `down`: both have lost it.
   * - `connecting`: this node has just started, and is still opening its link.
   */
  readonly contact: 'up' | 'silent' | 'down' | 'connecting'
  readonly downSince: number | null
  readonly isDrained: boolean
  /** It still answers, but is handing over its work before it exits. */
  readonly isStopping?: boolean
  /** False with `node.voter: false`. */
  readonly mayVote?: boolean
  /** It was added or replaced, and has not started since. */
  readonly isAwaited: boolean
  /** A rotation of the cluster secret has finished without it, so the cluster refuses it. */
  readonly hasMissedRotation: boolean
  /** It has committed entries that this node's history lacks. Null if none are known. */
  readonly otherHistory?: OtherHistoryFacts | null
  /** Its listeners that no voter can dial. Empty for a node that may not vote, which needs no open port. */
  readonly closedPorts: readonly ListenerKind[]
  /** The IP address from which it connects, if it cannot be dialed and advertises another one. */
  readonly seenFrom?: string | null
  /** The API keys that its configuration file defines. */
  readonly fileKeys: readonly { readonly name: string; readonly hash: string }[]
}

export type ServerFacts = {
  readonly name: string
  /** Whether it takes no calls. Otherwise it serves with a fault, such as a missing replica. */
  readonly isDown: boolean
  readonly reason: string
  /** The unreachable nodes that have run it. */
  readonly lostNodes: readonly string[]
}

export type VolumeFacts = {
  readonly server: string
  readonly isFull: boolean
  readonly reason: string
}

export type ApiFailureFacts = { readonly server: string; readonly reason: string; readonly failedAt: number }

export type HealthFacts = {
  readonly self: string
  readonly now: number
  readonly leader: string | null
  /** Why this node has no leader, if it can tell. */
  readonly waitingFor: string | null
  /** The cluster is from `quorate create`. */
  readonly hasJoinLinks: boolean
  /** Until then, its members and servers may be outdated. */
  readonly isCaughtUp: boolean
  /** Why this node refuses its clients' requests, if it is drained or is stopping. */
  readonly closed: 'drained' | 'stopping' | null
  /** What the members that are up have found wrong with themselves. */
  readonly failedChecks: readonly (FailedCheck & { readonly node: string })[]
  /** The voters and learners, and this node. */
  readonly members: readonly MemberFacts[]
  /** One set, or two while the voters change. None unless this node is a member. */
  readonly voterSets: readonly (readonly string[])[]
  /** The leader also knows which of the running voters cannot vote, for example with a full disk. */
  readonly leaderTolerance: number | null
  /** The running voters that have not had all stored data since their start, so they may lack copies that they once had. */
  readonly fetchingVoters: readonly string[]
  readonly divergedNonMembers: readonly DivergedNonMember[]
  readonly links: readonly LinkFault[]
  readonly usesRelays: RaftLinks['usesRelays']
  /** Only those with a fault. */
  readonly servers: readonly ServerFacts[]
  /** The servers that take no calls yet, although nothing has failed. */
  readonly startingServers: readonly string[]
  /** The running installs that were begun again, because `node` stopped responding. */
  readonly interruptedInstalls: readonly { readonly server: string; readonly attempts: number; readonly node: string }[]
  /** The shared volumes that refuse writes. */
  readonly failingVolumes: readonly VolumeFacts[]
  /** The HTTP APIs whose last calls have failed, but so long ago that they may have recovered. */
  readonly oldApiFailures: readonly ApiFailureFacts[]
  /** The servers whose calls all fail, although they run. */
  readonly failingServers: readonly { readonly server: string; readonly since: number }[]
  /** The firing alerts whose condition still holds. */
  readonly alerts: readonly Pick<Alert, 'rule' | 'subject' | 'message' | 'since'>[]
  /** `supported` is the highest level that the reachable members support and allow. */
  readonly featureLevel: { readonly current: number; readonly supported: number }
}
