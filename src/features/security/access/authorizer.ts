import type { Call, QueuedNotification } from '../../../mcp/calls/call.ts'
import type { GatewayAccess } from '../../../mcp/gateway/shared/access-port.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { isWork } from '../../../mcp/routing/demand.ts'
import { splitQualifiedUri } from '../../../mcp/routing/links.ts'
import type { ListKind } from '../../../mcp/routing/listing.ts'
import type { UnknownName } from '../../../mcp/routing/name-lookup.ts'
import type { ServerName, SessionId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { boundTo, isSessionOf } from '../../../model/identity/session-owner.ts'
import { jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import type { Operation, Permission } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { filteredCatalog, passesFilter, type CallerFilter, type Restriction } from './core/caller-filter.ts'
import { CatalogView } from './core/catalog-view.ts'
import { allGrants, guardGrants, matchedLengthMax, type Grants } from './core/grants.ts'
import { GroupView } from './core/group-view.ts'
import { restrictionOf, withoutIncomplete } from './core/incomplete-servers.ts'
import { authWhoami } from './operations.ts'
import type { PolicyStore } from './policy-store.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { matchesWildcard } from '../../../std/text/wildcard.ts'
import type { Random } from '../../../std/random.ts'

/**
 * Decides what a caller may see and do. With authentication off everything is allowed.
 *
 * A role that is restricted to groups grants tools, resources and prompts only to a context that names one of them.
 * Only the gateway adds that name, through `enter`, so every other way to a server has no rights from such a role.
 */
export class Authorizer implements GatewayAccess {
  readonly policies: PolicyStore
  /** Set by a program that embeds the node. */
  filter: CallerFilter | undefined
  #catalog: (context?: RequestContext) => Catalog
  readonly #operations: Pick<OperationRegistry, 'list'>
  readonly #random: Random
  readonly #views = new WeakMap<Catalog, WeakMap<Grants, CatalogView>>()
  /** By the view of the rights within the group, which belongs to one group. */
  readonly #groupViews = new WeakMap<CatalogView, GroupView>()
  readonly #openOperations = new Map<string, RequestTest>()
  readonly #listeners: DenialListener[] = []

  constructor(policies: PolicyStore, catalog: () => Catalog, { operations, random }: AuthorizerParts) {
    this.policies = policies
    this.#catalog = catalog
    this.#operations = operations
    this.#random = random
  }

  /** Replaces the cluster's catalog with one that depends on the caller. Roles still filter it. */
  useCatalogs(catalogOf: (context?: RequestContext) => Catalog): void {
    this.#catalog = catalogOf
  }

  /** Allows an operation for every principal that has a role, where it concerns only what is the caller's own. */
  openToEveryRole({ name }: Pick<Operation, 'name'>, applies: RequestTest = () => true): void {
    this.#openOperations.set(name, applies)
  }

  get isEnabled(): boolean {
    return this.policies.current.isEnabled
  }

  grantsOf(context: RequestContext | undefined): Grants {
    return this.policies.current.grantsOf(context?.principal)
  }

  enter(context: RequestContext, group: string): RequestContext {
    return this.grantsOf(context).groups.includes(group) ? { ...context, group } : context
  }

  allows(context: RequestContext, permission: Permission): boolean {
    return this.grantsOf(context).has(permission)
  }

  mayInvoke(context: RequestContext, operation: Pick<Operation, 'name' | 'permission'>, input?: Input): boolean {
    if (operation.name === authWhoami.name && context.principal !== null) return true
    const grants = this.grantsOf(context)
    if (grants.allowsOperation(operation)) return true
    return !grants.isEmpty && this.#openOperations.get(operation.name)?.(context, input) === true
  }

  /** Whether `own` allows everything that `other` does. Patterns are compared as text, so it may err towards no. */
  covers(own: Grants, other: Grants): boolean {
    const hasPatterns = (list: 'tools' | 'resources' | 'prompts'): boolean =>
      own.role[list].includes('*') || other.role[list].every((pattern) => own.role[list].includes(pattern))
    const hasOperations = this.#operations
      .list()
      .every((each) => own.allowsOperation(each) || !other.allowsOperation(each))
    return hasOperations && hasPatterns('tools') && hasPatterns('resources') && hasPatterns('prompts')
  }

  maySeeServer(context: RequestContext, server: string): boolean {
    if (this.allows(context, 'read') || this.catalog(context).servers.has(server as ServerName)) return true
    const grants = this.grantsOf(context)
    if (grants.groups.some((group) => this.catalog({ ...context, group }).servers.has(server as ServerName)))
      return true
    // A server without a replica is in no catalog.
    const isFiltered = this.filter?.(context.principal) !== undefined || this.isOnlyForAdmins(context, server)
    return !isFiltered && grants.mentions(server)
  }

  mayCall(call: Pick<Call, 'server' | 'method' | 'params' | 'context'>): boolean {
    const grants = this.grantsOf(call.context)
    const isGranted =
      grants === allGrants || this.#view(grants, call.context).allowsCall(call) || this.#mayCallInGroup(grants, call)
    return isGranted && !this.isFilteredOut(call) && this.#staysInGroup(grants, call)
  }

  /**
   * A call that a token for one group makes through a built-in tool must stay in that group. It has not passed the
   * group's endpoint, which adds the arguments that the group fixes, so a tool with such arguments is refused.
   */
  #staysInGroup(grants: Grants, call: Pick<Call, 'server' | 'method' | 'params' | 'context'>): boolean {
    const { context, method } = call
    if (context?.confinedTo === undefined || !isWork(method)) return true
    const group = new GroupView(this.#view(grants, context), context.confinedTo)
    return group.allowsCall(call) && !group.fixesArguments(call)
  }

  /** A workflow that a group serves is part of it: its steps call what its author chose, within the role's patterns. */
  #mayCallInGroup(grants: Grants, call: Pick<Call, 'server' | 'method' | 'params' | 'context'>): boolean {
    const { context } = call
    if (context?.workflow === undefined) return this.#groupView(grants, context)?.allowsCall(call) === true
    const within = grants.within(context.group)
    return within !== undefined && this.#view(within, context).allowsCall(call)
  }

  isFilteredOut(call: Pick<Call, 'server' | 'method' | 'params' | 'context'>): boolean {
    const restriction = this.#filterFor(call.context)
    return restriction !== undefined && !passesFilter(call, restriction)
  }

  /** Whether nothing but its roles could keep the caller from the server. */
  passesFilters(context: RequestContext, server: string): boolean {
    return this.#filterFor(context)?.allows(server) ?? true
  }

  /** Whether an incomplete entry in a node's file keeps this caller from the server. */
  isOnlyForAdmins(context: RequestContext | undefined, server: string): boolean {
    return this.#closedTo(context)?.has(server as ServerName) === true
  }

  mayReceive(context: RequestContext, { server, message }: QueuedNotification): boolean {
    if (this.#filterFor(context)?.allows(server) === false && !this.#passesAnyway(context, server, message))
      return false
    const grants = this.grantsOf(context)
    if (grants.isUnrestricted) return true
    const method = jsonScalarAt(message, 'method')
    if (method === 'notifications/message') return grants.mentions(server) || this.catalog(context).servers.has(server)
    if (method !== 'notifications/resources/updated') return true
    const uri = jsonScalarAt(message, 'params', 'uri')
    if (typeof uri !== 'string') return false
    if (grants.allowsUri(uri)) return true
    const read = { server, method: 'resources/read', params: toJsonText({ uri }) }
    return this.#groupView(grants, context)?.allowsCall(read) === true
  }

  rolesRevision(): number {
    return this.policies.rolesRevision
  }

  /** Whether a public name is outside the caller's roles. The answer does not reveal whether the name exists. */
  isForbiddenName(context: RequestContext, list: 'tools' | 'prompts' | 'resources', name: string): boolean {
    if (list === 'resources') return !this.grantsOf(context).allowsUri(splitQualifiedUri(name)?.own ?? name)
    const start = name.slice(0, matchedLengthMax)
    if (this.grantsOf(context).role[list].some((pattern) => matchesWildcard(pattern, start))) return false
    return this.catalog(context).all[list].find(name) === undefined
  }

  /** What the caller may use. It is the same object until the catalog or the policy changes. */
  catalog(context: RequestContext): Catalog {
    const grants = this.grantsOf(context)
    const permitted =
      grants === allGrants
        ? this.#catalog(context)
        : (this.#groupView(grants, context) ?? this.#view(grants, context)).visible
    const open = this.#withoutClosed(permitted, context)
    const restriction = this.filter?.(context.principal)
    return restriction === undefined ? open : filteredCatalog(open, restriction)
  }

  /**
   * What the HTTP API lists: the `read` permission inspects the whole cluster, including tools that it may not call.
   */
  inventory(context: RequestContext): Catalog {
    return this.allows(context, 'read') ? this.#withoutClosed(this.#catalog(context), context) : this.catalog(context)
  }

  seesWholeList(context: RequestContext, server: string, list: ListKind): boolean {
    const restriction = this.#filterFor(context)
    if (restriction?.covers(server) && (list === 'tools' || !restriction.allows(server))) return false
    const grants = this.grantsOf(context)
    return grants === allGrants || (server !== builtinServerName && grants.allowsWholeList(server, list))
  }

  reportUnknown(context: RequestContext, { list, name }: UnknownName): boolean {
    const builtin = this.#catalog()
      .servers.get(builtinServerName)
      ?.[list].find(name.replace(`${builtinServerName}__`, ''))
    const isForbidden = builtin !== undefined || this.isForbiddenName(context, list, name)
    return isForbidden && this.#report(context, list === 'tools' ? 'tools/call' : 'prompts/get', name)
  }

  reportUnknownUri(context: RequestContext, method: string, uri: string): boolean {
    return this.isForbiddenName(context, 'resources', uri) && this.#report(context, method, uri)
  }

  newSessionId({ principal }: RequestContext): SessionId {
    const id = this.#random.uuid()
    return (principal === null ? id : boundTo(principal, id)) as SessionId
  }

  ownsSession(context: RequestContext, id: string): boolean {
    if (context.principal === null ? !this.isEnabled : isSessionOf(id, context.principal)) return true
    this.#report(context, 'session.use', id.slice(0, 8))
    return false
  }

  /** Reports the denials that reach neither an operation nor dispatch. */
  onDenied(listener: DenialListener): void {
    this.#listeners.push(listener)
  }

  #report(...denial: Parameters<DenialListener>): boolean {
    if (this.isEnabled) for (const listener of this.#listeners) listener(...denial)
    return this.isEnabled
  }

  /** For a server that the filter hides, except perhaps for some tools. The node's own requests also name a server. */
  #passesAnyway(
    context: RequestContext,
    server: QueuedNotification['server'],
    message: QueuedNotification['message'],
  ): boolean {
    const method = jsonScalarAt(message, 'method')
    if (method === 'notifications/message') return this.catalog(context).servers.has(server)
    return method !== 'notifications/resources/updated'
  }

  #filterFor(context: RequestContext | undefined): Restriction | undefined {
    const ofProgram = this.filter?.(context?.principal ?? null)
    const closed = this.#closedTo(context)
    return closed === undefined ? ofProgram : restrictionOf(closed, ofProgram)
  }

  /** A guard calls only what the author of its policy has chosen. */
  #closedTo(context: RequestContext | undefined): ReadonlySet<ServerName> | undefined {
    const grants = this.grantsOf(context)
    if (grants === allGrants || grants === guardGrants) return undefined
    const { adminsOnly } = this.#catalog()
    return adminsOnly === undefined || grants.has('admin') ? undefined : adminsOnly
  }

  #withoutClosed(catalog: Catalog, context: RequestContext): Catalog {
    const closed = this.#closedTo(context)
    return closed === undefined ? catalog : withoutIncomplete(catalog, closed)
  }

  #groupView(grants: Grants, context: RequestContext | undefined): GroupView | undefined {
    const within = grants.within(context?.group)
    if (within === undefined || context?.group === undefined) return undefined
    const view = this.#view(within, context)
    const groupView = this.#groupViews.get(view) ?? new GroupView(view, context.group)
    this.#groupViews.set(view, groupView)
    return groupView
  }

  #view(grants: Grants, context: RequestContext | undefined): CatalogView {
    return this.#viewOf(this.#catalog(context), grants)
  }

  #viewOf(whole: Catalog, grants: Grants): CatalogView {
    const cached = this.#views.get(whole)?.get(grants)
    if (cached !== undefined) return cached
    const allowsBuiltin = (name: string): boolean => {
      const operation = this.#operations.list().find(({ tool }) => tool?.name === name)
      return operation === undefined ? !grants.isEmpty : grants.allowsOperation(operation)
    }
    const view = new CatalogView(
      whole,
      grants,
      allowsBuiltin,
      whole.overlay && this.#viewOf(whole.overlay.shared, grants),
    )
    this.#views.set(whole, (this.#views.get(whole) ?? new WeakMap<Grants, CatalogView>()).set(grants, view))
    return view
  }
}

/** An operation's input. It is absent if it is invalid, or if the question is about any input. */
type Input = Readonly<Record<string, unknown>> | null | undefined
type RequestTest = (context: RequestContext, input: Input) => boolean
type DenialListener = (context: RequestContext, action: string, target: string) => void

type AuthorizerParts = { readonly operations: Pick<OperationRegistry, 'list'>; readonly random: Random }
