import type { CatalogScope } from '../../routing/catalog.ts'
import { listed } from '../../routing/listed.ts'
import type { Listing } from '../../routing/listing.ts'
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

// Listings are immutable, so a digest is valid for as long as its listing exists.
const known = new WeakMap<Listing, string>()
const digits = 8

function digest(listing: Listing): string {
  let text = known.get(listing)
  if (text === undefined) {
    text = sha256Hex(listing.entries.map((entry) => entry.text).join('\n')).slice(0, digits)
    known.set(listing, text)
  }
  return text
}
