/**
 * Knows the distance (the round-trip time) of every link. Each node measures its own links, with the pings that it
 * sends anyway, and gossips the results when they change markedly. So a cluster whose network is steady sends nothing
 * extra.
 */
import type { Distances } from '../../model/cluster/distance.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Clock } from '../../std/clock.ts'
import { stateValueBytesMax } from '../gossip/limits.ts'
import { LinkDistance } from '../gossip/link-distance.ts'
import type { GossipDriver } from './gossip-driver.ts'

export type GossipedDistancesOptions = {
  readonly self: NodeId
  readonly gossip: Pick<GossipDriver, 'published' | 'setState' | 'onRoundTrip' | 'onMember' | 'members'>
  /** Voters first, in case not all links fit into a gossiped value. */
  readonly members: () => readonly NodeId[]
  readonly clock: Pick<Clock, 'monotonic'>
}

/** The value is a list like `n2=0.4 n3=81`. */
const distancesKey = 'distances'
/** A distance is gossiped again when it has changed by this share, and by at least this much. */
const changeShare = 0.05
const changeMinMs = 2

export class GossipedDistances implements Distances {
  readonly #options: GossipedDistancesOptions
  readonly #links = new Map<NodeId, LinkDistance>()
  #published: ReadonlyMap<NodeId, number> = new Map()

  constructor(options: GossipedDistancesOptions) {
    this.#options = options
    options.gossip.onRoundTrip((peer, ms) => this.measured(peer, ms))
    options.gossip.onMember(() => {
      const known = new Set(options.gossip.members().map(({ node }) => node))
      for (const peer of this.#links.keys()) if (!known.has(peer)) this.#links.delete(peer)
    })
  }

  to(node: NodeId): number | undefined {
    return node === this.#options.self ? 0 : this.#links.get(node)?.ms
  }

  between(a: NodeId, b: NodeId): number | undefined {
    const ms = Math.min(this.#reported(a, b) ?? Infinity, this.#reported(b, a) ?? Infinity)
    return a === b ? 0 : ms === Infinity ? undefined : ms
  }

  /** The peer has answered a ping. */
  measured(peer: NodeId, roundTripMs: number): void {
    const { self, gossip, clock } = this.#options
    const link = this.#links.get(peer) ?? new LinkDistance()
    this.#links.set(peer, link)
    const delayOf = (node: NodeId): number => gossip.published(node).gauges.get('loopDelayMedianMs') ?? 0
    link.record({ atMs: clock.monotonic(), roundTripMs, loopDelayMs: delayOf(self) + delayOf(peer) })
    if (link.ms === undefined) return
    const before = this.#published.get(peer)
    if (before === undefined || Math.abs(link.ms - before) >= Math.max(changeMinMs, changeShare * before))
      this.#publish()
  }

  #reported(by: NodeId, peer: NodeId): number | undefined {
    if (by === this.#options.self) return this.to(peer)
    const text = this.#options.gossip.published(by).state.get(distancesKey) ?? ''
    const at = ` ${text}`.indexOf(` ${peer}=`)
    const ms = at === -1 ? NaN : Number.parseFloat(text.slice(at + peer.length + 1))
    return ms >= 0 ? ms : undefined
  }

  #publish(): void {
    const distances = this.#options.members().flatMap((member) => {
      const ms = this.#links.get(member)?.ms
      return ms === undefined ? [] : [[member, Number(ms.toFixed(ms < 10 ? 1 : 0))] as const]
    })
    this.#published = new Map(distances)
    const text = distances.map(([member, ms]) => `${member}=${ms}`).join(' ')
    const end = text.length <= stateValueBytesMax ? text.length : text.lastIndexOf(' ', stateValueBytesMax)
    this.#options.gossip.setState(distancesKey, text.slice(0, end))
  }
}
