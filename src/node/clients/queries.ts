import type { QueryPorts } from '../../features/clients/query/answer.ts'
import { offerTo } from '../../features/clients/offer/offer.ts'
import { offerShow } from '../../features/clients/offer/operations.ts'
import { queryCheck, queryRun } from '../../features/clients/query/operations.ts'
import { Activity } from '../../features/clients/resources/activity.ts'
import { sourcesOf } from '../../features/clients/resources/core/sources.ts'
import { handleResources } from '../../features/clients/resources/handlers.ts'
import { handleToolDiscovery } from '../../features/clients/tools/discovery.ts'
import { ToolIndex } from '../../features/clients/tools/search-index.ts'
import { ignoreRefusal } from '../../mcp/calls/ignore-refusal.ts'
import type { Parts } from '../parts.ts'
import { toJsonText } from '../../std/json/json-text.ts'

/** Wires tool search, the offer, resource reads, gather, resolve and query. */
export function wireQueries(
  parts: Parts<
    | 'catalog'
    | 'storedCredentials'
    | 'listingLoader'
    | 'sessions'
    | 'nextCallId'
    | 'reloader'
    | 'events'
    | 'metrics'
    | 'operations'
    | 'access'
    | 'servers'
    | 'calls'
    | 'toolCalls'
    | 'model'
    | 'sessionSettings'
    | 'settings'
  >,
): void {
  const { access, operations, servers, sessions, events, reloader, stops, log } = parts
  let { config } = parts
  reloader.handle(['gather', 'query', 'orchestration.failFast'], (reloaded) => () => void (config = reloaded))
  const catchUp = (): Promise<void> => ignoreRefusal(sessions.catchUp(catchUpMs))
  const activity = new Activity({
    publish: (kind, data) => events.publish(kind, data),
    metrics: parts.metrics,
    log,
  })
  stops.add('queries', () => activity.stop())
  const ports: QueryPorts = {
    ...parts,
    activity,
    catchUp,
    config: () => config,
    llm() {
      const { value, guard } = parts.settings.local.get('llm')
      return { ...value, guard }
    },
    policyOf: servers.policyOf,
    index: new ToolIndex(),
    reportFailures: (failures) => activity.reportFailures(failures),
    catalog: (context) => access.catalog(context),
    mayRead: (context, server, uri) =>
      access.mayCall({ server, method: 'resources/read', params: toJsonText({ uri }), context }),
    unmounted: ({ mcp }) => (mcp?.origin ? parts.sessionSettings.unmounted(mcp.origin.session) : []),
    async sources(context) {
      await catchUp()
      const grants = access.grantsOf(context.request)
      const visible = access.catalog(context.request).servers
      const readsResources = grants.role.resources.length > 0
      const passesFilter = (name: string): boolean => access.passesFilters(context.request, name)
      return sourcesOf(parts.storedCredentials.listings.catalogOf(context.request), servers.registry.entries)
        .filter(({ name }) => visible.has(name) || (grants.mentions(name) && passesFilter(name)))
        .filter(({ name }) => !ports.unmounted(context).includes(name))
        .map((source) => ({
          ...source,
          // A list that could not be loaded is asked for again, so that the failure is reported.
          hasResources:
            (source.hasResources || parts.listingLoader.isUnlisted(source.name, context.request)) &&
            readsResources &&
            passesFilter(source.name),
        }))
    },
  }
  handleToolDiscovery(operations, ports.index, ports)
  handleResources(operations, ports)
  access.openToEveryRole(offerShow)
  operations.register(offerShow, async (_, { request }) => {
    await catchUp()
    return offerTo(request, { ...ports, heldGroups: (context) => access.grantsOf(context).groups })
  })
  operations.register(queryRun, (input, caller) =>
    activity.run(queryRun, caller, async (context) => {
      const { answerQuery } = await import('../../features/clients/query/answer.ts')
      return answerQuery(ports, input, context)
    }),
  )
  operations.register(queryCheck, (_, caller) =>
    activity.run(queryCheck, caller, async (context) => {
      const { checkModel } = await import('../../features/clients/query/check.ts')
      const { modelOf } = await import('../../features/clients/query/answer.ts')
      return checkModel({ ...ports, model: modelOf(ports, context), limits: config.query }, context)
    }),
  )
}

/** Without a quorum, this node's own view is used after this long. */
const catchUpMs = 500
