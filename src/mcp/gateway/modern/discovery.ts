import { isObject } from '../../../std/is-object.ts'
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { emptyObject, metaKeys, objectAt, tasksExtension, withMeta } from '../../protocol/modern.ts'
import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import type { Scope } from '../shared/scope.ts'
import type { Results } from './results.ts'
import { modernRevision } from '../../protocol/revisions.ts'
import { extensionsOf } from '../../routing/capabilities.ts'
import { combinedInstructions } from '../shared/instructions.ts'

/** The result of `server/discover`, made from the catalog. */
export function discoveryOf(
  catalog: Catalog,
  scope: Scope,
  lists: CatalogScope,
  { results, instructionsMax }: { readonly results: Results; readonly instructionsMax: number },
): JsonText {
  const own = scope.server === null ? undefined : catalog.servers.get(scope.server)
  const hasTasks = [...lists.servers].some((server) =>
    isObject(extensionsOf(catalog.servers.get(server)?.capabilities ?? {})[tasksExtension]),
  )
  // `tasks` is the legacy era's form of tasks, which a stateless client never sees.
  const capabilities = {
    ...lists.capabilities,
    ...(hasTasks && { extensions: { [tasksExtension]: {}, ...extensionsOf(lists.capabilities) } }),
    tasks: undefined,
  }
  const instructions =
    own === undefined ? combinedInstructions(catalog, lists, instructionsMax) : (own.instructions ?? undefined)
  const result = results.uncacheable(toJsonText({ supportedVersions: [modernRevision], capabilities, instructions }))
  const serverInfo = objectAt(own?.initialize ?? emptyObject, 'serverInfo')
  return serverInfo === undefined ? result : withMeta(result, { [metaKeys.serverInfo]: serverInfo })
}
