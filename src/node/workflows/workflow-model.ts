/** Lets `model` steps use the model of queries, with the rights that the run's principal has now. */
import { queryRun } from '../../features/clients/query/operations.ts'
import { denial } from '../../features/security/access/enforcement.ts'
import type { RuntimeOptions } from '../../features/workflows/runtime/options.ts'
import { unknownTool } from '../../features/workflows/executor/unknown-tool.ts'
import type { ListingEntry } from '../../mcp/routing/listing.ts'
import { findTool } from '../../mcp/routing/name-lookup.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import { toJsonText } from '../../std/json/json-text.ts'
import type { Parts } from '../parts.ts'
import { runBoundsOf } from '../security/run-bounds.ts'

export function wireStepModel(
  parts: Parts<'access' | 'cluster' | 'model' | 'reloader' | 'servers' | 'settings' | 'storedCredentials'>,
): RuntimeOptions['askModel'] {
  const { access, servers, clock, log } = parts
  let limits = parts.config.query
  parts.reloader.handle(['query'], (reloaded) => () => void (limits = reloaded.query))

  /** The step waits for a tool whose server lists nothing yet, as a step that calls it would. */
  function entryOf(tool: string, context: RequestContext): ListingEntry {
    const catalog = parts.storedCredentials.listings.catalogOf(context)
    const entry = findTool(catalog, tool)
    if (entry === undefined) throw unknownTool(catalog, tool)
    const { server, own } = entry
    if (server === builtinServerName)
      throw new OperatingError('denied', `a model cannot call the built-in tool "${tool}"`)
    if (!access.mayCall({ server, method: 'tools/call', params: toJsonText({ name: own }), context }))
      throw denial(context, `call the tool "${tool}"`)
    return entry
  }

  return async (request, { context: stored, timeoutMs, cancelled }) => {
    const { askForTurn } = await import('../../features/clients/query/step-turn.ts')
    const context = { ...stored, principal: stored.principal && access.policies.current.refresh(stored.principal) }
    const ended = runBoundsOf(parts).refusalOfStep(context)
    if (ended !== null) throw ended
    if (!access.mayInvoke(context, queryRun)) throw denial(context, `use a model step, which needs ${queryRun.name}`)
    const { value, guard } = parts.settings.local.get('llm')
    return askForTurn(request, {
      model: parts.model,
      llm: () => ({ ...value, guard }),
      entries: request.tools.map((tool) => entryOf(tool, context)),
      policyOf: servers.policyOf,
      limits,
      timeoutMs,
      cancelled,
      clock,
      log,
    })
  }
}
