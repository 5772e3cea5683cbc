import type { Call } from '../../../../mcp/calls/call.ts'
import { emptyScope, type Catalog, type CatalogScope } from '../../../../mcp/routing/catalog.ts'
import type { ListKind } from '../../../../mcp/routing/listing.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { sessionMethods, subjectOf, type CatalogView } from './catalog-view.ts'

/**
 * One group as a role that is restricted to it sees it. The gateway has already applied the group's names and arguments
 * to a call. This view checks that the group serves the real tool, prompt or resource, which also stops a link to
 * another resource of the same server, and a call that was held while the group changed.
 */
export class GroupView {
  /** It has only this group and its servers. */
  readonly visible: Catalog
  readonly #view: CatalogView
  readonly #scope: CatalogScope
  readonly #served = new Map<ListKind, ReadonlySet<string>>()

  /** `view` is that of the rights within the group. */
  constructor(view: CatalogView, group: string) {
    const { servers, groups } = view.visible
    const scope = groups.get(group)
    this.#view = view
    this.#scope = scope ?? emptyScope
    this.visible = {
      all: emptyScope,
      servers: new Map([...servers].filter(([server]) => scope?.servers.has(server))),
      groups: new Map(scope && [[group, scope]]),
      collisions: [],
      faults: [],
    }
  }

  allowsCall(call: Pick<Call, 'server' | 'method' | 'params'>): boolean {
    const { server, method } = call
    const { servers, curation } = this.#scope
    if (!servers.has(server) || !this.#view.allowsCall(call)) return false
    // A group without a definition serves its servers whole.
    if (curation === undefined || sessionMethods.has(method)) return true
    const subject = subjectOf(call)
    if (!subject) return false
    if (subject.list === 'resources' && !curation.partial.has(server)) return true
    return this.#serves(subject.list, server, subject.name)
  }

  /** Whether the group serves the tool only with fixed arguments. */
  fixesArguments(call: Pick<Call, 'server' | 'method' | 'params'>): boolean {
    const subject = subjectOf(call)
    if (!subject || subject.list !== 'tools') return false
    const entries = this.#scope.tools.entries.filter(
      ({ server, own }) => server === call.server && own === subject.name,
    )
    return entries.length > 0 && entries.every(({ fixed = {} }) => Object.keys(fixed).length > 0)
  }

  #serves(list: ListKind, server: ServerName, own: string): boolean {
    const served =
      this.#served.get(list) ?? new Set(this.#scope[list].entries.map((entry) => `${entry.server} ${entry.own}`))
    this.#served.set(list, served)
    return served.has(`${server} ${own}`)
  }
}
