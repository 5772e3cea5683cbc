import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { ListingEntry } from '../../../mcp/routing/listing.ts'
import { unavailableOwnerHint } from '../../../mcp/routing/name-lookup.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { quoted } from '../../../operations/validation.ts'
import { toolSearch, toolShow } from './operations.ts'
import type { ToolIndex } from './search-index.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'

/** Handles searching for tools and showing one. */
export function handleToolDiscovery(
  operations: OperationRegistry,
  index: ToolIndex,
  source: CallerCatalog & { readonly policyOf: PolicyLookup },
): void {
  operations.register(toolSearch, async ({ query, server, limit }, context) => {
    const found = await index.search(query, source.catalog(context.request).all.tools)
    const unmounted = source.unmounted(context)
    const matches = found.filter(
      ({ entry }) => (server === undefined || entry.server === server) && !unmounted.includes(entry.server),
    )
    const tools = matches.slice(0, limit).map(({ entry, score }) => ({ ...viewOf(entry), score: +score.toFixed(2) }))
    return { tools, total: matches.length }
  })
  operations.register(toolShow, async ({ name }, { request }) => {
    const entry = await findEntry(source, request, 'tools', name)
    const policy = source.policyOf(entry.server)
    return { ...viewOf(entry), readOnly: policy?.tools[entry.own]?.readOnly === true && policy.retry.maxAttempts > 1 }
  })
}

export type CallerCatalog = {
  /** What the caller may see. */
  readonly catalog: (context: RequestContext) => Catalog
  /** The servers that the caller's MCP session has unmounted. */
  readonly unmounted: (context: OperationContext) => readonly string[]
  /** Waits briefly for changes made through other nodes. Never rejects. */
  readonly catchUp: () => Promise<void>
}

/** Throws `not-found` if the caller's catalog lacks the name even after catching up. */
export async function findEntry(
  source: CallerCatalog,
  request: RequestContext,
  list: 'tools' | 'prompts',
  name: string,
): Promise<ListingEntry> {
  if (source.catalog(request).all[list].find(name) === undefined) await source.catchUp()
  const catalog = source.catalog(request)
  const entry = catalog.all[list].find(name)
  if (entry !== undefined) return entry
  const hint = unavailableOwnerHint(catalog, { scope: catalog.all, list, name })
  throw new OperatingError('not-found', `unknown ${list === 'tools' ? 'tool' : 'prompt'} ${quoted(name)}${hint}`)
}

function viewOf({ name, server, text }: ListingEntry): Omit<View<typeof toolShow.output>, 'readOnly'> {
  return { name, server, definition: new RawJson(text) }
}
