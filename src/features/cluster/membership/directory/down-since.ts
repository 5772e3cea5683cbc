/** Since when a member is down, for every view that shows it. */
import type { GossipDriver } from '../../../../cluster/gossip-driver/gossip-driver.ts'
import { isLive } from '../../../../cluster/gossip/member.ts'
import type { NodeId } from '../../../../model/ids.ts'

export type DownSinceSources = {
  readonly gossip: Pick<GossipDriver, 'members' | 'statusAgeMs'>
  /** True for this node too. */
  readonly reachable: (node: NodeId) => boolean
  /** The replicated record. The leader writes it a little after the node went down. */
  readonly recorded: (node: NodeId) => number | undefined
  readonly now: number
}

/**
 * Null unless the member is known to be down. The replicated record is preferred to gossip, because it survives a
 * restart of this node, and gossip forgets a member after a day. But the record remains for a moment after the member
 * has returned, so any sign of life overrides it.
 */
export function downSince(node: NodeId, { gossip, reachable, recorded, now }: DownSinceSources): number | null {
  if (reachable(node)) return null
  const seen = gossip.members().find((member) => member.node === node)
  if (seen !== undefined && isLive(seen)) return null
  const since = recorded(node) ?? (seen && now - gossip.statusAgeMs(seen))
  return since === undefined ? null : Math.floor(Math.min(since, now))
}
