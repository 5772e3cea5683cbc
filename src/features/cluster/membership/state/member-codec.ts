import type { SequenceValue } from '../../../../std/hash.ts'
import { compareIds, isNodeId } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { labelLengthMax, labelsMax } from '../../../../model/cluster/label-limits.ts'
import { drains } from '../../../../model/cluster/member.ts'
import type { Drain, Member } from '../../../../model/cluster/member.ts'
import type { CommandSpecs } from '../../../../state/machine/command-codec.ts'
import { isNode, isText, isWhole } from '../../../../state/machine/fields.ts'
import type { RecordCodec } from '../../../../state/machine/records.ts'

/** Commands and records of the member directory, and their stored form. */
export type MemberCommand =
  /** Upserts a node's entry in the directory. A newer generation also marks the older one as down. */
  | { readonly kind: 'member-set'; readonly member: Member }
  /** Deletes the entry and replicas of a node that has left the configuration. A newer generation is kept. */
  | { readonly kind: 'member-delete'; readonly node: NodeId; readonly generation: number }
  /** The process of this generation has ended or is unreachable. Its replicas fail but keep their listings. */
  | { readonly kind: 'member-down'; readonly node: NodeId; readonly generation: number }
  /** An operator's drain or leave request for a node in the directory. Null cancels it. */
  | { readonly kind: 'member-drain'; readonly node: NodeId; readonly drain: Drain | null }

export type DrainRecord = { readonly node: NodeId; readonly drain: Drain }

export const memberCommands: CommandSpecs<MemberCommand> = {
  'member-set': {
    tag: 3,
    title: 'publish member',
    fields: ({ member }) => memberFields(member),
    parse: (fields) => {
      const member = memberOf(fields)
      return member && { kind: 'member-set', member }
    },
  },
  'member-delete': {
    tag: 7,
    title: 'withdraw member',
    fields: ({ node, generation }) => [node, generation],
    parse: (fields) => generationCommandOf('member-delete', fields),
  },
  'member-down': {
    tag: 20,
    title: 'note that the node is down',
    fields: ({ node, generation }) => [node, generation],
    parse: (fields) => generationCommandOf('member-down', fields),
  },
  'member-drain': {
    tag: 12,
    title: 'drain node',
    fields: ({ node, drain }) => [node, drain && drains.indexOf(drain)],
    parse: memberDrainOf,
  },
}

export const memberRecords: RecordCodec<Member> = {
  section: 2,
  seed: 2,
  key: ({ node }) => node,
  fields: memberFields,
  parse: memberOf,
}

export const drainRecords: RecordCodec<DrainRecord> = {
  section: 8,
  seed: 6,
  key: ({ node }) => node,
  fields: drainFields,
  parse: drainOf,
}

function generationCommandOf(
  kind: 'member-delete' | 'member-down',
  fields: readonly unknown[],
): MemberCommand | undefined {
  const [node, generation] = fields
  if (fields.length !== 2 || !isNode(node) || !isWhole(generation)) return undefined
  return { kind, node, generation }
}

function memberDrainOf(fields: readonly unknown[]): MemberCommand | undefined {
  const [node, place] = fields
  const drain = place === null ? null : drainAt(place)
  if (fields.length !== 2 || !isNode(node) || drain === undefined) return undefined
  return { kind: 'member-drain', node, drain }
}

function memberFields(member: Member): SequenceValue[] {
  const { node, generation, addresses, labels, version, startedAt } = member
  const sorted = Object.entries(labels).sort(([a], [b]) => compareIds(a, b))
  return [node, generation, addresses.http, addresses.peer, addresses.raft, sorted, version, startedAt]
}

function memberOf(fields: readonly unknown[]): Member | undefined {
  const [node, generation, http, peer, raft, labelList, version, startedAt] = fields
  if (fields.length !== 8 || !isText(node) || !isNodeId(node) || !isWhole(generation) || !isWhole(startedAt))
    return undefined
  if (!isText(http) || !isText(peer) || !isText(raft) || !isText(version)) return undefined
  const labels = labelsOf(labelList)
  return labels && { node, generation, addresses: { http, peer, raft }, labels, version, startedAt }
}

function drainFields({ node, drain }: DrainRecord): SequenceValue[] {
  return [node, drains.indexOf(drain)]
}

function drainOf(fields: readonly unknown[]): DrainRecord | undefined {
  const [node, place] = fields
  const drain = drainAt(place)
  if (fields.length !== 2 || !isText(node) || !isNodeId(node) || drain === undefined) return undefined
  return { node, drain }
}

function drainAt(place: unknown): Drain | undefined {
  return typeof place === 'number' ? drains[place] : undefined
}

function labelsOf(value: unknown): Record<string, string> | undefined {
  if (!Array.isArray(value) || value.length > labelsMax) return undefined
  const labels: [string, string][] = []
  for (const pair of value as unknown[]) {
    if (!Array.isArray(pair) || pair.length !== 2) return undefined
    const [name, text] = pair as unknown[]
    const before = labels.at(-1)?.[0]
    if (!isText(name, labelLengthMax) || !isText(text, labelLengthMax)) return undefined
    if (before !== undefined && compareIds(before, name) >= 0) return undefined
    labels.push([name, text])
  }
  return Object.fromEntries(labels)
}
