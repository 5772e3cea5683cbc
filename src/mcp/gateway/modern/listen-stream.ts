import { randomUUID } from 'node:crypto'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { anonymousKey, callerKeys } from '../../../model/identity/caller.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { subscriptionUriLengthMax } from '../../../model/session-limits.ts'
import type { Timer } from '../../../std/clock.ts'
import {
  jsonElements,
  jsonKind,
  jsonScalar,
  jsonScalarAt,
  toJsonText,
  withJsonMember,
  type JsonText,
} from '../../../std/json/json-text.ts'
import { TimeSlice } from '../../../std/time-slice.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { subscriptionLeaseMs, type OwnListChange } from '../../calls/stateless.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { acknowledgedMethod, emptyObject, metaKeys, objectAt, textAt, withMeta } from '../../protocol/modern.ts'
import { emptyScope, type CatalogScope } from '../../routing/catalog.ts'
import type { TargetCall } from '../shared/call-targets.ts'
import type { ListDigests } from '../shared/event-ids.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { changingLists, digestLists, type ChangingList } from '../shared/list-digests.ts'
import { listsOf } from '../shared/scope.ts'
import { targetOf } from './calls.ts'
import type { Exchange } from './exchange.ts'

/**
 * One `subscriptions/listen` request. List changes come from this node's catalog, and from the caller's own processes.
 * A resource subscription is a lease: the server's node drops it unless this stream renews it. Each renewal checks the
 * caller's roles again, and moves the subscription if its replica is gone.
 */
export class ListenStream {
  readonly id = randomUUID()
  readonly #exchange: Exchange
  readonly #options: EraOptions
  readonly #filter: Filter
  #leases: Lease[] = []
  /** Null until the acknowledgement is sent. */
  #known: ListDigests | null = null
  /** The lists that the caller's own processes have changed, until the client is told. */
  readonly #ownChanges = new Set<string>()
  #renewal: { readonly timer: Timer; readonly delayMs: number } | null = null
  #isRenewing = true
  #isStale = false

  constructor(exchange: Exchange, filter: Filter, options: EraOptions) {
    this.#exchange = exchange
    this.#filter = filter
    this.#options = options
  }

  async open(): Promise<void> {
    const { lists, uris } = this.#filter
    const known = this.#digests()
    this.#exchange.cancelled.addEventListener('abort', () => this.#isRenewing || this.#release())
    const slice = new TimeSlice(this.#options.clock)
    // Each URI is matched against every template.
    for (const uri of uris) {
      for (const { server, params } of this.#targetsOf(uri)) this.#leases.push({ uri, server, params, node: undefined })
      await slice.yieldIfDue()
    }
    await this.#renew()
    const accepted = [...new Set(this.#leases.map(({ uri }) => uri))]
    const notifications = {
      ...Object.fromEntries(lists.map((list) => [`${list}ListChanged`, true])),
      ...(accepted.length > 0 && { resourceSubscriptions: accepted }),
    }
    this.#send(acknowledgedMethod, toJsonText({ notifications }))
    this.#known = known
    this.#announceLists()
  }

  get context(): RequestContext {
    return this.#exchange.context
  }

  catalogChanged(): void {
    if (this.#exchange.cancelled.aborted) return
    this.#announceLists()
    if (this.#isRenewing) this.#isStale = true
    else this.#renewAfter(renewSoonMs)
  }

  /** Ignores the processes of other users, and of servers that this stream's endpoint does not offer to the caller. */
  ownListsChanged({ server, user, lists }: OwnListChange): void {
    if (user !== (callerKeys.process(this.context) ?? anonymousKey) || !this.#lists().servers.has(server)) return
    for (const list of lists) this.#ownChanges.add(list)
    this.#announceLists()
  }

  /** Takes a `notifications/resources/updated`. */
  resourceUpdated(from: { readonly node: NodeId; readonly server: string }, message: JsonText): void {
    const leases = this.#leases.filter(({ node, server }) => node === from.node && server === from.server)
    if (this.#known === null || leases.length === 0) return
    const params = objectAt(message, 'params') ?? emptyObject
    const subscribed = leases.filter((lease) => jsonScalarAt(lease.params, 'uri') === jsonScalarAt(params, 'uri'))
    // The update may concern a part of the subscribed resource.
    const updates =
      subscribed.length === 0 ? [params] : subscribed.map(({ uri }) => withJsonMember(params, 'uri', toJsonText(uri)))
    for (const update of updates) this.#send('notifications/resources/updated', update)
  }

  /** Tells the client to listen again on another node. */
  end(): void {
    this.#exchange.succeed(this.#tagged(toJsonText({ resultType: 'complete' })))
    this.#exchange.cancel()
  }

  #announceLists(): void {
    if (this.#known === null) return
    const before = this.#known
    const now = this.#digests()
    this.#known = now
    for (const list of this.#filter.lists)
      if (before[list] !== now[list] || this.#ownChanges.has(list))
        this.#send(`notifications/${list}/list_changed`, emptyObject)
    this.#ownChanges.clear()
  }

  #digests(): ListDigests {
    return digestLists(this.#lists())
  }

  #lists(): CatalogScope {
    const { context, scope } = this.#exchange
    return listsOf(this.#options.access.catalog(context), scope) ?? emptyScope
  }

  #targetsOf(uri: string): readonly TargetCall[] {
    const { access, limits } = this.#options
    const { context, scope } = this.#exchange
    const target = targetOf(
      { method: 'resources/subscribe', params: toJsonText({ uri }) },
      scope,
      access.catalog(context),
      limits,
    )
    if (target?.kind === 'search') return target.calls
    return target?.kind === 'call' ? [target] : []
  }

  async #renew(): Promise<void> {
    this.#isRenewing = true
    this.#isStale = false
    this.#renewal = null
    const isKept = await Promise.all(this.#leases.map((lease) => this.#acquire(lease)))
    this.#leases = this.#leases.filter((_, index) => isKept[index])
    this.#isRenewing = false
    if (this.#exchange.cancelled.aborted) return this.#release()
    const isComplete = !this.#isStale && this.#leases.every(({ node }) => node !== undefined)
    this.#renewAfter(isComplete ? subscriptionLeaseMs / 3 : retryMs)
  }

  /** Returns false if the subscription is refused for good. */
  async #acquire(lease: Lease): Promise<boolean> {
    const { outcome, node } = await this.#call('resources/subscribe', lease)
    const wasHeld = lease.node !== undefined
    if (outcome.kind === 'rejected' && outcome.error.code === 'denied') {
      // The caller has lost its right, but the server's node would send updates until the lease expires.
      if (wasHeld) this.end()
      return false
    }
    lease.node = outcome.kind === 'result' ? node : undefined
    if (outcome.kind !== 'result') return wasHeld ? this.#acquire(lease) : outcome.kind !== 'error'
    // Updates may have been missed since the last replica was lost.
    if (!wasHeld && this.#known !== null) this.#send('notifications/resources/updated', toJsonText({ uri: lease.uri }))
    return true
  }

  #renewAfter(delayMs: number): void {
    if (this.#leases.length === 0 || delayMs >= (this.#renewal?.delayMs ?? Infinity)) return
    this.#renewal?.timer.cancel()
    this.#renewal = { delayMs, timer: this.#options.clock.after(delayMs, () => void this.#renew()) }
  }

  #release(): void {
    this.#renewal?.timer.cancel()
    for (const lease of this.#leases.splice(0))
      if (lease.node !== undefined) void this.#call('resources/unsubscribe', lease)
  }

  async #call(
    method: string,
    { server, params, node }: Lease,
  ): Promise<{ outcome: Outcome; node: NodeId | undefined }> {
    const { context, request } = this.#exchange
    const call: Call = {
      id: this.#options.nextCallId(),
      server,
      method,
      params,
      timeoutMs: subscribeTimeoutMs,
      origin: null,
      context,
      client: request.client,
      continuation: { node },
      stream: { node: this.#options.node, id: `${this.id}/${server}` },
    }
    let routedTo = node
    const outcome = await this.#options.calls.call(call, {
      onEvent: () => undefined,
      routed: (to) => (routedTo = to),
      cancelled: new AbortController().signal,
      left: null,
    })
    return { outcome, node: routedTo }
  }

  #send(method: string, params: JsonText): void {
    this.#exchange.notify(notificationText(method, this.#tagged(params)))
  }

  #tagged(object: JsonText): JsonText {
    return withMeta(object, { [metaKeys.subscriptionId]: this.#exchange.request.id.text })
  }
}

type Filter = { readonly lists: readonly ChangingList[]; readonly uris: readonly string[] }
/**
 * `uri` is the client's, and `params` hold the server's. `node` is undefined while no replica holds the subscription.
 */
type Lease = { readonly uri: string; readonly server: ServerName; readonly params: JsonText; node: NodeId | undefined }

const urisMax = 256
const leaseBytes = 256
const subscribeTimeoutMs = 15_000
const renewSoonMs = 1000
const retryMs = 5000

/** Returns the filter, or what is wrong with it. */
export function readFilter(params: JsonText): Filter | string {
  const filter = objectAt(params, 'notifications')
  if (filter === undefined) return 'params.notifications must be an object'
  const flagOf = (list: ChangingList): unknown => jsonScalarAt(filter, `${list}ListChanged`)
  const invalid = changingLists.find((list) => flagOf(list) !== undefined && typeof flagOf(list) !== 'boolean')
  if (invalid !== undefined) return `params.notifications.${invalid}ListChanged must be a boolean`
  const text = textAt(filter, 'resourceSubscriptions') ?? '[]'
  const uris = jsonElements(text, 0, urisMax + 1).map((range) => jsonScalar(text, range))
  if (jsonKind(text) !== 'array' || uris.length > urisMax || !uris.every((uri) => isUri(uri)))
    return `params.notifications.resourceSubscriptions must list at most ${urisMax} URIs of up to ${subscriptionUriLengthMax} characters`
  return { lists: changingLists.filter((list) => flagOf(list) === true), uris: [...new Set(uris)] }
}

/** Estimates what an open stream holds: its request, and for each URI a lease with two more copies of it. */
export function listenBytes(params: JsonText, { uris }: Filter): number {
  return uris.reduce((sum, uri) => sum + leaseBytes + 4 * uri.length, 2 * params.length)
}

function isUri(value: unknown): value is string {
  return typeof value === 'string' && value.length <= subscriptionUriLengthMax
}
