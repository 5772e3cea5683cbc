import { editOutline } from '../../../std/json/large-json.ts'
import type { ServerResponse } from 'node:http'
import type { NodeId } from '../../../model/ids.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import { jsonElements, type JsonText } from '../../../std/json/json-text.ts'
import { ignoreRefusal } from '../../calls/ignore-refusal.ts'
import type { OwnListChange } from '../../calls/stateless.ts'
import type { IncomingBody } from '../../protocol/client-messages.ts'
import { rpcCodes } from '../../protocol/json-rpc.ts'
import {
  listenMethod,
  missingCapabilityError,
  supportsTasks,
  taskMethods,
  tasksExtension,
  textAt,
} from '../../protocol/modern.ts'
import { emptyScope, type CatalogScope } from '../../routing/catalog.ts'
import { supportsApps } from '../../protocol/apps.ts'
import { listed, withoutAppOnly } from '../../routing/listed.ts'
import type { ListKind } from '../../routing/listing.ts'
import { abandonedError, outcomeError } from '../shared/errors.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { type Refusal, drainingRefusal } from '../shared/refusal.ts'
import { listsOf, whyNotServed } from '../shared/scope.ts'
import { catchUpFor, methodNotFound, ModernCalls, viewOf } from './calls.ts'
import { discoveryOf } from './discovery.ts'
import { Exchange, type Sender } from './exchange.ts'
import { listenBytes, ListenStream, readFilter } from './listen-stream.ts'
import { RequestReader } from './request.ts'
import { Results } from './results.ts'
import { Tickets } from './tickets.ts'
import { modernRevision } from '../../protocol/revisions.ts'
import { cursorOf, listMethods } from '../shared/list-requests.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import { overShare, refusalOfSlot } from '../../../model/over-share.ts'
import { Budget } from '../../../std/budget.ts'
import { nodeCalls } from '../shared/limits.ts'
import { withTrail } from '../../protocol/cluster-trail.ts'
import { trailFor } from '../shared/list-trail.ts'
import { eventMethods, eventsExtension, isEndless, isSubscriptionMethod } from '../../protocol/events.ts'

/** Serves MCP 2026-07-28. Requests are stateless: none writes to the Raft log, and any node can take any of them. */
export class ModernEra {
  readonly #options: EraOptions
  readonly #shared: SharedWithSessions
  readonly #reader = new RequestReader()
  readonly #results: Results
  readonly #calls: ModernCalls
  readonly #active = new ChurningMap<number, Exchange>()
  readonly #streams = new Map<string, OpenStream>()
  readonly #streamSlots: Budget
  readonly #streamBytes: Budget
  #requests = 0

  constructor(shared: SharedWithSessions, options: EraOptions) {
    const tickets = new Tickets(options.sealer, options.clock)
    this.#options = options
    this.#shared = shared
    this.#streamSlots = new Budget(options.limits.streamsMax)
    this.#streamBytes = new Budget(options.limits.listenBytesMax)
    this.#results = new Results(tickets, options.version)
    this.#calls = new ModernCalls(options, tickets, this.#results)
  }

  get counters(): { readonly requests: number; readonly active: number; readonly streams: number } {
    return { requests: this.#requests, active: this.#active.size, streams: this.#streams.size }
  }

  async serve(sender: Sender, body: IncomingBody, res: ServerResponse): Promise<void> {
    const { limits, sessions } = this.#options
    const shared = this.#shared
    if (body.kind === 'notification') return void res.writeHead(202).end()
    if (body.kind !== 'request')
      return shared.refuse(res, {
        status: 400,
        code: rpcCodes.invalidRequest,
        message: `MCP ${modernRevision} has no batches or client responses`,
      })
    const { id, method } = body
    const request = this.#reader.read(body, res.req.headers)
    if ('status' in request) return shared.refuse(res, { ...request, id })
    if (this.#listsOf(sender) === undefined) {
      await ignoreRefusal(sessions.catchUp(limits.catchUpMs))
      if (this.#listsOf(sender) === undefined)
        return shared.refuse(res, {
          status: 404,
          id,
          message: whyNotServed(this.#options.access.catalog(sender.context), sender.scope),
        })
    }
    if (!shared.accepts(isEndless(method) ? 'everything' : 'known-sessions'))
      return shared.refuse(res, { ...drainingRefusal, id })
    const exchange = new Exchange(request, sender, res, this.#options)
    const { calls } = shared.requests
    const holder = quotaOwnerOf(sender.context)
    const refusal = refusalOfSlot(calls.slots, holder, nodeCalls)
    if (refusal !== undefined) return this.#overloaded(exchange, refusal)
    calls.slots.charge(holder)
    const number = (this.#requests += 1)
    shared.counters.messages += 1
    this.#active.set(number, exchange)
    try {
      await this.#answer(exchange)
    } finally {
      this.#active.delete(number)
      calls.slots.release(holder)
      if (exchange.cancelled.aborted) calls.counters.cancelled += 1
    }
  }

  watchers(): Iterable<OpenStream> {
    return this.#streams.values()
  }

  /** `address` is `{stream}/{server}`. */
  resourceUpdated(address: string, from: NodeId, message: JsonText): void {
    const [stream = '', server = ''] = address.split('/')
    this.#streams.get(stream)?.resourceUpdated?.({ node: from, server }, message)
  }

  ownListsChanged(change: OwnListChange): void {
    for (const stream of this.#streams.values()) stream.ownListsChanged?.(change)
  }

  /** Ends every open request, for a node that is drained or stopping. */
  abandon(): void {
    for (const stream of this.#streams.values()) stream.end()
    for (const exchange of this.#active.values()) {
      exchange.fail(outcomeError('unknown', abandonedError, this.#options.nextCallId()))
      exchange.cancel()
    }
  }

  #answer(exchange: Exchange): Promise<void> | void {
    const { method } = exchange.request
    if (method === 'tools/call') return this.#calls.call(exchange)
    const lists = this.#listsOf(exchange) ?? emptyScope
    const list = Object.hasOwn(listMethods, method) ? listMethods[method] : undefined
    if (list !== undefined) return this.#list(exchange, list)
    if (method === 'server/discover') return this.#discover(exchange)
    if (method === eventMethods.list || isSubscriptionMethod(method)) return this.#events(exchange)
    if (method === listenMethod) return this.#listen(exchange)
    if (taskMethods.has(method)) return this.#calls.task(exchange, lists)
    return unavailableMethods.test(method) ? exchange.fail(methodNotFound) : this.#calls.call(exchange)
  }

  async #discover(exchange: Exchange): Promise<void> {
    const { access, limits, loadListings } = this.#options
    const { request, scope, context } = exchange
    // Only the caller's own connection shows whether a personal server has events, and a client asks only once.
    if (textAt(request.client.capabilities, 'extensions', eventsExtension) !== undefined) await loadListings?.(context)
    const form = { results: this.#results, instructionsMax: limits.instructionsMax }
    exchange.succeed(discoveryOf(access.catalog(context), scope, this.#listsOf(exchange) ?? emptyScope, form))
  }

  async #events(exchange: Exchange): Promise<void> {
    const { EventRequest } = await import('./events.ts')
    const options = this.#options
    const holdStream = (stream: OpenStream): boolean =>
      this.#holdStream(exchange, options.nextCallId(), stream, 4 * exchange.request.params.length)
    await new EventRequest(exchange, { options, calls: this.#calls, results: this.#results, holdStream }).answer()
  }

  async #list(exchange: Exchange, list: ListKind): Promise<void> {
    const cursor = cursorOf(exchange.request.params)
    if (cursor === undefined) await catchUpFor(this.#options, exchange)
    const catalog = this.#options.access.catalog(viewOf(this.#options, exchange))
    const lists = listsOf(catalog, exchange.scope) ?? emptyScope
    const trail = trailFor(exchange.request.client.clientInfo, { catalog, lists, scope: exchange.scope }, this.#options)
    const isDeclared = (list === 'resourceTemplates' ? 'resources' : list) in lists.capabilities
    if (!isDeclared && lists[list].entries.length === 0) return exchange.fail(methodNotFound)
    const all = listed(lists, list)
    const listing = supportsApps(exchange.request.client.capabilities) ? all : withoutAppOnly(all)
    const page = cursor === undefined || typeof cursor === 'string' ? listing.encodedPage(cursor ?? null) : undefined
    return page === undefined
      ? exchange.rejectParams('invalid cursor')
      : exchange.succeed(editOutline(page, (outline) => withTrail(this.#results.uncacheable(outline), trail)))
  }

  async #listen(exchange: Exchange): Promise<void> {
    const filter = readFilter(exchange.request.params)
    if (typeof filter === 'string') return exchange.rejectParams(filter)
    const { params, client } = exchange.request
    const namesTasks = jsonElements(textAt(params, 'notifications', 'taskIds') ?? '[]', 0, 1).length > 0
    if (namesTasks && !supportsTasks(client.capabilities))
      return exchange.fail(missingCapabilityError({ extensions: { [tasksExtension]: {} } }))
    const stream = new ListenStream(exchange, filter, this.#options)
    if (this.#holdStream(exchange, stream.id, stream, listenBytes(params, filter))) await stream.open()
  }

  /** Counts the stream until its exchange is cancelled. Returns false if it must not open. */
  #holdStream(exchange: Exchange, id: string, stream: OpenStream, bytes: number): boolean {
    const holder = quotaOwnerOf(exchange.context)
    const refusal =
      refusalOfSlot(this.#streamSlots, holder, { limit: 'streams', what: 'listen streams open' }) ??
      this.#refusalOfBytes(holder, bytes)
    if (refusal !== undefined) this.#overloaded(exchange, refusal)
    if (refusal !== undefined || exchange.cancelled.aborted) return false
    this.#streams.set(id, stream)
    this.#streamSlots.charge(holder)
    this.#streamBytes.charge(holder, bytes)
    exchange.cancelled.addEventListener('abort', () => {
      if (!this.#streams.delete(id)) return
      this.#streamSlots.release(holder)
      this.#streamBytes.release(holder, bytes)
    })
    return true
  }

  #refusalOfBytes(holder: string, bytes: number): OperatingError | undefined {
    const budget = this.#streamBytes
    if (budget.admits(holder, bytes)) return undefined
    const held = budget.heldBy(holder)
    const message = `the listen streams of this node may hold ${budget.limit} bytes together, and yours hold ${held}; close some, or subscribe to fewer resources`
    return overShare(message, { limit: 'listenBytes', holder, held })
  }

  #overloaded(exchange: Exchange, error: OperatingError): void {
    const { context, request, scope } = exchange
    const id = this.#options.nextCallId()
    this.#options.onUnrouted?.({ id, context, request, server: scope.server, outcome: { kind: 'rejected', error } })
    exchange.fail(outcomeError('rejected', error, id))
  }

  #listsOf({ scope, context }: Sender): CatalogScope | undefined {
    return listsOf(this.#options.access.catalog(context), scope)
  }
}

/** A listen stream or an event stream. */
type OpenStream = Pick<ListenStream, 'context' | 'catalogChanged' | 'end'> &
  Partial<Pick<ListenStream, 'resourceUpdated' | 'ownListsChanged'>>

/** Removed from the protocol, or internal. Other unknown methods may be extensions. */
const unavailableMethods =
  /^(?:initialize|ping|logging\/setLevel|resources\/(?:un)?subscribe)$|^(?:tasks|notifications|quorate)\//

/** Both eras share the drain state, the counters and the node's limit on calls. */
type SharedWithSessions = {
  refuse(res: ServerResponse, refusal: Refusal): void
  accepts(needed: 'everything' | 'known-sessions'): boolean
  readonly counters: { messages: number }
  readonly requests: { readonly calls: { readonly slots: Budget; readonly counters: { cancelled: number } } }
}
