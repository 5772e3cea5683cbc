import type { SequenceValue } from '../../../../std/hash.ts'
import { asJsonText } from '../../../../std/json/json-text.ts'
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { groupLengthMax, groupsMax } from '../../../../model/server/group-limits.ts'
import { compareIds, isNodeId } from '../../../../model/ids.ts'
import type { NodeId, ServerName } from '../../../../model/ids.ts'
import type { Offer } from '../../../../model/server/offer.ts'
import type { Replica } from '../../../../model/server/replica.ts'
import { isolations } from '../../../../model/server/sharing.ts'
import type { CommandSpecs } from '../../../../state/machine/command-codec.ts'
import { isInteger, isNode, isServer, isText, isWhole } from '../../../../state/machine/fields.ts'
import type { RecordCodec, Sharing } from '../../../../state/machine/records.ts'

/** Replica commands and records, and their stored form. */
export type ReplicaCommand =
  /** Upserts a node's replica of a server. Refused unless the generation is the member's newest. */
  | { readonly kind: 'replica-set'; readonly replica: Replica }
  | { readonly kind: 'replica-delete'; readonly node: NodeId; readonly generation: number; readonly server: ServerName }

export const replicaCommands: CommandSpecs<ReplicaCommand> = {
  'replica-set': {
    tag: 4,
    title: 'publish replica',
    fields: ({ replica }) => replicaFields(replica),
    parse: (fields) => {
      const replica = replicaOf(fields)
      return replica && { kind: 'replica-set', replica }
    },
  },
  'replica-delete': {
    tag: 5,
    title: 'withdraw replica',
    fields: ({ node, generation, server }) => [node, generation, server],
    parse: replicaDeleteOf,
  },
}

export const replicaRecords: RecordCodec<Replica> = {
  section: 3,
  seed: 3,
  key: replicaKey,
  fields: replicaFields,
  parse: replicaOf,
  length: ({ offer }) => (offer === null ? 0 : offerFields(offer).reduce((sum, { length }) => sum + length, 0)),
  sharing: (featureLevel) => (featureLevel >= levelOf.sharedListings ? listingSharing() : undefined),
}

/** A list that an earlier replica of the server has too is written as its number among that server's lists. */
function listingSharing(): Sharing {
  const serverAt = 2
  const offerAt = 7
  const listsByServer = new Map<unknown, unknown[]>()
  const rewriting =
    (lookUp: (list: unknown, earlier: readonly unknown[]) => unknown) =>
    (fields: readonly unknown[]): readonly unknown[] => {
      const offer: unknown = fields[offerAt]
      if (!Array.isArray(offer)) return fields
      const earlier = listsByServer.get(fields[serverAt]) ?? []
      listsByServer.set(fields[serverAt], earlier)
      const rewrite = (list: unknown): unknown => lookUp(list, earlier) ?? (earlier.push(list), list)
      return fields.with(offerAt, offer.map(rewrite))
    }
  return {
    shorten: rewriting((list, earlier) => (earlier.includes(list) ? earlier.indexOf(list) : undefined)),
    expand: rewriting((list, earlier) => (typeof list === 'number' ? earlier[list] : undefined)),
  }
}

/** Neither a node id nor a server name contains a slash. */
export function replicaKey({ node, server }: { readonly node: NodeId; readonly server: ServerName }): string {
  return `${node}/${server}`
}

const transports = ['stdio', 'http'] as const
const visibilities = ['keep', 'hide'] as const
const statuses = ['starting', 'ready', 'failed'] as const
/** The limit for a replica's `reason`, in UTF-16 units. */
const reasonMax = 2048
/** The limit for all of a replica's listings together, in UTF-16 units. */
const offerLengthMax = 4 * 1024 * 1024

function replicaDeleteOf(fields: readonly unknown[]): ReplicaCommand | undefined {
  const [node, generation, server] = fields
  if (fields.length !== 3 || !isNode(node) || !isWhole(generation) || !isServer(server)) return undefined
  return { kind: 'replica-delete', node, generation, server }
}

function replicaFields(replica: Replica): SequenceValue[] {
  const { node, generation, server, transport, status, reason, priority, offer } = replica
  const { isolation, whenUnavailable, groups } = replica
  const numbers = [transports.indexOf(transport), statuses.indexOf(status)]
  const visibility = [isolations.indexOf(isolation), visibilities.indexOf(whenUnavailable), [...groups]]
  return [node, generation, server, ...numbers, reason, priority, offer && offerFields(offer), ...visibility]
}

function replicaOf(fields: readonly unknown[]): Replica | undefined {
  const [node, generation, server, transportNumber, statusNumber, reason, priority, offerList, ...shown] = fields
  if (!isText(node) || !isNodeId(node) || !isWhole(generation) || !isServer(server)) return undefined
  const transport = typeof transportNumber === 'number' ? transports[transportNumber] : undefined
  const status = typeof statusNumber === 'number' ? statuses[statusNumber] : undefined
  if (transport === undefined || status === undefined) return undefined
  if (typeof reason !== 'string' || reason.length > reasonMax) return undefined
  if (!isInteger(priority)) return undefined
  const offer = offerList === null ? null : offerOf(offerList)
  const visibility = visibilityOf(shown)
  if (offer === undefined || visibility === undefined) return undefined
  return { node, generation, server, transport, status, reason, priority, offer, ...visibility }
}

/** How a replica is shared, and where it is shown. */
function visibilityOf(
  fields: readonly unknown[],
): Pick<Replica, 'isolation' | 'whenUnavailable' | 'groups'> | undefined {
  const [isolationNumber, visibilityNumber, groupList] = fields
  const isolation = typeof isolationNumber === 'number' ? isolations[isolationNumber] : undefined
  const whenUnavailable = typeof visibilityNumber === 'number' ? visibilities[visibilityNumber] : undefined
  const groups = groupsOf(groupList)
  if (fields.length !== 3 || isolation === undefined || whenUnavailable === undefined) return undefined
  return groups && { isolation, whenUnavailable, groups }
}

/** The groups must be unique and sorted. */
function groupsOf(value: unknown): string[] | undefined {
  if (!Array.isArray(value) || value.length > groupsMax) return undefined
  const groups: string[] = []
  for (const group of value as unknown[]) {
    const before = groups.at(-1)
    if (!isText(group, groupLengthMax) || group === '') return undefined
    if (before !== undefined && compareIds(before, group) >= 0) return undefined
    groups.push(group)
  }
  return groups
}

function offerFields(offer: Offer): string[] {
  return [offer.initialize, offer.tools, offer.resources, offer.resourceTemplates, offer.prompts]
}

function offerOf(value: unknown): Offer | undefined {
  if (!Array.isArray(value) || value.length !== 5) return undefined
  let length = 0
  for (const part of value as unknown[]) {
    if (typeof part !== 'string' || part === '') return undefined
    length += part.length
  }
  if (length > offerLengthMax) return undefined
  const [initialize, tools, resources, resourceTemplates, prompts] = (value as string[]).map(asJsonText)
  if (initialize === undefined || tools === undefined || resources === undefined) return undefined
  if (resourceTemplates === undefined || prompts === undefined) return undefined
  return { initialize, tools, resources, resourceTemplates, prompts }
}
