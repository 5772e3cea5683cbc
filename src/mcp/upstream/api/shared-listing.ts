/** The accounts of a personal API all get the document's tools, so these are written, masked and checked only once. */
import type { ApiDocument } from '../../../model/http-api.ts'
import { maskListing } from '../connection/mask-message.ts'
import { fetchList, type FetchedList, type ListReply } from '../listings/listings.ts'
import type { Mask } from '../mask.ts'
import type { ApiServer } from './api-server.ts'

/** Each start of a replica has a document of its own. */
const listings = new WeakMap<ApiDocument, { readonly filters: string; readonly list: Promise<FetchedList> }>()

export function sharedListing(api: ApiServer, document: ApiDocument, mask: Mask): Promise<FetchedList> {
  const { server, limits, latest } = api.options
  const filters = JSON.stringify([latest().allow, latest().deny])
  const known = listings.get(document)
  if (known?.filters === filters) return known.list
  const ask = async (): Promise<ListReply> => {
    const written = api.list()
    await nextTurn()
    const text = maskListing(written, mask)
    await nextTurn()
    return { kind: 'result', text }
  }
  const list = fetchList({ server: server.name, limits, isListed: () => true, ask }, 'tools').then((fetched) =>
    nextTurn().then(() => fetched),
  )
  listings.set(document, { filters, list })
  return list
}

/** Doing all of it in one turn of the event loop would delay the node's heartbeats. */
const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))
