import { compareIds, isNodeId } from '../../model/ids.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'

/**
 * The cluster's membership, stored in `configuration` entries. Every log starts with one, which all initial voters
 * write identically (consensus/bootstrap.ts). All lists are sorted bytewise and unique.
 */
export type Configuration = {
  readonly clusterId: ClusterId
  readonly voters: readonly NodeId[]
  /** The old voters during a joint configuration, otherwise empty (thesis 4.3). */
  readonly votersOutgoing: readonly NodeId[]
  readonly learners: readonly NodeId[]
  /** Learners that are promoted automatically once they have caught up. */
  readonly promotable: readonly NodeId[]
  /**
   * Outgoing voters that become learners when the joint configuration ends. Absent unless there are any, so that every
   * other configuration has the bytes that releases below feature level 10 write.
   */
  readonly learnersNext?: readonly NodeId[]
}

/** The configuration of a joining node that has not received any entries yet. */
export const noConfiguration: Configuration = {
  clusterId: '' as ClusterId,
  voters: [],
  votersOutgoing: [],
  learners: [],
  promotable: [],
}

export function makeConfiguration(clusterId: ClusterId, voters: readonly NodeId[]): Configuration {
  return { ...noConfiguration, clusterId, voters: [...voters].sort(compareIds) }
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export function encodeConfiguration(configuration: Configuration): Uint8Array {
  const { clusterId, voters, votersOutgoing, learners, promotable, learnersNext } = configuration
  return encoder.encode(JSON.stringify({ clusterId, voters, votersOutgoing, learners, promotable, learnersNext }))
}

/** Returns undefined if the bytes are not a valid configuration. */
export function decodeConfiguration(data: Uint8Array): Configuration | undefined {
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(data))
  } catch {
    return undefined
  }
  if (typeof value !== 'object' || value === null) return undefined
  const { clusterId, voters, votersOutgoing, learners, promotable, learnersNext } = value as Record<string, unknown>
  if (typeof clusterId !== 'string' || clusterId === '') return undefined
  if (!isIdList(voters) || voters.length === 0 || !isIdList(votersOutgoing)) return undefined
  if (!isIdList(learners) || !isIdList(promotable)) return undefined
  const voting = new Set([...voters, ...votersOutgoing])
  const learning = new Set(learners)
  if (learners.some((id) => voting.has(id)) || promotable.some((id) => !learning.has(id))) return undefined
  const configuration = { clusterId: clusterId as ClusterId, voters, votersOutgoing, learners, promotable }
  if (learnersNext === undefined) return configuration
  if (!isIdList(learnersNext) || learnersNext.length === 0) return undefined
  if (learnersNext.some((id) => voters.includes(id) || !votersOutgoing.includes(id))) return undefined
  return { ...configuration, learnersNext }
}

function isIdList(value: unknown): value is NodeId[] {
  if (!Array.isArray(value)) return false
  return value.every(
    (id: unknown, at) =>
      typeof id === 'string' && isNodeId(id) && (at === 0 || compareIds(value[at - 1] as string, id) < 0),
  )
}

/** A single membership change. */
export type ConfigurationChange =
  /** A learner receives the log but does not vote. With `promote`, it becomes a voter once it has caught up. */
  | { readonly kind: 'add-learner'; readonly node: NodeId; readonly promote: boolean }
  | { readonly kind: 'promote'; readonly node: NodeId }
  /** Makes a voter a learner. A leader that demotes itself steps down once that is committed. */
  | { readonly kind: 'demote'; readonly node: NodeId }
  /** Removes a voter or learner. A leader that removes itself steps down once that is committed. */
  | { readonly kind: 'remove'; readonly node: NodeId }

/**
 * Applies a change to a non-joint configuration. A change of voters yields a joint configuration, which `leaveJoint`
 * ends. Learners are added and removed directly, because they affect no quorum. Returns undefined if the change is
 * invalid or has no effect.
 */
export function changeConfiguration(from: Configuration, change: ConfigurationChange): Configuration | undefined {
  const { voters, learners, promotable } = from
  const { node } = change
  switch (change.kind) {
    case 'add-learner': {
      if (voters.includes(node) || !isNodeId(node)) return undefined
      if (learners.includes(node) && promotable.includes(node) === change.promote) return undefined
      const others = without(promotable, node)
      return {
        ...from,
        learners: including(learners, node),
        promotable: change.promote ? including(others, node) : others,
      }
    }
    case 'promote':
      if (!learners.includes(node)) return undefined
      return { ...withoutNode(from, node), voters: including(voters, node), votersOutgoing: voters }
    case 'demote':
      if (!voters.includes(node) || voters.length === 1) return undefined
      return { ...withoutNode(from, node), votersOutgoing: voters, learnersNext: [node] }
    case 'remove':
      if (learners.includes(node)) return withoutNode(from, node)
      if (!voters.includes(node) || voters.length === 1) return undefined
      return { ...withoutNode(from, node), votersOutgoing: voters }
    default:
      return undefined
  }
}

export function isJoint(configuration: Configuration): boolean {
  return configuration.votersOutgoing.length > 0
}

/** The configuration that follows a committed joint one. */
export function leaveJoint({ learnersNext = [], ...joint }: Configuration): Configuration {
  return { ...joint, votersOutgoing: [], learners: [...joint.learners, ...learnersNext].sort(compareIds) }
}

function withoutNode(from: Configuration, node: NodeId): Configuration {
  const { voters, learners, promotable } = from
  return {
    ...from,
    voters: without(voters, node),
    learners: without(learners, node),
    promotable: without(promotable, node),
  }
}

function without(ids: readonly NodeId[], node: NodeId): readonly NodeId[] {
  return ids.filter((id) => id !== node)
}

function including(ids: readonly NodeId[], node: NodeId): readonly NodeId[] {
  return [...without(ids, node), node].sort(compareIds)
}
