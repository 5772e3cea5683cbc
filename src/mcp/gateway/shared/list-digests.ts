/**
 * A client is told that a list has changed only if the list that it sees is different. To find that out cheaply, the
 * gateway compares short hashes of the lists, which this file computes and caches.
 */
import type { CatalogScope } from '../../routing/catalog.ts'
import { listed } from '../../routing/listed.ts'
import type { Difference, Listing, ListingEntry } from '../../routing/listing.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { ListDigests } from './event-ids.ts'

/** The lists whose changes are announced to clients. */
export type ChangingList = keyof ListDigests
export const changingLists: readonly ChangingList[] = ['tools', 'resources', 'prompts']

export function digestLists(lists: CatalogScope): ListDigests {
  return {
    tools: digest(listed(lists, 'tools')),
    resources: `${digest(lists.resources)}${digest(lists.resourceTemplates)}`,
    prompts: digest(lists.prompts),
  }
}

/** The sum of the entries' hashes. So for a list that replaces part of a shared one, only that part is hashed. */
function digest(listing: Listing): string {
  return (sumsOf(listing).total >>> 0).toString(16).padStart(8, '0')
}

type Sums = { readonly total: number; readonly byServer: ReadonlyMap<string, number> }

// Listings and their entries are immutable.
const knownSums = new WeakMap<Listing, Sums>()
const knownHashes = new WeakMap<ListingEntry, number>()

function sumsOf(listing: Listing): Sums {
  let sums = knownSums.get(listing)
  if (sums === undefined)
    knownSums.set(listing, (sums = listing.difference ? sumDifference(listing.difference) : sumEntries(listing)))
  return sums
}

function sumDifference({ shared, replaced, own }: Difference): Sums {
  const { total, byServer } = sumsOf(shared)
  const kept = [...replaced].reduce((sum, server) => sum - (byServer.get(server) ?? 0), total)
  return { total: (kept + sumsOf(own).total) | 0, byServer: new Map() }
}

function sumEntries({ entries, order }: Listing): Sums {
  const byServer = new Map<string, number>()
  let total = 0
  for (const [at, entry] of entries.entries()) {
    let hash = knownHashes.get(entry)
    if (hash === undefined) knownHashes.set(entry, (hash = Number.parseInt(sha256Hex(entry.text).slice(0, 8), 16)))
    // If the order is not decided by the names, a change of order must change the digest too.
    const term = Math.imul(hash, order === 'as-given' ? 2 * at + 1 : 1)
    byServer.set(entry.server, ((byServer.get(entry.server) ?? 0) + term) | 0)
    total = (total + term) | 0
  }
  return { total, byServer }
}
