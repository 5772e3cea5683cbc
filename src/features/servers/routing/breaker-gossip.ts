/**
 * Each node routes by its own circuit breakers. It gossips the open ones only so that the status of every node shows
 * them.
 */
import { stateValueBytesMax } from '../../../cluster/gossip/limits.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { GossipSource } from '../../cluster/drain/draining-members.ts'

/** Its value is a list of `SERVER NODE UNTIL`, of which the oldest are left out beyond the limit of a value. */
const breakersKey = 'breakers'

/** Returns the function that reports until when a breaker refuses calls, by the cluster's clock. */
export function breakerPublisher(
  gossip: { setState(key: string, value: string): unknown },
  now: () => number,
): (server: ServerName, replica: NodeId, until: number) => void {
  let open: readonly string[] = []
  return (server, replica, until) => {
    const others = open.filter((entry) => !entry.startsWith(`${server} ${replica} `))
    open = [`${server} ${replica} ${Math.round(until)}`, ...others].filter((entry) => endOf(entry) > now())
    while (open.join().length > stateValueBytesMax) open = open.slice(0, -1)
    gossip.setState(breakersKey, open.join())
  }
}

/** The living nodes, other than `self`, whose breaker for the replica is open. */
export function openBreakers(
  gossip: Pick<GossipSource, 'published'> & { members(): readonly { node: NodeId; status: string }[] },
  { self, server, replica, nowMs }: { self: NodeId; server: ServerName; replica: NodeId; nowMs: number },
): NodeId[] {
  const isOpen = (entry: string): boolean => entry.startsWith(`${server} ${replica} `) && endOf(entry) > nowMs
  return gossip
    .members()
    .filter(({ node, status }) => node !== self && status === 'alive')
    .flatMap(({ node }) => (gossip.published(node).state.get(breakersKey)?.split(',').some(isOpen) ? node : []))
}

function endOf(entry: string): number {
  return Number(entry.slice(entry.lastIndexOf(' ') + 1))
}
