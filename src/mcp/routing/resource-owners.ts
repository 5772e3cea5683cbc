/** Finds the server behind a resource URI or a completion on an endpoint with several servers. */
import type { ServerName } from '../../model/ids.ts'
import { isObject } from '../../std/is-object.ts'
import type { Catalog, CatalogScope } from './catalog.ts'
import type { ListingEntry } from './listing.ts'
import { comparePriority } from './public-lists.ts'
import { TemplateMatcher, type MatchBudget } from './resource-template.ts'

/**
 * The server that lists the URI, or else the first with a matching template, by priority and then name. Returns
 * undefined if there is none.
 */
export function findResource(scope: CatalogScope, uri: string, budget?: MatchBudget): ServerName | undefined {
  const listed = scope.resources.find(uri)
  if (listed !== undefined) return listed.server
  if (budget?.isExhausted) return undefined
  const matcher = new TemplateMatcher(uri, budget)
  let best: ListingEntry | undefined
  for (const entry of scope.resourceTemplates.entries)
    if ((best === undefined || comparePriority(entry, best) < 0) && matcher.matches(entry.name)) best = entry
  return best?.server
}

/**
 * The servers that may have an unlisted resource, ready or not, by priority and then name. They must declare the
 * `resources` capability, and `subscribe` if it is needed.
 */
export function serversWithResources(
  { servers }: Pick<Catalog, 'servers'>,
  scope: CatalogScope,
  { subscribes }: { readonly subscribes: boolean },
): ServerName[] {
  return [...scope.servers]
    .filter((name) => scope.curation?.partial.has(name) !== true)
    .flatMap((name) => servers.get(name) ?? [])
    .filter(({ initialize, capabilities: { resources } }) => {
      if (initialize === null || !isObject(resources)) return false
      return !subscribes || resources['subscribe'] === true
    })
    .sort(comparePriority)
    .map(({ server }) => server)
}

/** The subject of a completion as the client names it: a prompt name, a resource template or a URI. */
export type CompletionRef = { readonly kind: 'prompt' | 'resource'; readonly name: string }

/** Finds the subject's server and its original name there. */
export function findCompletionTarget(
  scope: CatalogScope,
  { kind, name }: CompletionRef,
): { readonly server: ServerName; readonly own: string } | undefined {
  const entry = kind === 'prompt' ? scope.prompts.find(name) : scope.resourceTemplates.find(name)
  if (entry !== undefined || kind === 'prompt') return entry
  const server = findResource(scope, name)
  return server === undefined ? undefined : { server, own: name }
}
