import { catalogDiff, emptyScope } from '../../routing/catalog.ts'
import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import type { ListDigests } from '../shared/event-ids.ts'
import type { RequestContext } from '../../../model/principal.ts'
import type { Revision } from '../../../model/revision.ts'
import { changingLists, digestLists } from '../shared/list-digests.ts'
import type { ChangingList } from '../shared/list-digests.ts'
import type { LocalSession } from './local-session.ts'
import { allServers, groupScope, listsOf, serverScope } from '../shared/scope.ts'
import type { Scope } from '../shared/scope.ts'
import { withoutServers } from '../../routing/catalog-subset.ts'

/**
 * What clients see of the lists, and what of it they may know as something else. A client can have asked any node for a list,
 * at any time since its session began: so to one of which this node knows nothing more, a list is unknown that has changed
 * since then. Its record has the revision of its beginning.
 */
export class ShownLists {
  readonly #options: ShownListsOptions
  #catalog: Catalog
  /** Revision of the last change of anything, as far as this node has seen; at first that of its own start. */
  #changedAt: Revision
  /** By path, of those that show something; of others, and before the first change, all lists are as old as `#changedAt`. */
  #since: ReadonlyMap<string, Since> = new Map()

  constructor(options: ShownListsOptions) {
    this.#options = options
    this.#catalog = options.catalog()
    this.#changedAt = options.revision()
  }

  digestsOf({ id, scope }: Pick<LocalSession, 'id' | 'scope'>, context: RequestContext): ListDigests {
    return digestLists(
      shownAt(withoutServers(this.#options.access.catalog(context), this.#options.unmounted?.(id)), scope),
    )
  }

  /** To the client of a session that begins to listen here, and does not say up to where it has been told. */
  knownTo({ id, scope, told }: LocalSession, context: RequestContext): ListDigests {
    const now = this.digestsOf({ id, scope }, context)
    const since = this.#sinceOf(scope)
    const opened = this.#options.sessions.find(id)?.revision ?? Infinity
    const hasDefaultMounts = this.#options.unmounted?.(id) === undefined
    const isKnown = (list: ChangingList): boolean =>
      told === null
        ? hasDefaultMounts && Math.max(since[list], this.#options.access.rolesRevision()) <= opened
        : told.since[list] === since[list] && told.lists[list] === now[list]
    const known = { ...now }
    for (const list of changingLists) if (!isKnown(list)) known[list] = unknown
    return known
  }

  /** The client knows all as it is now. */
  noteTold(session: LocalSession, context: RequestContext): void {
    session.told = { lists: this.digestsOf(session, context), since: this.#sinceOf(session.scope) }
  }

  /** The catalog may be another one now. */
  look(): void {
    const before = this.#catalog
    const catalog = this.#options.catalog()
    if (catalog === before) return
    const now = this.#options.revision()
    const since = new Map<string, Since>()
    for (const scope of scopesOf(catalog)) {
      const diff = catalogDiff(shownAt(before, scope), shownAt(catalog, scope))
      const known = { ...this.#sinceOf(scope) }
      for (const list of changingLists) if (diff[list]) known[list] = now
      since.set(scope.path, known)
    }
    this.#catalog = catalog
    this.#changedAt = now
    this.#since = since
  }

  #sinceOf({ path }: Scope): Since {
    const at = this.#changedAt
    return this.#since.get(path) ?? { tools: at, resources: at, prompts: at }
  }
}

type ShownListsOptions = Pick<EraOptions, 'access' | 'catalog' | 'revision' | 'sessions' | 'unmounted'>

/** At which revision each list became what it is, or at most a few later. */
export type Since = Readonly<Record<ChangingList, Revision>>

/** No list has this digest. */
const unknown = '0'

function shownAt(catalog: Catalog, scope: Scope): CatalogScope {
  return listsOf(catalog, scope) ?? emptyScope
}

function scopesOf({ servers, groups }: Catalog): readonly Scope[] {
  return [allServers, ...[...servers.keys()].map(serverScope), ...[...groups.keys()].map(groupScope)]
}
