import { setImmediate as nextTurn } from 'node:timers/promises'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { emptyScope, type Catalog } from '../../../mcp/routing/catalog.ts'
import { listingContents } from '../../../mcp/routing/listing-contents.ts'
import { possibleOwners, type UnknownName } from '../../../mcp/routing/name-lookup.ts'
import { refreshListMethod } from '../../../mcp/upstream/listings/listings.ts'
import type { CallId, ServerName } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import { within } from '../../../std/within.ts'

/**
 * Refreshes a server's list when a client names a tool or prompt that the catalog lacks, since the server may have been
 * redeployed. The request goes to the node whose replica the catalog shows. That node limits the rate.
 * Resolves when any change is committed, or on a timeout. The caller then catches up and looks the name up again.
 */
export async function refreshOwners(rpc: Rpc, catalog: Catalog, unknown: UnknownName): Promise<void> {
  await Promise.all(
    possibleOwners(catalog, unknown).map(async ({ server, node, status }) => {
      if (node === null || status !== 'ready') return
      await ignoreRefusal(rpc.request(node, refreshList, { server, list: unknown.list }, { timeoutMs }))
    }),
  )
}

/** Concurrent requests for one list share a refresh. */
export function serveListRefreshes(options: ListRefreshOptions): void {
  const running = new Map<string, Promise<void>>()
  options.rpc.handle(refreshList, (request) => {
    const key = `${request.server} ${request.list}`
    const refresh = running.get(key) ?? refreshHere(options, request).finally(() => running.delete(key))
    running.set(key, refresh)
    return refresh.then(() => null)
  })
}

async function refreshHere(options: ListRefreshOptions, { server, list }: RefreshRequest): Promise<void> {
  const { upstreams, catalog, nextCallId, clock } = options
  // An in-process server may have announced a change in this very event loop tick.
  await nextTurn()
  const cancelled = new AbortController()
  const call = {
    id: nextCallId(),
    server,
    method: refreshListMethod,
    params: toJsonText({ list }),
    timeoutMs,
    origin: null,
  }
  const outcome = await upstreams.call(call, { onEvent: () => undefined, hasCaller: true }, cancelled.signal)
  const offer = upstreams.statuses().get(server)?.offer
  if (outcome.kind !== 'result' || !offer) return
  // An earlier fetch may have found the change, which is then still being committed.
  const offered = listingContents(upstreams.allowed(server, offer)).lists[list]
  const isCommitted = (): boolean => {
    const shown = (catalog.current().servers.get(server) ?? emptyScope)[list]
    return offered.every(({ own }) => shown.find(own) !== undefined)
  }
  if (isCommitted()) return
  const committed = Promise.withResolvers<void>()
  const unsubscribe = catalog.onChanged(() => {
    if (isCommitted()) committed.resolve()
  })
  await within(committed.promise, { clock, ms: timeoutMs, cancelled: cancelled.signal })
  unsubscribe()
}

export type ListRefreshOptions = {
  readonly rpc: Rpc
  readonly upstreams: Pick<LocalReplicas, 'call' | 'statuses' | 'allowed'>
  readonly catalog: { current(): Catalog; onChanged(listener: () => void): () => void }
  readonly nextCallId: () => CallId
  readonly clock: Clock
}

type RefreshRequest = { readonly server: ServerName; readonly list: UnknownName['list'] }

const refreshList: RpcMethod<RefreshRequest, null> = { name: 'tools.refresh-list' }
const timeoutMs = 2000
