import type { Call } from '../../../../mcp/calls/call.ts'
import type { Catalog, CatalogScope } from '../../../../mcp/routing/catalog.ts'
import { Listing, type ListKind } from '../../../../mcp/routing/listing.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { isUnambiguous, jsonScalarAt } from '../../../../std/json-text.ts'
import type { Grants } from './grants.ts'
import { builtinServerName } from '../../../../model/builtin-server.ts'

/** One catalog as one set of grants sees it. Lists and calls share a predicate, so they always agree. */
export class CatalogView {
  readonly whole: Catalog
  readonly #grants: Grants
  readonly #allowsBuiltin: (tool: string) => boolean
  #visible: Catalog | undefined

  constructor(whole: Catalog, grants: Grants, allowsBuiltin: (tool: string) => boolean) {
    this.whole = whole
    this.#grants = grants
    this.#allowsBuiltin = allowsBuiltin
  }

  get visible(): Catalog {
    return (this.#visible ??= this.#filter())
  }

  allowsCall(call: Pick<Call, 'server' | 'method' | 'params'>): boolean {
    const { server, method } = call
    if (this.#grants.isUnrestricted && server !== builtinServerName) return true
    const subject = subjectOf(call)
    if (subject !== undefined) return subject !== null && this.#allows(subject.list, server, subject.name)
    if (sessionMethods.has(method)) return this.visible.servers.has(server)
    // An unknown method could expose anything that the server has.
    const lists = listMethods.get(method) ?? listKinds
    return lists.every((list) => this.#grants.allowsWholeList(server, list))
  }

  #allows(list: ListKind, server: ServerName, own: string): boolean {
    if (list === 'resources' || list === 'resourceTemplates') return this.#grants.allowsUri(own)
    if (list === 'tools' && server === builtinServerName && !this.#allowsBuiltin(own)) return false
    const listed = this.whole.all[list].find(own)
    return this.#grants.allowsName(list, server, own, listed?.server === server && listed.own === own)
  }

  #filter(): Catalog {
    const { whole } = this
    const mayReadUnlisted = this.#grants.role.resources.length > 0
    const servers = new Map(
      [...whole.servers.values()]
        .map((server) => this.#filterLists(server, 'as-given'))
        .filter(
          (own) =>
            listKinds.some((list) => own[list].entries.length > 0) ||
            this.#grants.mentions(own.server) ||
            (mayReadUnlisted && own.capabilities['resources'] !== undefined),
        )
        .map((own) => [own.server, own]),
    )
    const shared = (scope: CatalogScope): CatalogScope => ({
      ...this.#filterLists(scope, 'by-name'),
      servers: new Set([...scope.servers].filter((server) => servers.has(server))),
    })
    const groups = [...whole.groups].map(([name, scope]) => [name, shared(scope)] as const)
    return {
      ...whole,
      all: shared(whole.all),
      servers,
      groups: new Map(groups.filter(([, scope]) => scope.servers.size > 0)),
      collisions: [],
      faults: [],
      findAbsent: (matches) => whole.findAbsent?.((server) => matches(server) && this.#grants.mentions(server)),
    }
  }

  #filterLists<Scope extends CatalogScope>(scope: Scope, order: 'by-name' | 'as-given'): Scope {
    const lists = listKinds.map((list) => {
      const entries = scope[list].entries.filter(({ server, own }) => this.#allows(list, server, own))
      return [
        list,
        entries.length === scope[list].entries.length ? scope[list] : new Listing(list, entries, order),
      ] as const
    })
    return { ...scope, ...Object.fromEntries(lists) }
  }
}

type Subject = { readonly list: ListKind; readonly name: string }

/** The tool, prompt or resource that a call is about. Null if the params do not say clearly, and undefined if the method has none. */
export function subjectOf({ method, params }: Pick<Call, 'method' | 'params'>): Subject | null | undefined {
  // Params are forwarded byte for byte, and the server's parser may pick another of two equal member names.
  const read = (...path: string[]): unknown => (isUnambiguous(params, path) ? jsonScalarAt(params, ...path) : null)
  const named = (list: ListKind, name: unknown): Subject | null => (typeof name === 'string' ? { list, name } : null)
  switch (method) {
    case 'tools/call':
      return named('tools', read('name'))
    case 'prompts/get':
      return named('prompts', read('name'))
    case 'resources/read':
    case 'resources/subscribe':
      return named('resources', read('uri'))
    case 'completion/complete':
      if (read('ref', 'type') === 'ref/prompt') return named('prompts', read('ref', 'name'))
      return read('ref', 'type') === 'ref/resource' ? named('resources', read('ref', 'uri')) : null
    default:
      return undefined
  }
}

const listKinds: readonly ListKind[] = ['tools', 'prompts', 'resources', 'resourceTemplates']

const listMethods = new Map<string, readonly ListKind[]>([
  ['tools/list', ['tools']],
  ['prompts/list', ['prompts']],
  ['resources/list', ['resources']],
  ['resources/templates/list', ['resourceTemplates']],
])

/** These act only on what the caller has already started. */
export const sessionMethods: ReadonlySet<string> = new Set([
  'ping',
  'logging/setLevel',
  'resources/unsubscribe',
  'tasks/get',
  'tasks/result',
  'tasks/update',
  'tasks/cancel',
  'tasks/list',
])
