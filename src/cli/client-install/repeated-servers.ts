/** Warns of servers that a client reaches both by itself and through the cluster. */
import { legalServerName } from '../../config/dialects/normalize.ts'
import type { offerShow } from '../../features/clients/offer/operations.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import type { View } from '../../operations/operation.ts'
import { isObject } from '../../std/is-object.ts'
import type { Entry } from './clients.ts'

export type ClusterOffer = View<typeof offerShow.output>

type InstalledEntry = {
  readonly file: string
  readonly name: string
  readonly group?: string | undefined
  readonly servers?: readonly string[] | null
}

/** `entries` are those of the client's file. The cluster is asked only if the file has other servers. */
export async function repeatedServersWarning(
  entries: Entry,
  { file, name, group, servers: chosen }: InstalledEntry,
  askOffer: () => Promise<ClusterOffer | null>,
): Promise<string | null> {
  const others = Object.keys(entries).filter(
    (each) => each !== name && each !== builtinServerName && isEnabled(entries[each]),
  )
  const offer = others.length === 0 ? null : await askOffer()
  if (offer === null) return null
  const listed = listedServers(offer, group).filter((server) => chosen?.includes(server) ?? true)
  const repeated = others.filter((each) => listed.includes(legalServerName(each)))
  if (repeated.length === 0) return null
  return `${file} and the cluster both have ${repeated.join(', ')}, so the client will see those tools twice; remove them from the file, but if "quorate dev --config" reads it, first give dev a copy`
}

function listedServers({ servers, groups }: ClusterOffer, group: string | undefined): readonly string[] {
  if (group === undefined) return servers.filter(({ tools }) => tools > 0).map(({ name }) => name)
  return groups.find(({ name, discovery }) => name === group && discovery === 'list')?.servers ?? []
}

function isEnabled(entry: unknown): boolean {
  return isObject(entry) && entry['disabled'] !== true && entry['enabled'] !== false
}
