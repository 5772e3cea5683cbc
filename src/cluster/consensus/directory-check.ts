/** Keeps a replaced machine off both listeners. raft/directories.ts explains what a directory id is for. */
import type { PeerHello } from '../../model/cluster/handshake.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { mayBe } from '../raft/configuration.ts'
import type { RaftStatus } from '../raft/effects.ts'
import { isMember } from '../raft/quorum.ts'

export type KnownMembers = Pick<RaftStatus, 'configuration' | 'committedConfiguration' | 'commitIndex'>

/**
 * Whether the peer has the id of a member, but not that member's data directory. A peer that has committed more than this
 * node gets the benefit of the doubt, because it may be the successor of the member that this node knows.
 */
export function isOtherDirectory({ node, directory, commitIndex = 0 }: PeerHello, known: KnownMembers | null): boolean {
  if (known === null || commitIndex > known.commitIndex) return false
  const { configuration, committedConfiguration: committed = configuration } = known
  // The newest configuration may still be undone.
  return !mayBe(configuration, node, directory) && !(isMember(committed, node) && mayBe(committed, node, directory))
}

/**
 * Refuses a peer that has a member's id, but another data directory with a log. A peer without a log is admitted,
 * because it may be about to replace that member, and it has no state from which it could serve.
 */
export function refuseReplaced(hello: PeerHello, known: KnownMembers | null): OperatingError | null {
  if (!hasLog(hello) || !isOtherDirectory(hello, known)) return null
  return new OperatingError(
    'removed',
    `node ${hello.node} was replaced, by an operator or by a start with an empty data directory, and this is its old data directory; to take it back, run "quorate raft remove ${hello.node}" and "quorate raft add-learner ${hello.node}"`,
  )
}

/** Releases before feature level 11 send no commit index. */
export function hasLog({ commitIndex, clusterId }: PeerHello): boolean {
  return commitIndex === undefined ? clusterId !== null : commitIndex > 0
}
