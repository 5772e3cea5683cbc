/**
 * Finds the members whose ports are closed to inbound traffic.
 *
 * A link works whichever end has dialed it, so such a member seems fine. But the other nodes keep dialing it and keep
 * failing. Each node gossips the members that it has a link to and cannot dial. That needs no probe, and a node whose
 * dials all succeed publishes nothing. It also gossips where such a member connects from, if that is not the address that
 * it advertises.
 */
import type { GossipDriver } from '../../../cluster/gossip-driver/gossip-driver.ts'
import { stateValueBytesMax } from '../../../cluster/gossip/limits.ts'
import { parseAddress } from '../../../model/addresses.ts'
import { comesFromElsewhere, sourceHostOf } from '../../../model/cluster/source-address.ts'
import type { ListenerKind, PeerHello } from '../../../model/cluster/handshake.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'

export type DialReportsOptions = {
  readonly gossip: Pick<GossipDriver, 'stateValue' | 'setState'>
  readonly clock: Pick<Clock, 'monotonic'>
  /** The handshakes of the linked members. Voters come first, in case not all fit into a report. */
  readonly linked: () => readonly Pick<PeerHello, 'node' | 'addresses'>[]
  /** The voters whose reports are current: this node, and those that it has a link to. */
  readonly voters: () => readonly NodeId[]
  /** The `HOST:PORT` from which the member has dialed this node. */
  readonly sourceOf: (member: NodeId) => string | undefined
}

const ports = ['peer', 'raft'] as const
/** The values are lists of ids. */
const keyOf = { peer: 'dials.peer', raft: 'dials.raft' } as const
/** The value is a list of `ID=IP`: the members of `dials.peer` that connect from another address than they advertise. */
const sourcesKey = 'dials.from'
/** A member that has just returned is dialed again within 8 s. This allows for a second attempt. */
const lastingMs = 20_000

export class DialReports {
  readonly #options: DialReportsOptions
  /** Since when each member has had a link, while the last dial to it had failed. */
  readonly #since = { peer: new Map<NodeId, number>(), raft: new Map<NodeId, number>() }
  readonly #published = { peer: '', raft: '', sources: '' }

  constructor(options: DialReportsOptions) {
    this.#options = options
  }

  /** `failing` are the addresses whose last dial has failed. */
  publish(failing: Readonly<Record<ListenerKind, readonly string[]>>): void {
    const { gossip, clock, linked } = this.#options
    const nowMs = clock.monotonic()
    for (const port of ports) {
      const closed = failing[port].length === 0 ? [] : linked()
      const since = closed
        .filter(({ addresses }) => failing[port].includes(addresses[port]))
        .map(({ node }) => [node, this.#since[port].get(node) ?? nowMs] as const)
      this.#since[port] = new Map(since)
      const lasting = since.flatMap(([node, sinceMs]) => (nowMs - sinceMs >= lastingMs ? node : []))
      if (port === 'peer') this.#publishSources(closed.filter(({ node }) => lasting.includes(node)))
      const text = encode(lasting)
      if (text !== this.#published[port]) gossip.setState(keyOf[port], (this.#published[port] = text))
    }
  }

  /** The address from which the member connects, if a voter cannot dial it and it advertises another one. */
  seenFrom(member: NodeId): string | null {
    const { gossip, voters } = this.#options
    const entries = voters().flatMap((voter) => gossip.stateValue(voter, sourcesKey)?.split(' ') ?? [])
    return entries.find((entry) => entry.startsWith(`${member}=`))?.slice(member.length + 1) ?? null
  }

  #publishSources(closed: ReturnType<DialReportsOptions['linked']>): void {
    const { gossip, sourceOf } = this.#options
    const entries = closed.flatMap(({ node, addresses }) => {
      const source = sourceHostOf(sourceOf(node) ?? '')
      return comesFromElsewhere(parseAddress(addresses.peer)?.host ?? '', source) ? `${node}=${source}` : []
    })
    const text = encode(entries)
    if (text !== this.#published.sources) gossip.setState(sourcesKey, (this.#published.sources = text))
  }

  /** The listeners of the member that no other voter can dial. If only some cannot, the cause is not at that member. */
  closedPorts(member: NodeId): ListenerKind[] {
    const { gossip, voters } = this.#options
    const others = voters().filter((voter) => voter !== member)
    const cannotDial = (voter: NodeId, port: ListenerKind): boolean =>
      gossip.stateValue(voter, keyOf[port])?.split(' ').includes(member) === true
    return others.length === 0 ? [] : ports.filter((port) => others.every((voter) => cannotDial(voter, port)))
  }
}

function encode(entries: readonly string[]): string {
  const text = entries.join(' ')
  return text.length <= stateValueBytesMax ? text : text.slice(0, text.lastIndexOf(' ', stateValueBytesMax))
}
