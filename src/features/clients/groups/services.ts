/** What the gateway needs for curated groups. The expression engine and the search index load on first use. */
import type { GroupServices } from '../../../mcp/gateway/shared/group-calls.ts'
import type { FixedArguments } from '../../../model/server/group.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { ToolIndex } from '../tools/search-index.ts'

type Render = (context: RequestContext) => JsonText

export function groupServices(): GroupServices {
  const renderers = new WeakMap<FixedArguments, Promise<Render>>()
  const index = new ToolIndex()
  return {
    async evaluate(fixed, context) {
      const render = renderers.get(fixed) ?? rendererOf(fixed)
      renderers.set(fixed, render)
      return (await render)(context)
    },
    async search(query, tools) {
      return (await index.search(query, tools)).map(({ entry }) => entry)
    },
  }
}

async function rendererOf(fixed: FixedArguments): Promise<Render> {
  const text = toJsonText(fixed)
  return text.includes('${{') ? (await import('./fixed-arguments.ts')).fixedArgumentsRenderer(fixed) : () => text
}
