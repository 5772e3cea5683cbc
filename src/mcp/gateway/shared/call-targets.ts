import { findCompletionTarget, findResource, serversWithResources } from '../../routing/catalog.ts'
import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import { customExtensionsOf, skillsExtension, unknownExtensionsOf } from '../../routing/capabilities.ts'
import { splitQualifiedUri } from '../../routing/links.ts'
import type { ListingEntry } from '../../routing/listing.ts'
import type { Subscription } from '../../../model/client-session.ts'
import {
  jsonAt,
  jsonKind,
  jsonMember,
  jsonScalarAt,
  replaceJson,
  toJsonText,
  withJsonMember,
  withoutJsonMember,
} from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { isServerName } from '../../../model/ids.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Request } from '../../protocol/client-messages.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { choiceHint, findEntry, unavailableOwnerHint, type UnknownName } from '../../routing/name-lookup.ts'
import { nextSkillsPage, serversWithSkills } from './skills.ts'
import { paramsToServer, splitTaskId } from './translation.ts'
import type { ResultKind } from './translation.ts'

/**
 * Where a request on an endpoint with several servers goes: one server, a search among several, or nowhere, with an
 * error. The params carry the server's original names. A single-server endpoint needs no lookup.
 */
export type Target =
  | ({ readonly kind: 'call'; readonly entry?: ListingEntry } & TargetCall)
  /** The gateway has the result itself. */
  | { readonly kind: 'answer'; readonly result: JsonText }
  /** No list contains the resource, and any of these servers may have it. In search order. */
  | {
      readonly kind: 'search'
      readonly calls: readonly [TargetCall, ...TargetCall[]]
      /** The error if no server has it. */
      readonly notFound: JsonText
    }
  /** `unknown`: not in this node's catalog, which may lag behind the one that the client listed. */
  | {
      readonly kind: 'refused' | 'unknown'
      readonly error: JsonText
      readonly missing?: UnknownName
      readonly uri?: string
      /** A tool error to return in place of `error`. */
      readonly result?: JsonText
    }

export type TargetCall = { readonly server: ServerName; readonly params: JsonText; readonly result: ResultKind }

export type TargetContext = {
  readonly catalog: Pick<Catalog, 'servers'>
  /** The lists of the endpoint. */
  readonly lists: CatalogScope
  /** Maximum number of servers searched for an unlisted resource. */
  readonly searchServersMax: number
  /** The session's subscriptions. */
  readonly subscriptions: () => readonly Subscription[]
}

type RoutedRequest = Pick<Request, 'method' | 'params'>

/** Returns undefined for methods that are not routed to a single server. */
export function findTarget({ method, params }: RoutedRequest, context: TargetContext): Target | undefined {
  const { lists } = context
  switch (method) {
    case 'tools/call':
      return findNamed(context, 'tools', params)
    case 'prompts/get':
      return findNamed(context, 'prompts', params)
    case 'resources/read':
    case 'resources/subscribe':
      return resource(context, { method, params })
    case 'resources/unsubscribe':
      return unsubscribed(context, { method, params })
    case 'completion/complete':
      return completed(lists, params)
    case 'tasks/get':
    case 'tasks/cancel':
      return task(params, { method, result: 'task', lists })
    case 'tasks/result':
      return task(params, { method, result: 'plain', lists })
    default:
      return coreMethods.test(method) ? undefined : extensionCall(context, { method, params })
  }
}

/** The other methods of MCP itself, and Quorate's internal ones. */
const coreMethods =
  /^(?:initialize|ping)$|^(?:server|subscriptions|tools|prompts|completion|logging|tasks|notifications|quorate)\//

/** Nothing says which extension a method belongs to, so it is routed only if one server can be meant. */
function extensionCall(context: TargetContext, { method, params }: RoutedRequest): Target | undefined {
  const { catalog, lists } = context
  const extended = [...lists.servers].filter(
    (server) => customExtensionsOf(catalog.servers.get(server)?.capabilities ?? {}).length > 0,
  )
  const [server] = extended
  if (server === undefined) return undefined
  // The capabilities count all servers, also those that the caller's role hides.
  const declared = customExtensionsOf(lists.capabilities)
  if (skillsMethods.has(method) && declared.some(([name]) => name === skillsExtension)) {
    const target = skillsCall(context, { method, params }, extended.length > 1)
    if (target !== undefined) return target
  }
  if (declared.length > 0 && extended.length === 1)
    return call(server, paramsToServer(server, params, { method }), resultKindOf(params))
  const owner = extended.find((each) => unknownExtensionsOf(catalog.servers.get(each)?.capabilities ?? {}).length > 0)
  if (owner !== undefined && unknownExtensionsOf(lists.capabilities).length > 0 && !method.startsWith('events/'))
    return call(owner, paramsToServer(owner, params, { method }), resultKindOf(params))
  const urls = extended.slice(0, 5).map((each) => `/mcp/${each}`)
  return refused(rpcCodes.methodNotFound, `Method not found; for the extensions of a server, use ${urls.join(' or ')}`)
}

const skillsMethods: ReadonlySet<string> = new Set(['skills/list', 'skills/get', 'resources/directory/read'])

/** Undefined for a request that the only server with extensions gets unchanged. */
function skillsCall(
  { catalog, lists }: TargetContext,
  { method, params }: RoutedRequest,
  isMerged: boolean,
): Target | undefined {
  const uri = jsonScalarAt(params, 'uri')
  const link = typeof uri === 'string' ? splitQualifiedUri(uri) : undefined
  if (typeof uri === 'string' && link !== undefined && lists.servers.has(link.server))
    return call(link.server, renamed(params, ['uri'], { from: uri, to: link.own }), 'skills')
  if (!isMerged) return undefined
  if (method !== 'skills/list') {
    // A server's instructions name its skills by their own URIs.
    const calls = serversWithSkills(catalog, lists).map((server): TargetCall => ({ server, params, result: 'skills' }))
    const [first, ...others] = calls
    const notFound = rpcError(rpcCodes.invalidParams, `Unknown skill: ${quoted(String(uri))}`)
    return first === undefined
      ? { kind: 'refused', error: notFound }
      : { kind: 'search', calls: [first, ...others], notFound }
  }
  const page = nextSkillsPage(serversWithSkills(catalog, lists), jsonScalarAt(params, 'cursor'))
  if (page === 'invalid') return refused(rpcCodes.invalidParams, 'invalid cursor')
  if (page === null) return { kind: 'answer', result: toJsonText({ skills: [], ttlMs: 0, cacheScope: 'private' }) }
  const first = jsonMember(params, 'cursor') === undefined ? params : withoutJsonMember(params, 'cursor')
  return call(
    page.server,
    page.cursor === undefined ? first : withJsonMember(first, 'cursor', toJsonText(page.cursor)),
    'skills',
  )
}

export function findNamed({ catalog, lists }: TargetContext, list: 'tools' | 'prompts', params: JsonText): Target {
  const name = jsonScalarAt(params, 'name')
  if (typeof name !== 'string') return refused(rpcCodes.invalidParams, 'params.name must be a string')
  let entry = findEntry(catalog, lists, { list, name })
  const meant = entry === undefined && list === 'tools' ? lists.viewCalls?.get(name) : undefined
  if (meant !== undefined) {
    const visible = meant.flatMap((each) => (each === null ? [] : (lists.tools.find(each) ?? [])))
    if (meant.length === 1) [entry] = visible
    else if (visible.length > 0) return ambiguous(name, visible)
  }
  if (entry === undefined) {
    const missing = { scope: lists, list, name }
    const message = `Unknown ${list === 'tools' ? 'tool' : 'prompt'}: ${quoted(name)}${unavailableOwnerHint(catalog, missing)}`
    return { kind: 'unknown', error: rpcError(rpcCodes.invalidParams, message), missing }
  }
  const own = renamed(params, ['name'], { from: name, to: entry.own })
  return { kind: 'call', server: entry.server, params: own, result: resultKindOf(params), entry }
}

/** Any request may ask to run as a task. */
function resultKindOf(params: JsonText): 'task-made' | 'plain' {
  const task = jsonMember(params, 'task')
  return task !== undefined && jsonKind(params, task.start) === 'object' ? 'task-made' : 'plain'
}

function ambiguous(name: string, candidates: readonly ListingEntry[]): Target {
  const names = candidates.slice(0, 5).map((each) => each.name)
  const advice = `call ${names.join(' or ')}, or connect the app to /mcp/{server}`
  return refused(rpcCodes.invalidParams, `Unknown tool: ${quoted(name)} (the name is ambiguous here; ${advice})`)
}

/** Returns undefined unless the URI is a link that names a server. */
function linked({ lists }: TargetContext, { method, params }: RoutedRequest, uri: string): Target | undefined {
  const link = splitQualifiedUri(uri)
  if (link === undefined) return undefined
  if (!lists.servers.has(link.server)) return { kind: 'unknown', error: notFoundError(uri, lists), uri: link.own }
  const own = paramsToServer(link.server, renamed(params, ['uri'], { from: uri, to: link.own }), { method })
  return call(link.server, own, method === 'resources/read' ? 'linked' : 'plain')
}

function resource(context: TargetContext, { method, params }: RoutedRequest): Target {
  const { catalog, lists, searchServersMax } = context
  const uri = jsonScalarAt(params, 'uri')
  if (typeof uri !== 'string') return refused(rpcCodes.invalidParams, 'params.uri must be a string')
  const link = linked(context, { method, params }, uri)
  if (link !== undefined) return link
  const subscribes = method === 'resources/subscribe'
  const owner = findResource(lists, uri) ?? (subscribes ? subscribedAt(context, uri) : undefined)
  if (owner === undefined && isOutsideChoice(context, uri)) return { kind: 'unknown', error: notFoundError(uri, lists) }
  const servers = owner === undefined ? serversWithResources(catalog, lists, { subscribes }) : [owner]
  const [first, ...others] = servers.slice(0, searchServersMax).map((server) => resourceCall(server, method, params))
  if (first === undefined) return { kind: 'unknown', error: notFoundError(uri, lists), uri }
  // With only one candidate, its response is final.
  if (others.length === 0) return { kind: 'call', ...first }
  return { kind: 'search', calls: [first, ...others], notFound: notFoundError(uri, lists) }
}

/** Whether only servers that the client has left out list the URI. */
function isOutsideChoice({ catalog, lists }: TargetContext, uri: string): boolean {
  if (lists.choice === undefined || findResource(lists.choice.whole, uri) === undefined) return false
  return [...catalog.servers.values()].every((own) => findResource(own, uri) === undefined)
}

/** Prefers the server on which the session subscribed, even if the lists have changed since. */
function unsubscribed(context: TargetContext, { method, params }: RoutedRequest): Target {
  const uri = jsonScalarAt(params, 'uri')
  if (typeof uri !== 'string') return refused(rpcCodes.invalidParams, 'params.uri must be a string')
  const link = linked(context, { method, params }, uri)
  if (link !== undefined) return link
  const owner = findResource(context.lists, uri)
  // The session may also have subscribed to the same URI of another server, through a link.
  const isAtOwner = context.subscriptions().some((each) => each.uri === uri && each.server === owner)
  const server = isAtOwner ? owner : (subscribedAt(context, uri) ?? owner)
  if (server === undefined) return { kind: 'unknown', error: notFoundError(uri, context.lists) }
  return { kind: 'call', ...resourceCall(server, method, params) }
}

function subscribedAt({ subscriptions }: TargetContext, uri: string): ServerName | undefined {
  return subscriptions().findLast((each) => each.uri === uri)?.server
}

function resourceCall(server: ServerName, method: string, params: JsonText): TargetCall {
  return { server, params: paramsToServer(server, params, { method }), result: resultKindOf(params) }
}

function notFoundError(uri: string, lists: CatalogScope): JsonText {
  return rpcError(rpcCodes.resourceNotFound, `Resource not found${choiceHint(lists)}`, { uri: quoted(uri) })
}

/** Finds a prompt by name, and a template or resource by URI. */
function completed(lists: CatalogScope, params: JsonText): Target {
  const [type, name, uri] = ['type', 'name', 'uri'].map((each) => jsonScalarAt(params, 'ref', each))
  if (type === 'ref/prompt' && typeof name === 'string') {
    const target = findCompletionTarget(lists, { kind: 'prompt', name })
    if (target === undefined) return unknown('prompt', name)
    return call(target.server, renamed(params, ['ref', 'name'], { from: name, to: target.own }))
  }
  if (type === 'ref/resource' && typeof uri === 'string') {
    const target = findCompletionTarget(lists, { kind: 'resource', name: uri })
    if (target === undefined) return unknown('resource template', uri)
    return call(target.server, params)
  }
  return refused(rpcCodes.invalidParams, 'params.ref must refer to a prompt or a resource')
}

function task(
  params: JsonText,
  { method, result, lists }: { readonly method: string; readonly result: ResultKind; readonly lists: CatalogScope },
): Target {
  const id = jsonScalarAt(params, 'taskId')
  if (typeof id !== 'string') return refused(rpcCodes.invalidParams, 'params.taskId must be a string')
  const server = splitTaskId(id)?.server
  if (server === undefined || !isServerName(server) || !lists.servers.has(server)) return unknown('task', id)
  return call(server, paramsToServer(server, params, { method }), result)
}

function call(server: ServerName, params: JsonText, result: ResultKind = 'plain'): Target {
  return { kind: 'call', server, params, result }
}

function unknown(what: string, name: string): Target {
  return { kind: 'unknown', error: rpcError(rpcCodes.invalidParams, `Unknown ${what}: ${quoted(name)}`) }
}

function refused(code: number, message: string): Target {
  return { kind: 'refused', error: rpcError(code, message) }
}

function renamed(
  params: JsonText,
  path: readonly string[],
  { from, to }: { readonly from: string; readonly to: string },
): JsonText {
  if (from === to) return params
  const range = jsonAt(params, path)
  return range === undefined ? params : replaceJson(params, range, toJsonText(to))
}

/** Limits how much client input an error message echoes. */
function quoted(text: string): string {
  return text.slice(0, 200)
}
