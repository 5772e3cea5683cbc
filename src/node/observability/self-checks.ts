/** Starts the checks that a node makes of itself, with those of its disk, its secrets and its program. */
import { SelfChecks } from '../../features/observability/status/self-checks.ts'
import { describeOtherHistory } from '../../features/observability/status/core/copies.ts'
import { diskFinding, logFinding, secretsFinding } from '../../features/observability/status/core/findings.ts'
import type { NodeId } from '../../model/ids.ts'
import type { NodeOptions } from '../node.ts'
import type { Parts } from '../parts.ts'

export function startSelfChecks(
  parts: Parts<'consensus' | 'peers' | 'catchUp'>,
  { checkProgram }: Pick<NodeOptions, 'checkProgram'>,
): SelfChecks {
  const { node, consensus, peers, catchUp, clock, stops } = parts
  const checks = new SelfChecks({ self: node, gossip: peers.gossip, clock })
  stops.add('self-checks', () => checks.stop())
  checks.add('disk', () => (consensus.status().isDiskFull ? diskFinding(node) : null))
  checks.add('log', () => (consensus.status().quarantine?.isOver === false ? logFinding(node) : null))
  // A third node may agree with both histories, and would see only a broken link. A leader ends this by itself.
  checks.add('history', () => {
    const { raft, otherHistories } = consensus.status()
    const other = raft?.leader === null ? otherHistories.find(({ hasDiverged }) => !hasDiverged) : undefined
    return other === undefined ? null : describeOtherHistory(other.node, other, node)
  })
  consensus.onStatus(() => checks.run('disk'))
  consensus.onStatus(() => checks.run('log'))
  // Until it has caught up, a node with the right secret may not have replayed the rotation to it.
  checks.add('secrets', () => (catchUp.isDone && consensus.sealer.isLocked ? secretsFinding(node) : null))
  if (checkProgram !== undefined) checks.add('program', () => checkProgram(node))
  return checks
}

/** The leader hears of a full disk through Raft, sooner than by gossip. */
export function hasFullDisk({ consensus, selfChecks }: Parts<'consensus' | 'selfChecks'>, member: NodeId): boolean {
  const progress = consensus.status().raft?.progress.find(({ node }) => node === member)
  return progress?.isDiskFull === true || selfChecks.isFailing(member, 'disk')
}
