import { compareIds } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { MemberView } from '../schemas.ts'
import type { MemberView as GossipMember } from '../../../../cluster/gossip/effects.ts'
import type { GossipDriver } from '../../../../cluster/gossip-driver/gossip-driver.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import type { Drain, Member } from '../../../../model/cluster/member.ts'
import { publishedCapacity } from '../../node-reports/capacity.ts'
import { drainedAtKey, drainingKey } from '../../drain/draining-members.ts'

/**
 * Combines the gossip and Raft views of the members. It includes every node known to gossip, Raft or the directory,
 * except those that have left or died and are out of the configuration. Gossiped attributes take precedence over the
 * directory's, which are older.
 */
export function memberViews(sources: MemberSources): MemberView[] {
  const { self, directory, gossip, raft } = sources
  const gossiped = new Map(gossip.members().map((member) => [member.node, member]))
  const listed = new Map(directory.map((member) => [member.node, member]))
  const { voters = [], votersOutgoing = [], learners = [] } = raft?.configuration ?? {}
  const ids = new Set([self, ...listed.keys(), ...gossiped.keys(), ...voters, ...votersOutgoing, ...learners])
  const views = [...ids].sort(compareIds).map((id): MemberView & { readonly id: NodeId } => {
    const seen = gossiped.get(id)
    const downSince = sources.downSince?.(id) ?? null
    // Gossip may still describe an earlier process than the one that this node has a link to.
    const isUp = id === self || (sources.linkedGeneration?.(id) ?? 0) > (seen?.generation ?? Infinity)
    const status = isUp ? 'alive' : (seen?.status ?? (downSince === null ? 'unknown' : 'dead'))
    const role = roleOf(id, raft)
    const says = gossip.published(id).state.get('role') ?? null
    const isSilent = id !== self && raft?.progress?.find(({ node }) => node === id)?.isActive === false
    return {
      id,
      status,
      ...(downSince !== null && !isUp && { downSince }),
      raft: role,
      disagrees: disagreement({ status, role, says, isSilent, isFormed: raft !== null }),
      draining: drainingOf(id, sources),
      ...describe(id, { sources, listed: listed.get(id), seen }),
      incarnation: id === self ? gossip.status().incarnation : (seen?.incarnation ?? 0),
      metrics: Object.fromEntries(gossip.published(id).gauges),
    }
  })
  const isGone = (status: MemberView['status']): boolean => status === 'left' || (status === 'dead' && raft !== null)
  return views.filter(({ id, status, raft: role }) => !isGone(status) || role !== 'none' || listed.has(id))
}

export type MemberSources = {
  readonly self: NodeId
  readonly generation: number
  readonly directory: readonly Member[]
  /** The drains and leaves that operators have requested. */
  readonly drains: ReadonlyMap<NodeId, Drain>
  readonly drainCancelledAt: (node: NodeId) => number
  readonly downSince?: (node: NodeId) => number | null
  readonly linkedGeneration?: (node: NodeId) => number | undefined
  /** Null before the cluster has formed. */
  readonly raft: RaftStatus | null
  readonly gossip: Pick<GossipDriver, 'members' | 'published' | 'status'>
}

type Known = {
  readonly sources: MemberSources
  readonly listed: Member | undefined
  readonly seen: GossipMember | undefined
}

function describe(
  id: NodeId,
  { sources, listed, seen }: Known,
): Pick<MemberView, 'addresses' | 'generation' | 'labels' | 'capacity' | 'version' | 'startedAt'> {
  const { state } = sources.gossip.published(id)
  const known = Math.max(seen?.generation ?? listed?.generation ?? 0, sources.linkedGeneration?.(id) ?? 0)
  const generation = id === sources.self ? sources.generation : known
  const of = (name: 'http' | 'peer' | 'raft'): string =>
    state.get(`address.${name}`) ?? (name === 'peer' ? seen?.address : undefined) ?? listed?.addresses[name] ?? ''
  const labels = [...state].flatMap(([key, value]) =>
    key.startsWith(labelPrefix) ? [[key.slice(labelPrefix.length), value] as const] : [],
  )
  return {
    addresses: { http: of('http'), peer: of('peer'), raft: of('raft') },
    generation,
    labels: state.size > 0 ? Object.fromEntries(labels) : (listed?.labels ?? {}),
    capacity: publishedCapacity(state),
    version: state.get('version') ?? listed?.version ?? '',
    startedAt: Number(state.get('startedAt') ?? listed?.startedAt ?? 0),
  }
}

function drainingOf(id: NodeId, { drains, drainCancelledAt, gossip }: MemberSources): MemberView['draining'] {
  const { state } = gossip.published(id)
  const says = state.get(drainingKey)
  // Gossip may still carry the end of an earlier drain, after which the node has served again.
  const isOutdated = says === 'drained' && Number(state.get(drainedAtKey) ?? Infinity) < drainCancelledAt(id)
  if (says === 'draining' || (says === 'drained' && !isOutdated)) return says
  return drains.has(id) ? 'wanted' : 'no'
}

const labelPrefix = 'label.'

function roleOf(id: NodeId, raft: RaftStatus | null): MemberView['raft'] {
  if (raft === null) return 'none'
  const { voters, votersOutgoing, learners } = raft.configuration
  if (raft.leader === id) return 'leader'
  if (voters.includes(id) || votersOutgoing.includes(id)) return 'voter'
  return learners.includes(id) ? 'learner' : 'none'
}

type Views = {
  readonly status: MemberView['status']
  readonly role: MemberView['raft']
  /** The role that the node gossips. Null if unknown. */
  readonly says: string | null
  /** This node leads and has not heard from the member recently. */
  readonly isSilent: boolean
  readonly isFormed: boolean
}

/** Describes how gossip and Raft disagree about a member. Null if they agree. */
function disagreement({ status, role, says, isSilent, isFormed }: Views): string | null {
  if (!isFormed) return null
  const isLive = status === 'alive' || status === 'suspect'
  if (role !== 'none' && !isLive) {
    const gossip =
      status === 'unknown' ? 'gossip does not know it' : status === 'left' ? 'it was stopped' : 'it is dead'
    return `Raft counts it as a ${role}, and ${gossip}`
  }
  if (role !== 'none' && isSilent) return `it is ${status} by gossip, and the leader of Raft hears nothing from it`
  if (role === 'none' && isLive && says !== null && says !== 'gossip')
    return `it says that it is a ${says}, and Raft does not count it`
  return null
}
