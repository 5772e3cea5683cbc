/** The error of a step whose tool is not in the catalog. */
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'

/** The tool's server may still be starting, unless it is there and lists other tools. */
export function unknownTool(catalog: Catalog, tool: string): OperatingError {
  const prefix = tool.slice(0, tool.indexOf('__') + 2)
  const isListed = prefix.length > 2 && catalog.all.tools.entries.some(({ name }) => name.startsWith(prefix))
  const advice =
    prefix === `${builtinServerName}__` ? '; a built-in tool needs mcp.builtinTools: read, or all if it writes' : ''
  return new OperatingError(
    isListed ? 'not-found' : 'server-unavailable',
    `no server offers the tool "${tool}"${advice}`,
  )
}
