import type { GossipDriver } from '../../cluster/gossip-driver/gossip-driver.ts'
import { storedLimits, type StoredLimits } from '../../model/cluster/stored-limits.ts'
import type { Parts } from '../parts.ts'

/** Gossips this node's heap, and derives the limits from the smallest that a member has announced. */
export function wireStoredLimits(
  { cluster, load, clock }: Parts<'cluster'>,
  gossip: Pick<GossipDriver, 'setState' | 'published'>,
): StoredLimits {
  const own = load.heap().limit
  gossip.setState(heapKey, String(own))
  let smallest = { bytes: own, until: -Infinity }
  return storedLimits(() => {
    const nowMs = clock.monotonic()
    if (nowMs < smallest.until) return smallest.bytes
    const heaps = cluster.state.members().map(({ node }) => Number(gossip.published(node).state.get(heapKey)) || own)
    smallest = { bytes: Math.min(own, ...heaps), until: nowMs + 1000 }
    return smallest.bytes
  })
}

const heapKey = 'heapBytes'
