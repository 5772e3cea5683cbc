/**
 * The interface of the gossip core: the events that its driver feeds in, and the effects that the driver must perform.
 */
import type { NodeId } from '../../model/ids.ts'
import type { GossipMessage, MemberStatus } from './messages.ts'

/** The input of the gossip core. */
export type GossipEvent =
  /** One unit of time. Deliver received messages before it. */
  | { readonly kind: 'tick' }
  /** Time passed without ticks, because this node was paused or starved. That worsens its local health. */
  | { readonly kind: 'ticks-missed'; readonly ticks: number }
  | { readonly kind: 'message'; readonly message: GossipMessage }
  /** A message from `send` certainly did not leave this node. */
  | { readonly kind: 'unsent'; readonly message: GossipMessage }
  /**
   * The connection to the peer broke or was refused, as opposed to closed as idle. Triggers a probe, but never proves
   * death.
   */
  | { readonly kind: 'link-down'; readonly peer: NodeId }
  /**
   * Replaces the initial contacts, which come from the seeds and the replicated directory. Contacts are not members.
   */
  | { readonly kind: 'contacts'; readonly contacts: readonly Contact[] }
  | { readonly kind: 'set-state'; readonly key: string; readonly value: string }
  | { readonly kind: 'delete-state'; readonly key: string }
  /** Replaces all gauges of this node. */
  | { readonly kind: 'set-gauges'; readonly gauges: ReadonlyMap<string, number> }
  /** Starts a graceful leave, which ends in the phase `left`. */
  | { readonly kind: 'leave' }
  /** An operator removed the node. Its known process counts as left, even if it is still running. */
  | { readonly kind: 'remove'; readonly node: NodeId }

export type Contact = { readonly node: NodeId; readonly address: string }

/** The output of the gossip core. */
export type GossipEffects = {
  /** Send immediately, in order and at most once. Any may be lost. */
  readonly send: readonly GossipMessage[]
  readonly members: readonly MemberEvent[]
  /** Changes of other nodes' values only. */
  readonly changed: readonly KeyChange[]
  /** Local writes that were rejected. */
  readonly refused: readonly KeyRefusal[]
  /** Set if it changed since the last `take`. */
  readonly status: GossipStatus | null
}

export type MemberEvent = {
  /**
   * - `joined`: a new process, which replaces any earlier one of that node.
   * - `suspect`: followed by `refuted` or `dead`.
   * - `alive`: a member that was declared dead has proven to be alive.
   * - `left`: it left or was removed.
   * - `forgotten`: it was reaped after being gone for a long time.
   */
  readonly kind: 'joined' | 'alive' | 'suspect' | 'refuted' | 'dead' | 'left' | 'forgotten'
  readonly node: NodeId
  readonly generation: number
  readonly incarnation: number
  readonly address: string
  /** The source of the claim. */
  readonly by: NodeId
}

/** A member's value changed. Null means that the key was deleted or the member is gone. */
export type KeyChange = {
  readonly owner: NodeId
  readonly generation: number
  readonly class: 'state' | 'gauge'
  readonly key: string
  readonly value: string | number | null
}

export type KeyRefusal = {
  readonly class: 'state' | 'gauge'
  readonly key: string
  readonly why: 'key-too-long' | 'value-too-long' | 'not-a-number' | 'too-much'
}

/**
 * `removed`: another member claims that this process has left, which means that an operator removed it.
 * `superseded`: a later generation of this node exists or existed, or another process of the same generation has left.
 * In these phases and in `left`, the core ignores all events.
 */
export type GossipPhase = 'running' | 'leaving' | 'left' | 'removed' | 'superseded'

export type GossipStatus = {
  readonly phase: GossipPhase
  /** Lifeguard's local health multiplier, from 0 (healthy) to 7 (slow or badly connected). */
  readonly health: number
  readonly incarnation: number
  /** Counts of the other nodes. */
  readonly members: Readonly<Record<MemberStatus, number>>
  readonly keys: { readonly state: number; readonly gauges: number }
}

/** Counters since startup, for metrics. */
export type GossipCounters = {
  probes: number
  probesFailed: number
  indirectProbes: number
  refutations: number
  /** Messages that were dropped as malformed or oversized. */
  messagesRefused: number
  /** New members that were ignored at the member limit. */
  membersRefused: number
}

export type MemberView = {
  readonly node: NodeId
  readonly generation: number
  readonly incarnation: number
  readonly status: MemberStatus
  readonly address: string
  readonly sinceTick: number
}

/** All durations are in ticks. */
export type GossipOptions = GossipTiming & {
  readonly id: NodeId
  /** The boot generation. It exceeds all earlier ones, so claims about them do not affect this process. */
  readonly generation: number
  /** `HOST:PORT` of this node's peer listener. */
  readonly address: string
  readonly seed: number
  /** A random start for the versions of the own key-values, so that two processes of one generation share none. */
  readonly firstVersion?: number
}

export type GossipTiming = {
  /** SWIM's protocol period: one member is probed in each. */
  readonly probeTicks: number
  /** Time without an ack before indirect probes start. Less than `probeTicks`. */
  readonly probeTimeoutTicks: number
  /** The number of indirect probes (SWIM's k). */
  readonly indirectProbes: number
  /** See suspicion.ts. */
  readonly suspicionMult: number
  readonly suspicionMaxMult: number
  /** Each claim is transmitted `retransmitMult` * ceil(log10(nodes + 1)) times. */
  readonly retransmitMult: number
  /** The interval for sending queued claims to `broadcastFanout` members, and for digests after a state change. */
  readonly broadcastTicks: number
  readonly broadcastFanout: number
  /** Dead members still receive broadcasts for this long, so that they can refute. */
  readonly broadcastToDeadTicks: number
  /** The digest interval when state is unchanged. Gauges spread at this rate. */
  readonly digestTicks: number
  /** The push-pull interval. Above 32 nodes, it grows with each doubling. */
  readonly exchangeTicks: number
  /** The interval for push-pull with a dead member, or with a contact that is not a member. */
  readonly reconnectTicks: number
  /** Dead and left members are reaped after this time, leaving only a tombstone. */
  readonly reapTicks: number
  /** How long the tombstones of this node's deleted keys are kept. */
  readonly tombstoneTicks: number
  /** Maximum duration of a graceful leave. */
  readonly leaveTicks: number
}

/**
 * The timing of memberlist's LAN profile (config.go) for a given probe interval and tick length, with a reconnect
 * attempt every 10 s. Every duration is at least one tick, and the probe timeout is shorter than the probe interval.
 */
export function gossipTiming(of: { tickMs: number; probeIntervalMs: number; probeTimeoutMs: number }): GossipTiming {
  const ticks = (ms: number): number => Math.max(1, Math.round(ms / of.tickMs))
  const probeTicks = Math.max(2, ticks(of.probeIntervalMs))
  return {
    probeTicks,
    probeTimeoutTicks: Math.min(probeTicks - 1, ticks(of.probeTimeoutMs)),
    indirectProbes: 3,
    suspicionMult: 4,
    suspicionMaxMult: 6,
    retransmitMult: 4,
    broadcastTicks: ticks(200),
    broadcastFanout: 3,
    broadcastToDeadTicks: ticks(30_000),
    digestTicks: ticks(1000),
    exchangeTicks: ticks(30_000),
    reconnectTicks: ticks(10_000),
    reapTicks: ticks(24 * 3_600_000),
    tombstoneTicks: ticks(3_600_000),
    leaveTicks: ticks(5000),
  }
}
