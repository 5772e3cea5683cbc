import { assert } from '../../std/assert.ts'
import { Random } from '../../std/random.ts'
import type { NodeId } from '../../model/ids.ts'
import { Broadcasts, transmitsMax } from './broadcasts.ts'
import type {
  Contact,
  GossipCounters,
  GossipOptions,
  GossipPhase,
  KeyChange,
  KeyRefusal,
  MemberEvent,
} from './effects.ts'
import { KeyValues } from './key-values.ts'
import { addressBytesMax, claimsBytesMax, messageBytesMax } from './limits.ts'
import { LocalHealth } from './local-health.ts'
import { isLive } from './member.ts'
import type { Member } from './member.ts'
import { Members } from './members.ts'
import { claimBytes, messageBytes, textBytes } from './messages.ts'
import type { MemberClaim, GossipBody, GossipMessage, Sender } from './messages.ts'
import { OwnValues } from './own-values.ts'
import type { Probe, Relay } from './probing.ts'

/**
 * The state of the gossip core: this node's own status, the members, the key-values and the pending output. The other
 * modules (membership, probing, exchange, spreading) are functions over a Core, and gossip.ts dispatches events to
 * them.
 */
export class Core {
  readonly options: GossipOptions
  readonly id: NodeId
  readonly generation: number
  readonly random: Random
  readonly members = new Members()
  readonly broadcasts = new Broadcasts()
  readonly health = new LocalHealth()
  readonly own: OwnValues
  readonly keyValues = new KeyValues()

  phase: GossipPhase = 'running'
  /** Never decreases, and only this process raises it. */
  incarnation = 0
  /** Ticks since startup. */
  tick = 0
  contacts: readonly Contact[] = []

  /** The outstanding probe of this protocol period. */
  probe: Probe | null = null
  /** Pings on behalf of other nodes, keyed by this node's sequence number. */
  readonly relays = new Map<number, Relay>()
  /** The remaining probe targets of this round (SWIM 4.3). Each round visits all live members in a new random order. */
  round: NodeId[] = []
  /** Members whose links broke. They are probed out of turn. */
  readonly urgent = new Set<NodeId>()
  /** Whether the last probe was out of turn. */
  wasUrgent = false
  nextProbeTick: number
  nextBroadcastTick = 0
  nextDigestTick: number
  /** After a state change, digests are sent more often until this tick. */
  hotUntilTick = 0
  nextExchangeTick: number
  nextReconnectTick = 0
  leaveUntilTick = 0
  #seq: number

  readonly counters: GossipCounters = {
    probes: 0,
    probesFailed: 0,
    indirectProbes: 0,
    refutations: 0,
    messagesRefused: 0,
    membersRefused: 0,
  }

  /** Output since the last `take`. */
  sent: GossipMessage[] = []
  memberEvents: MemberEvent[] = []
  changed: KeyChange[] = []
  refused: KeyRefusal[] = []

  constructor(options: GossipOptions) {
    const { id, generation, address, seed, probeTicks, probeTimeoutTicks, exchangeTicks, digestTicks } = options
    assert(Number.isSafeInteger(generation) && generation >= 0, 'a generation is a whole number')
    assert(textBytes(address) <= addressBytesMax, 'an address is not longer than a name in DNS')
    assert(probeTimeoutTicks >= 1 && probeTimeoutTicks < probeTicks, 'a probe times out within its period')
    this.options = options
    this.id = id
    this.generation = generation
    this.random = new Random(seed)
    this.own = new OwnValues(generation, options.firstVersion)
    // Random offsets desynchronize nodes that start together, and keep acks to an earlier process from matching.
    this.nextProbeTick = 1 + this.random.below(probeTicks)
    this.nextDigestTick = 1 + this.random.below(digestTicks)
    this.nextExchangeTick = 1 + this.random.below(exchangeTicks)
    this.#seq = this.random.below(2 ** 31)
  }

  /** The number of live members, including this node. */
  get nodes(): number {
    return this.members.live().length + 1
  }

  get isRunning(): boolean {
    return this.phase === 'running'
  }

  nextSeq(): number {
    this.#seq = (this.#seq + 1) % 2 ** 32
    return this.#seq
  }

  transmitsMax(): number {
    return transmitsMax(this.options.retransmitMult, this.nodes)
  }

  sender(): Sender {
    return { node: this.id, generation: this.generation, incarnation: this.incarnation, address: this.options.address }
  }

  selfClaim(): MemberClaim {
    return { ...this.sender(), status: this.phase === 'leaving' ? 'left' : 'alive', by: this.id, age: 0 }
  }

  claimOf(member: Member): MemberClaim {
    const { node, generation, incarnation, status, address, by, sinceTick } = member
    return { node, generation, incarnation, status, address, by, age: isLive(member) ? 0 : this.tick - sinceTick }
  }

  /**
   * A message to a suspected or dead member starts with the claim that says so, so that the member can refute it
   * (Lifeguard 4.3, "buddy system").
   */
  send(to: NodeId, body: GossipBody): void {
    this.#send(to, body, this.#accusationOf(to))
  }

  /** Tells a node what is known about it, so that an earlier process learns that it was superseded. */
  sendKnownClaim(member: Member): void {
    this.#send(member.node, { kind: 'news' }, this.claimOf(member))
  }

  #send(to: NodeId, body: GossipBody, first: MemberClaim | null): void {
    const claims = first === null ? [] : [first]
    const bytesMax = claimsBytesMax - (first === null ? 0 : claimBytes(first))
    claims.push(...this.broadcasts.take({ bytesMax, transmitsMax: this.transmitsMax(), except: to }))
    const message: GossipMessage = { from: this.sender(), to, claims, ...body }
    assert(messageBytes(message) <= messageBytesMax, () => `a ${body.kind} within the limit of bytes`)
    this.sent.push(message)
  }

  /** A random sample without replacement, or the whole list shuffled if it is shorter than `count`. */
  pick<T>(list: readonly T[], count: number): T[] {
    const rest = [...list]
    const picked: T[] = []
    while (picked.length < count && rest.length > 0) picked.push(...rest.splice(this.random.below(rest.length), 1))
    return picked
  }

  #accusationOf(node: NodeId): MemberClaim | null {
    const member = this.members.get(node)
    if (member !== undefined) return member.status === 'alive' ? null : this.claimOf(member)
    const tombstone = this.members.tombstone(node)
    return tombstone === undefined ? null : { node, ...tombstone, address: '', by: this.id, age: 0 }
  }
}
