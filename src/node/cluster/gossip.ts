import { compareIds } from '../../model/ids.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Clock } from '../../std/clock.ts'
import type { Random } from '../../std/random.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import type { Config } from '../../config/schema.ts'
import type { Log } from '../../std/log/log.ts'
import { GossipDriver } from '../../cluster/gossip-driver/gossip-driver.ts'
import type { GossipDriverOptions } from '../../cluster/gossip-driver/gossip-driver.ts'
import type { ConsensusHandle } from './consensus.ts'

/**
 * Wires gossip. It is seeded from the member directory and from the peers found through `cluster.join`. Every node
 * keeps lanes open to the voters, and a voter keeps them open to all members.
 */
export function startGossip(options: StartGossipOptions): GossipDriver {
  const { config, consensus, transport, address, linked, clock, random, log } = options
  const { node, generation } = consensus.started
  const driver = new GossipDriver({
    ...config.gossip,
    node,
    generation,
    address,
    seed: random.uint32(),
    transport,
    clock,
    afterIo: (run) => void setImmediate(run),
    log,
  })
  driver.start()
  const follow = (): void => {
    const addresses = new Map<NodeId, string>()
    for (const member of consensus.cluster.state.members()) addresses.set(member.node, member.addresses.peer)
    // A linked peer's own address takes precedence over the directory's.
    for (const hello of linked()) addresses.set(hello.node, hello.addresses.peer)
    addresses.delete(node)
    const contacts = [...addresses].map(([other, at]) => ({ node: other, address: at }))
    driver.setContacts(contacts.filter((contact) => contact.address !== '').sort((a, b) => compareIds(a.node, b.node)))
    const voters = consensus.status().raft?.configuration.voters ?? []
    const kept = new Set(voters.includes(node) ? [...voters, ...addresses.keys()] : voters)
    kept.delete(node)
    driver.keepOpen(kept)
  }
  consensus.onStatus(follow)
  consensus.onNews(follow)
  options.onLinked(follow)
  follow()
  return driver
}

export type StartGossipOptions = Pick<GossipDriverOptions, 'transport' | 'address'> & {
  readonly config: Config
  readonly consensus: ConsensusHandle
  /** The currently linked peers. */
  readonly linked: () => Iterable<PeerHello>
  readonly onLinked: (listener: () => void) => void
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}
