import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { Member } from '../../../src/model/cluster/member.ts'
import type { Replica } from '../../../src/model/server/replica.ts'
import { ReplicaTable, type ReplicasByServer } from '../../../src/model/server/replica-table.ts'
import type { NodeId, ServerName } from '../../../src/model/ids.ts'
import type { Offer } from '../../../src/model/server/offer.ts'

/** Builders of replicas, listings and members, with defaults for what a test does not care about. */
export function replica(
  given: {
    server: string
    node: string
    generation?: number
    status?: Replica['status']
    reason?: string
    priority?: number
    offer?: Offer | null
  } & Partial<Pick<Replica, 'isolation' | 'whenUnavailable' | 'groups'>>,
): Replica {
  return {
    node: given.node as NodeId,
    generation: given.generation ?? 1,
    server: given.server as ServerName,
    transport: 'stdio',
    status: given.status ?? 'ready',
    reason: given.reason ?? '',
    priority: given.priority ?? 0,
    offer: given.offer ?? null,
    isolation: given.isolation ?? 'shared',
    whenUnavailable: given.whenUnavailable ?? 'keep',
    groups: given.groups ?? [],
  }
}

export function offer(lists: Partial<Record<keyof Offer, string>>): Offer {
  return {
    initialize: asJsonText(lists.initialize ?? '{"capabilities":{"tools":{},"resources":{},"prompts":{}}}'),
    tools: asJsonText(lists.tools ?? '[]'),
    resources: asJsonText(lists.resources ?? '[]'),
    resourceTemplates: asJsonText(lists.resourceTemplates ?? '[]'),
    prompts: asJsonText(lists.prompts ?? '[]'),
  }
}

/** JSON text of tools with these names. */
export function tools(...names: string[]): string {
  return JSON.stringify(names.map((name) => ({ name, inputSchema: { type: 'object' } })))
}

export function member(node: string, generation = 1): Member {
  return {
    node: node as NodeId,
    generation,
    addresses: { http: '', peer: '', raft: '' },
    labels: {},
    version: '0',
    startedAt: 0,
  }
}

/** Adds the index that a view reads to a state that only lists its replicas. It follows `catalogVersion`. */
export function indexed<State extends { readonly catalogVersion: number; replicas(): readonly Replica[] }>(
  state: State,
): State & { replicasByServer(): ReplicasByServer } {
  const table = new ReplicaTable()
  let version: number | undefined
  const replicasByServer = (): ReplicasByServer => {
    const { catalogVersion } = state
    if (version !== catalogVersion) table.replaceAll(state.replicas())
    version = catalogVersion
    return table.byServer
  }
  return Object.assign(state, { replicasByServer })
}
