/**
 * A server may list other tools to one client than the cluster's catalog has. For example, a tool was unlocked in that
 * client's own process, or the server lists nothing without the client's headers. This file keeps such lists.
 *
 * The node that receives a list request, or a name that it does not know, asks the nodes that hold the client's
 * connections. It keeps the answers for that client alone, and only while the catalog stays the same. They are a cache:
 * whatever is missing is asked again.
 */
import type { Pins } from '../../../mcp/calls/affinity.ts'
import type { Call, Calls, Outcome, Upstreams } from '../../../mcp/calls/call.ts'
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import type { ListingClient, OwnListingsPort } from '../../../mcp/gateway/shared/gateway-options.ts'
import { textAt } from '../../../mcp/protocol/modern.ts'
import type { Catalog, ServerCatalog } from '../../../mcp/routing/catalog.ts'
import { isPlaceholder, markedOffer } from '../../../mcp/routing/personal-servers.ts'
import { ownListMethod, ownListWaitMs, type ListKind } from '../../../mcp/upstream/listings/listings.ts'
import { forwardedNames, type HeaderValues } from '../../../model/identity/caller-headers.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { isPersonal } from '../../../model/server/credential-references.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import { listsForAnsweringClients } from '../../../model/server/questions.ts'
import { acceptsServerRequests, handshakeShownBy, isIsolated, sharingOf } from '../../../model/server/sharing.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { ExpiringMap } from '../../../std/expiring-map.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { asJsonText, jsonMembers, toJsonText } from '../../../std/json/json-text.ts'

export type OwnListingsOptions = {
  readonly catalog: () => Catalog
  /** The servers that the caller may use. */
  readonly visible: (context: RequestContext) => Catalog
  readonly policyOf: PolicyLookup
  readonly sessions: Pick<Pins<SessionId>, 'pinOf'> & { asks(session: SessionId): boolean }
  readonly principals: Pick<Pins<string>, 'pinOf'>
  /** The values of these headers in the client's request, if it came over HTTP. */
  readonly headersOf: (context: RequestContext, names: ReadonlySet<string>) => HeaderValues | undefined
  readonly rpc: Rpc
  readonly upstreams: Upstreams
  readonly calls: Calls
  readonly nextCallId: () => CallId
  readonly clock: Clock
}

/** The parts of a server's listings that replace the catalog's. Equal digests mean equal parts. */
export type OwnLists = { readonly digest: string; readonly parts: Partial<Offer> }

export class OwnListings implements OwnListingsPort {
  readonly #options: OwnListingsOptions
  /** By client, and then by server. */
  readonly #known = new WeakMap<Catalog, ExpiringMap<string, ReadonlyMap<ServerName, OwnLists>>>()
  /** The client headers on which some server's listings depend. */
  readonly #headers = new Set<string>()

  constructor(options: OwnListingsOptions) {
    this.#options = options
    options.rpc.handle(ownList, (request) => this.#answer(request))
  }

  /** Costs nothing while no client has listings of its own. */
  of(context: RequestContext | undefined): ReadonlyMap<ServerName, OwnLists> | undefined {
    return context && this.#known.get(this.#options.catalog())?.get(this.#keyOf(context))
  }

  viewing(context: RequestContext, client: ListingClient): RequestContext {
    return this.#known.has(this.#options.catalog()) ? withClient(context, client) : context
  }

  async load(given: RequestContext, { client, list, server }: Parameters<OwnListingsPort['load']>[1]): Promise<void> {
    const context = client === undefined ? given : withClient(given, client)
    const { servers } = this.#options.visible(context)
    const asked = server ? [servers.get(server) ?? []].flat() : [...servers.values()]
    const asks = client !== undefined && this.#asks(client)
    await Promise.all(
      asked.flatMap((each): Promise<unknown>[] => {
        if (this.#needsHeaders(each.server)) return [this.#connect(each.server, context, new AbortController().signal)]
        const node = this.#holderOf(each, context, asks) ?? (asks ? this.#listerOf(each, context) : undefined)
        // A connection that is too busy to answer keeps what it listed before.
        return node === undefined ? [] : [ignoreRefusal(this.#ask(node, each.server, list, context))]
      }),
    )
  }

  /** Whether the server lists its tools only to a caller with headers, and this node has not seen the caller's. */
  lacks({ server, context }: Pick<Call, 'server' | 'context'>): boolean {
    return this.#needsHeaders(server) && this.of(context)?.has(server) !== true
  }

  /** Loads the listings for a call that must not run without them. Resolves to that call's refusal, or to null. */
  async require(call: Pick<Call, 'server' | 'context'>, cancelled: AbortSignal): Promise<Outcome | null> {
    const outcome = await this.#connect(call.server, call.context ?? { principal: null }, cancelled)
    if (!this.lacks(call)) return null
    if (outcome.kind === 'rejected' || outcome.kind === 'not-sent' || outcome.kind === 'cancelled') return outcome
    const message = `policies need your tool list of server ${call.server}; the call did not run, so try again`
    return { kind: 'rejected', error: new OperatingError('server-unavailable', message, { retry: 'after' }) }
  }

  #needsHeaders(server: ServerName): boolean {
    const policy = this.#options.policyOf(server)
    if (!policy?.forwardHeaders || isPersonal(policy)) return false
    return isPlaceholder(this.#options.catalog().servers.get(server))
  }

  /** Whether the client accepts requests from a server. Such a client may get a connection of its own. */
  #asks(client: ListingClient): boolean {
    if (typeof client === 'string') return this.#options.sessions.asks(client)
    return acceptsServerRequests(Object.fromEntries(jsonMembers(client.capabilities)))
  }

  /** The node that may have a connection of the client's own. */
  #holderOf({ server, isolations }: ServerCatalog, context: Viewing, asks: boolean): NodeId | undefined {
    const { sessions, principals, policyOf } = this.#options
    const policy = policyOf(server)
    const sharing = policy && sharingOf(policy, handshakeShownBy(isolations))
    const isOfCredential = !!context.principal && sharing?.separatesCredentials === true
    if (!isOfCredential && !isolations.some((each) => isIsolated(each, { asks }))) return undefined
    const client = context[clientKey]
    if (typeof client === 'string' && !sharing?.hasOneProcessPerUser) return sessions.pinOf(client, server)
    if (client === undefined && sharing?.isInferred && !isOfCredential) return undefined
    return principals.pinOf(callerKeys.affinity(context) ?? '', server)
  }

  /** With `questions: true`, the node that lists the server for a client that may have no connection of its own yet. */
  #listerOf({ server, node, status }: ServerCatalog, context: Viewing): NodeId | undefined {
    const { sessions, principals, policyOf } = this.#options
    const policy = policyOf(server)
    if (policy === undefined || !listsForAnsweringClients(policy)) return undefined
    const client = context[clientKey]
    const pin = typeof client === 'string' ? sessions.pinOf(client, server) : undefined
    // Only the node that has a user's account can list a personal server.
    const ofAccount = isPersonal(policy) ? principals.pinOf(callerKeys.affinity(context) ?? '', server) : undefined
    return pin ?? ofAccount ?? (status === 'ready' ? node : null) ?? undefined
  }

  async #ask(node: NodeId, server: ServerName, list: ListKind, context: Viewing): Promise<void> {
    const request = { server, list, client: context[clientKey] ?? null, context: { principal: context.principal } }
    const own = await this.#options.rpc.request(node, ownList, request, { timeoutMs: ownListWaitMs })
    const { [list]: _, ...others } = this.of(context)?.get(server)?.parts ?? {}
    this.#store(context, server, own === null ? others : { ...others, [list]: asJsonText(own) })
  }

  /** The ping passes the pipeline, which adds the caller's headers. */
  async #connect(server: ServerName, context: RequestContext, cancelled: AbortSignal): Promise<Outcome> {
    const { calls, nextCallId, policyOf } = this.#options
    for (const name of forwardedNames(policyOf(server)?.forwardHeaders)) this.#headers.add(name)
    const call = {
      id: nextCallId(),
      server,
      method: 'ping',
      params: toJsonText({}),
      timeoutMs: connectWaitMs,
      origin: null,
      context,
    }
    const outcome = await calls.call(call, { onEvent: () => undefined, cancelled, left: null })
    const offer = outcome.kind === 'result' ? (JSON.parse(outcome.result) as Partial<Offer>) : {}
    this.#store(context, server, offer.initialize === undefined ? {} : markedOffer(offer as Offer, ''))
    return outcome
  }

  #store(context: RequestContext, server: ServerName, parts: Partial<Offer>): void {
    const { catalog, clock } = this.#options
    const servers = new Map(this.of(context))
    if (Object.keys(parts).length > 0) servers.set(server, { digest: sha256Hex(JSON.stringify(parts)), parts })
    else if (!servers.delete(server)) return
    const known = this.#known.get(catalog()) ?? new ExpiringMap({ clock, max: clientsMax, keptMs })
    known.set(this.#keyOf(context), servers)
    this.#known.set(catalog(), known)
  }

  #keyOf(context: Viewing): string {
    const client = context[clientKey] ?? ''
    const forwardedHeaders = this.#headers.size === 0 ? undefined : this.#options.headersOf(context, this.#headers)
    const caller = callerKeys.connection({ ...context, forwardedHeaders })
    return `${caller} ${typeof client === 'string' ? client : `${client.capabilities}${client.clientInfo}`}`
  }

  async #answer({ server, list, client, context }: OwnListRequest): Promise<string | null> {
    const { upstreams, nextCallId } = this.#options
    const isSession = typeof client === 'string'
    const call: Call = {
      id: nextCallId(),
      server,
      method: ownListMethod,
      params: toJsonText({ list }),
      timeoutMs: ownListWaitMs,
      origin: isSession ? { session: client, requestId: asJsonText('0'), isKept: false, isContinued: true } : null,
      context,
      ...(!isSession && client !== null && { client }),
    }
    const outcome = await upstreams.call(
      call,
      { onEvent: () => undefined, hasCaller: true },
      new AbortController().signal,
    )
    return (outcome.kind === 'result' ? textAt(outcome.result, list) : undefined) ?? null
  }
}

/** A copy of the context keeps a symbol key, but JSON drops it. */
const clientKey = Symbol('listing client')

type Viewing = RequestContext & { readonly [clientKey]?: ListingClient }

function withClient(context: RequestContext, client: ListingClient): Viewing {
  return { ...context, [clientKey]: client }
}

type OwnListRequest = {
  readonly server: ServerName
  readonly list: ListKind
  readonly client: ListingClient | null
  readonly context: RequestContext
}

const ownList: RpcMethod<OwnListRequest, string | null> = { name: 'tools.own-list' }
const connectWaitMs = 10_000
const clientsMax = 256
const keptMs = 600_000
