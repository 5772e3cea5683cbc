/** What the gateway needs for curated groups. The expression engine and the search index load on first use. */
import type { GroupServices } from '../../../mcp/gateway/shared/group-calls.ts'
import { emptyScope, type Catalog } from '../../../mcp/routing/catalog.ts'
import type { FixedArguments } from '../../../model/group.ts'
import type { RequestContext } from '../../../model/principal.ts'
import { toJsonText, type JsonText } from '../../../std/json-text.ts'
import { ToolIndex } from '../tools/search-index.ts'

type Render = (context: RequestContext) => JsonText

export function groupServices(catalog: () => Catalog): GroupServices {
  const renderers = new WeakMap<FixedArguments, Promise<Render>>()
  const indexes = new Map<string, ToolIndex>()
  return {
    async evaluate(fixed, context) {
      const render = renderers.get(fixed) ?? rendererOf(fixed)
      renderers.set(fixed, render)
      return (await render)(context)
    },
    async search(group, query, visible) {
      for (const name of indexes.keys()) if (!catalog().groups.has(name)) indexes.delete(name)
      const index = indexes.get(group) ?? new ToolIndex(() => (catalog().groups.get(group) ?? emptyScope).tools)
      indexes.set(group, index)
      return (await index.search(query, visible)).map(({ entry }) => entry)
    },
  }
}

async function rendererOf(fixed: FixedArguments): Promise<Render> {
  const text = toJsonText(fixed)
  return text.includes('${{') ? (await import('./fixed-arguments.ts')).fixedArgumentsRenderer(fixed) : () => text
}
