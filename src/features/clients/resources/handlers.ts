import type { Calls, Outcome } from '../../../mcp/calls/call.ts'
import { rpcCodes } from '../../../mcp/protocol/json-rpc.ts'
import { findResource, serversWithResources, type Catalog } from '../../../mcp/routing/catalog.ts'
import { splitQualifiedUri } from '../../../mcp/routing/links.ts'
import type { ServerName } from '../../../model/ids.ts'
import { incompleteEntryRefusal } from '../../../model/server/incomplete-entry.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { quoted } from '../../../operations/validation.ts'
import { findEntry, type CallerCatalog } from '../tools/discovery.ts'
import type { Activity } from './activity.ts'
import { keyDepthMax } from './core/entities.ts'
import { gather, type GatherPorts } from './gather.ts'
import { promptGet, resourceGather, resourceRead, resourceResolve } from './operations.ts'
import { searchEntities } from './entity-search.ts'
import { errorCodeOf } from './server-reader.ts'
import { jsonOf } from '../../../mcp/protocol/results.ts'

/** Handles gather, resolve, and reads of single resources and prompts. */
export function handleResources(operations: OperationRegistry, ports: ResourcePorts): void {
  const { activity } = ports
  operations.register(resourceGather, (input, caller) =>
    activity.run(resourceGather, caller, (context) => gather(ports, input, context)),
  )
  operations.register(resourceResolve, ({ name, threshold, ...scope }, caller) =>
    activity.run(resourceResolve, caller, async (context) => {
      const { servers, failures } = await gather(ports, scope, context)
      const { resolution, isComplete } = await searchEntities(ports, servers, context, function* (index) {
        return { resolution: yield* index.resolve(name, threshold), isComplete: index.isComplete }
      })
      if (resolution === null) {
        const unread = failures.length === 0 ? '' : `; not searched: ${failures.map(({ server }) => server).join(', ')}`
        const skipped = isComplete ? '' : '; there are too many nested keys to search all, so choose a domain'
        const message = `no resource name or JSON key, up to ${keyDepthMax} levels deep, matches ${quoted(name)}${unread}${skipped}`
        throw new OperatingError('not-found', message, { details: { failures } })
      }
      context.record({ winner: resolution.server, conflicts: resolution.conflicts.length })
      activity.reportConflicts(resolution)
      return { ...resolution, failures }
    }),
  )
  operations.register(resourceRead, async (input, context) => {
    const { request } = context
    const link = input.server === undefined ? splitQualifiedUri(input.uri) : undefined
    const { uri, server: only } = link === undefined ? input : { uri: link.own, server: link.server }
    if (findResource(ports.catalog(request).all, uri) === undefined) await ports.catchUp()
    let failure: OperatingError | undefined
    let cause: OperatingError | undefined
    const owners = ownersOf(ports.catalog(request), uri, only)
    for (const server of owners) {
      const outcome = await send(
        ports,
        { server, method: 'resources/read', params: { uri } },
        context,
        owners.length > 1,
      )
      if (outcome.kind === 'result') return { server, result: new RawJson(jsonOf(outcome)) }
      if (!missingCodes.has(errorCodeOf(outcome))) failure ??= errorOf(server, outcome)
      else cause = errorOf(server, outcome)
    }
    const reason = owners.length === 1 ? `: ${cause?.message}` : ''
    throw failure ?? new OperatingError('not-found', `unknown resource ${quoted(uri)}${reason}`, { cause })
  })
  operations.register(promptGet, async (input, context) => {
    const { server, own } = await findEntry(ports, context.request, 'prompts', input.name)
    const outcome = await send(ports, { server, method: 'prompts/get', params: { ...input, name: own } }, context)
    if (outcome.kind !== 'result') throw errorOf(server, outcome)
    return { server, result: new RawJson(jsonOf(outcome)) }
  })
}

export type ResourcePorts = GatherPorts & CallerCatalog & { readonly calls: Calls; readonly activity: Activity }

/** The official SDK reports an unknown URI as invalid params. */
const missingCodes = new Set<unknown>([rpcCodes.resourceNotFound, rpcCodes.invalidParams, rpcCodes.methodNotFound])
const unlistedServersMax = 16

/** The servers to ask for a URI: the chosen one, the one that lists the URI, or else some that have resources. */
function ownersOf(catalog: Catalog, uri: string, only: string | undefined): readonly ServerName[] {
  if (only !== undefined && catalog.hidden?.some(({ server }) => server === only))
    throw new OperatingError('denied', incompleteEntryRefusal(only))
  if (only !== undefined && !catalog.servers.has(only as ServerName))
    throw new OperatingError('not-found', `unknown server ${quoted(only)}`)
  const owner = (only as ServerName | undefined) ?? findResource(catalog.all, uri)
  if (owner !== undefined) return [owner]
  return serversWithResources(catalog, catalog.all, { subscribes: false }).slice(0, unlistedServersMax)
}

function send(
  { calls, nextCallId }: ResourcePorts,
  { server, method, params }: { readonly server: ServerName; readonly method: string; readonly params: object },
  { request: context, signal }: OperationContext,
  isProbe = false,
): Promise<Outcome> {
  const call = { id: nextCallId(), server, method, params: toJsonText(params), timeoutMs: null, origin: null, context }
  return calls.call({ ...call, isMediated: true }, { onEvent: () => undefined, cancelled: signal, left: null, isProbe })
}

function errorOf(server: ServerName, outcome: Exclude<Outcome, { kind: 'result' }>): OperatingError {
  if (!('error' in outcome)) return new OperatingError('cancelled', 'the request was cancelled')
  if (outcome.kind !== 'error') return outcome.error
  const code = errorCodeOf(outcome) === rpcCodes.invalidParams ? 'bad-request' : 'server-failed'
  const reason = String(jsonScalarAt(outcome.error, 'message')).slice(0, 1000)
  return new OperatingError(code, `server ${server} returned an error: ${reason}`, { said: outcome.error })
}
