import { editOutline, wholeText, type Json } from '../../../std/json/large-json.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { ignoreRefusal } from '../../calls/ignore-refusal.ts'
import { emptyScope } from '../../routing/catalog.ts'
import type { CatalogScope } from '../../routing/catalog.ts'
import { isCatalogCursor } from '../../routing/listing.ts'
import type { ListKind } from '../../routing/listing.ts'
import type { UnknownName } from '../../routing/name-lookup.ts'
import { asJsonText, jsonAt, jsonScalarAt } from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { ServerName } from '../../../model/ids.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { ClientCalls } from './client-calls.ts'
import type { CallServer, ServerCall, ClientCall, ClientRequest } from './client-request.ts'
import { findTarget } from '../shared/call-targets.ts'
import { findGroupTarget, isRewritten, isToolSearch } from '../shared/group-calls.ts'
import { supportsApps } from '../../protocol/apps.ts'
import { listed, withoutAppOnly } from '../../routing/listed.ts'
import type { Target, TargetCall, TargetContext } from '../shared/call-targets.ts'
import { failureOf, outcomeError } from '../shared/errors.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import type { Request, RequestId } from '../../protocol/client-messages.ts'
import type { LocalSession } from './local-session.ts'
import { paramsOfPage } from './session-listings.ts'
import { listsOf } from '../shared/scope.ts'
import { canLog, setLevelOfAll, settingOf } from './session-settings.ts'
import type { Setting } from './session-settings.ts'
import { listTasks, serversWithTasks } from './task-list.ts'
import { sessionCatalog } from './shown-lists.ts'
import { withTraceFromMeta } from '../../protocol/trace-meta.ts'
import { withObjectSchemasOnly } from '../../protocol/structured-output.ts'
import { modernRevision } from '../../protocol/revisions.ts'
import { cursorOf, listMethods, listOf } from '../shared/list-requests.ts'
import { withTrail, type Trail } from '../../protocol/cluster-trail.ts'
import { trailFor } from '../shared/list-trail.ts'
import { reportUnrouted } from '../shared/unrouted.ts'
import { isIsolated } from '../../../model/server/sharing.ts'

/**
 * Handles the requests of a legacy session, on any transport. Lists come from the catalog's cached text or from the
 * per-session connection. Calls go to the server that the catalog names, with its original name restored in the params
 * and every other byte unchanged. Each request has its own reply, even if two in a session share an id.
 */
export type RequestInSession = Omit<ClientRequest, 'id'> & { readonly request: Request }

export class LegacyRequests {
  readonly calls: ClientCalls
  readonly #options: EraOptions

  constructor(options: EraOptions) {
    this.#options = options
    this.calls = new ClientCalls(options)
  }

  /**
   * Resolves when the reply has ended. This node's catalog may lag behind the cluster, so the first page of a list, or
   * an unknown name, waits to catch up with the leader. The method is then called again with `isCaughtUp`.
   */
  answer(asked: RequestInSession, isCaughtUp = false): Promise<void> {
    const { session, request, reply } = asked
    const { id, method, params } = request
    const traced = withTraceFromMeta(asked.context, params)
    const context = this.#options.ownListings?.viewing(traced, session.id) ?? traced
    const list = Object.hasOwn(listMethods, method) ? listMethods[method] : undefined
    const catalog = sessionCatalog(this.#options, session.id, context)
    const lists = listsOf(catalog, session.scope)
    const finish = (message: Json): Promise<void> => {
      reply.finish(message)
      return Promise.resolve()
    }
    if (list !== undefined) {
      const isFirstPage = cursorOf(params) === undefined
      const client = this.#options.sessions.find(session.id)
      const trail = trailFor(
        client?.clientInfo,
        { catalog, lists: lists ?? emptyScope, scope: session.scope },
        this.#options,
      )
      const own = lists && this.#listPerSession({ session, context, id, reply }, request, list, trail)
      if (own !== undefined) return own
      if (isFirstPage && !isCaughtUp) return this.#answerAfterCatchUp(asked)
      const initialize = session.scope.server && catalog.servers.get(session.scope.server)?.initialize
      const isModernServer = jsonScalarAt(initialize ?? '{}', 'protocolVersion') === modernRevision
      const hasApps = supportsApps(client?.capabilities ?? asJsonText('{}'))
      return finish(listMessage(id, { lists, list, params, isModernServer, hasApps, trail }))
    }
    if (method === 'ping') return finish(resultMessage(id, asJsonText('{}')))
    const at: ClientRequest = { session, context, id, reply }
    const { server } = session.scope
    if (server !== null) return this.#call(at, request, { server, params, result: 'plain' })
    const shown = lists ?? emptyScope
    const endpoint: TargetContext = {
      catalog,
      lists: shown,
      searchServersMax: this.#options.limits.searchServersMax,
      subscriptions: () => this.#options.sessions.find(session.id)?.subscriptions ?? [],
    }
    const { group } = session.scope
    if (isRewritten(method, shown)) {
      if (!isCaughtUp && isToolSearch(params, shown)) return this.#answerAfterCatchUp(asked)
      const found = findGroupTarget(params, { ...endpoint, group, services: this.#options.groups, context })
      return this.#routeWhenFound(asked, at, found, isCaughtUp)
    }
    const target = findTarget(request, endpoint)
    if (target !== undefined) return this.#route(asked, at, target, isCaughtUp)
    const fanOut = this.#fanOut(session, request, endpoint)
    if (fanOut !== undefined) return this.calls.gather(at, fanOut)
    return finish(errorMessage(id, rpcError(rpcCodes.methodNotFound, 'Method not found')))
  }

  async #routeWhenFound(
    asked: RequestInSession,
    at: ClientRequest,
    found: Promise<Target>,
    isCaughtUp: boolean,
  ): Promise<void> {
    if (await this.calls.isWantedAfter(at, found, asked.request)) return this.#route(asked, at, await found, isCaughtUp)
  }

  #route(asked: RequestInSession, at: ClientRequest, target: Target, isCaughtUp: boolean): Promise<void> {
    const { context, id, reply } = at
    const { request } = asked
    const { params } = request
    if (target.kind === 'call') return this.#call(at, request, target)
    if (target.kind === 'search') {
      const [first, ...others] = target.calls
      const wantsEvents = hasProgressToken(params)
      const callOf = (each: TargetCall): ClientCall => this.#callOf(at, request, each, wantsEvents)
      return this.calls.search(at, { calls: [callOf(first), ...others.map(callOf)], notFound: target.notFound })
    }
    if (target.kind === 'unknown' && !isCaughtUp) return this.#answerAfterCatchUp(asked, target.missing)
    reportUnrouted(this.#options, { context, request, session: at.session.id }, target)
    if (target.kind === 'answer') reply.finish(resultMessage(id, target.result))
    else reply.finish(target.result === undefined ? errorMessage(id, target.error) : resultMessage(id, target.result))
    return Promise.resolve()
  }

  /**
   * Catches up with the leader before answering. A node that was ahead of this one may have given the client this name,
   * or announced a list change that will not be announced again. Without a leader, local state is used.
   */
  async #answerAfterCatchUp(asked: RequestInSession, missing?: UnknownName): Promise<void> {
    const { sessions, limits, refreshMissing, loadListings, ownListings } = this.#options
    const { session, context, request, reply } = asked
    const wanted = { client: session.id, list: listOf(request.method), server: session.scope.server }
    const catchUp = async (): Promise<void> => {
      await ignoreRefusal(sessions.catchUp(limits.catchUpMs))
      await Promise.all([loadListings?.(context), ownListings?.load(context, wanted)])
    }
    const caughtUp = missing && refreshMissing ? refreshMissing(missing).then(catchUp) : catchUp()
    if (await this.calls.isWantedAfter({ session, context, id: request.id, reply }, caughtUp, request))
      return this.answer(asked, true)
  }

  /** Lists from the per-session connection. Returns undefined if the catalog should answer. */
  #listPerSession(
    at: ClientRequest,
    { method, params }: Request,
    list: ListKind,
    trail: Trail,
  ): Promise<void> | undefined {
    const { id, scope } = at.session
    const shown = scope.server === null ? undefined : this.#options.catalog().servers.get(scope.server)
    const cursor = cursorOf(params)
    if (shown === undefined || isCatalogCursor(cursor)) return undefined
    if (!this.#options.access.seesWholeList(at.context, shown.server, list)) return undefined
    const asks = this.#options.sessions.asks(id)
    if (!shown.isolations.some((isolation) => isIsolated(isolation, { asks }))) return undefined
    const { server } = shown
    const fallback = (): JsonText =>
      withTrail(
        this.#options.access.catalog(at.context).servers.get(server)?.[list].page(null) ?? emptyPage(list),
        trail,
      )
    return this.calls.list(at, {
      server,
      method,
      params: paramsOfPage(params),
      wantsEvents: hasProgressToken(params),
      fallback: cursor === undefined ? fallback : null,
      trail,
    })
  }

  #call(at: ClientRequest, request: Request, target: TargetCall): Promise<void> {
    const call = this.#callOf(at, request, target, hasProgressToken(request.params))
    return call.before === null ? this.calls.perform(at, call) : this.#performAfter(call.before, at, call)
  }

  #callOf(
    { session, context }: Pick<ClientRequest, 'session' | 'context'>,
    { method, largeParams }: Request,
    { server, params, result }: TargetCall,
    wantsEvents: boolean,
  ): ClientCall & Setting {
    const { before, confirm } = settingOf(this.#options.sessions, session, { method, params }, server)
    const first = (): ServerCall | null => this.#levelFirst(session, server, context)
    return { server, method, params, largeParams, result, wantsEvents, before, first, confirm }
  }

  async #performAfter(before: () => Promise<void>, at: ClientRequest, call: ClientCall): Promise<void> {
    const failure = await failureOf(before)
    if (failure === null) return this.calls.perform(at, call)
    const { kind, error } = failure
    return at.reply.finish(errorMessage(at.id, outcomeError(kind, error, this.#options.nextCallId())))
  }

  /** On an endpoint with several servers, the `logging/setLevel` call that this server has not received yet. */
  #levelFirst({ scope, levels }: LocalSession, server: ServerName, context: RequestContext): ServerCall | null {
    const level = scope.server === null ? levels.call(server) : null
    const own = level === null ? undefined : this.#options.access.catalog(context).servers.get(server)
    if (level === null || own === undefined || !canLog(own)) return null
    return { server, method: 'logging/setLevel', params: level }
  }

  /** The handler of a request that fans out to several servers, or undefined if the method does not. */
  #fanOut(
    session: LocalSession,
    request: Request,
    { catalog, lists }: TargetContext,
  ): ((callServer: CallServer) => Promise<JsonText>) | undefined {
    const { sessions } = this.#options
    const record = sessions.find(session.id)
    if (request.method === 'logging/setLevel' && canLog(lists) && record !== undefined)
      return (callServer) => setLevelOfAll(this.#options, { session, record, request, catalog, lists, callServer })
    if (request.method !== 'tasks/list') return undefined
    const servers = serversWithTasks(catalog, lists)
    return servers.length === 0 ? undefined : (callServer) => listTasks(request, servers, callServer)
  }
}

type ListRequest = {
  readonly lists: CatalogScope | undefined
  readonly list: ListKind
  readonly params: JsonText
  /** Whether the endpoint belongs to a single server that speaks only the modern era. */
  readonly isModernServer: boolean
  /** Whether the client supports MCP Apps. */
  readonly hasApps: boolean
  readonly trail: Trail
}

function listMessage(id: RequestId, { lists, list, params, isModernServer, hasApps, trail }: ListRequest): Json {
  const cursor = cursorOf(params)
  if (lists === undefined && cursor === undefined) return resultMessage(id, emptyPage(list))
  const all = lists && listed(lists, list)
  const listing = all === undefined || hasApps ? all : withoutAppOnly(all)
  const page = cursor === undefined || typeof cursor === 'string' ? listing?.encodedPage(cursor ?? null) : undefined
  if (page === undefined) return errorMessage(id, rpcError(rpcCodes.invalidParams, 'invalid cursor'))
  const shown = isModernServer ? withObjectSchemasOnly(wholeText(page)) : page
  return editOutline(shown, (outline) => resultMessage(id, withTrail(outline, trail)))
}

function emptyPage(list: ListKind): JsonText {
  return asJsonText(`{"${list}":[]}`)
}

function hasProgressToken(params: JsonText): boolean {
  return jsonAt(params, ['_meta', 'progressToken']) !== undefined
}
