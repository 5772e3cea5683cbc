/** Handles the operations that inspect and change servers. */
import { commandOf } from '../../../config/server-entry.ts'
import {
  leavesStateOpen,
  lostSessionDefault,
  newServerDefaults,
  newTeamVolumeNotes,
  type ClusterFacts,
} from '../../../model/server/server-defaults.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { EventStream } from '../../../operations/streams.ts'
import type { AffectedUsers } from './affected-users.ts'
import { historyView } from '../rollout/history.ts'
import { changedVersionsOf, type ReadBlob } from '../packages/changed-versions.ts'
import { serverHistory } from '../rollout/operations.ts'
import { isGuessWarning } from '../../../model/secrets.ts'
import { besideCode, newerPackageWarnings } from './data-warnings.ts'
import { isReplicasWarning } from './warnings.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { RegistryChanges } from '../registry/changes.ts'
import { asksForLatest, isFloating } from '../registry/package-changes.ts'
import { notFound } from '../registry/errors.ts'
import { isSettled, serverAdd, serverRemove, serverRestart, serverUpdate, type ServerView } from './operations.ts'
import {
  serverAllow,
  serverFollow,
  serverList,
  serverLogs,
  serverMatrix,
  serverRollback,
  serverShow,
} from './operations.ts'
import { withoutArguments } from '../registry/masking.ts'
import type { ServerQueries } from './queries.ts'
import type { ServerViewParts } from './views.ts'
import { handleWholeEntries } from './whole-entries.ts'
import type { FindUsers } from '../tool-history/views.ts'
import { OperatingError } from '../../../model/operating-error.ts'

export type ReaderRights = {
  readonly isOperator: (request: RequestContext) => boolean
  /** Whether the caller may see the `args` of this server. */
  readonly seesArguments: (request: RequestContext, server: string) => boolean
}

/**
 * Handles the operations that inspect servers. Only an operator reads the stderr of a principal's own process, or what
 * it was refused.
 */
export function handleServers(
  operations: OperationRegistry,
  queries: ServerQueries,
  { isOperator, seesArguments }: ReaderRights,
): void {
  operations.register(serverList, async (filter, { request }) => ({
    servers: await queries.list(filter, isOperator(request)),
  }))
  operations.register(serverShow, async ({ name }, { request }) => {
    const server = await show(queries, name, [], isOperator(request))
    const { definition } = server
    return definition === null || seesArguments(request, name)
      ? server
      : { ...server, definition: withoutArguments(definition) }
  })
  operations.register(serverMatrix, () => queries.matrix())
  operations.register(serverLogs, (query, { request }) => queries.logs({ ...query, showsPrivate: isOperator(request) }))
  operations.register(serverFollow, async (query, { request }) =>
    EventStream.from(await queries.follow({ ...query, showsPrivate: isOperator(request) })),
  )
}

/** Handles the operations that change the registry. */
export function handleServerChanges(
  operations: OperationRegistry,
  {
    changes,
    queries,
    views,
    affected,
    hasAuthentication,
    seesAllTools,
    seesArguments,
    userSearch,
    changedEntries,
    readBlob,
    clock,
  }: ChangeParts,
): void {
  const until = async (isDone: () => boolean, limitMs: number, { signal }: OperationContext): Promise<void> => {
    const deadline = clock.monotonic() + limitMs
    while (!isDone() && !signal.aborted && clock.monotonic() < deadline) await pause(20, { clock, signal })
  }
  const withdrawn = (name: string, context: OperationContext): Promise<void> =>
    until(() => (queries.view(name)?.replicas.length ?? 0) === 0, withdrawWaitMs, context)
  const hasSettled = (view: ServerView | undefined): boolean => view === undefined || isSettled(view)
  const { registry } = views
  const facts = (): ClusterFacts => ({
    authentication: hasAuthentication(),
    guards: registry.config.registry,
    node: changes.nodeForHostFolder(),
    isAlone: views.nodes().length === 1,
  })

  handleWholeEntries(operations, { registry, changes, queries, affected, facts, seesArguments })
  operations.register(serverAdd, async ({ name, state, ...entry }, context) => {
    const given = { ...entry, ...commandOf(entry) }
    const answer = state ?? (context.via === 'mcp' || leavesStateOpen(given) ? 'unknown' : undefined)
    const {
      keys,
      notes = [],
      hostNotes = [],
    } = answer === undefined
      ? { keys: lostSessionDefault(given, state), notes: newTeamVolumeNotes({}, given) }
      : newServerDefaults(given, answer, facts())
    const warnings = await changes.add(name, { ...entry, ...keys }, context)
    // An agent's next step is to call the new tools.
    if (context.via === 'mcp') await until(() => hasSettled(queries.view(name)), startWaitMs, context)
    const said = (some: readonly string[]): string[] => some.map((note) => `server ${name} ${note}`)
    return { ...(await show(queries, name, warnings)), defaults: said(notes), hostNotes: said(hostNotes) }
  })
  operations.register(serverUpdate, async ({ name, dryRun, ...patch }, context) => {
    if (dryRun === true) {
      const revision = await changes.preview(name, patch, context)
      const { plan, warnings } = await affected.forecast(revision)
      const shown = await preview(queries, name, [...revision.warnings, ...warnings])
      const resolvesAgain = isFloating(revision.server) && asksForLatest(registry, revision)
      const before = registry.entries.get(name)?.policy
      const atRisk = resolvesAgain ? newerPackageWarnings(before, revision.server, shown.warnings) : []
      const notes = [...shown.notes, ...teamVolumeNotes(name, revision.stored, revision.written)]
      return { ...shown, notes, warnings: [...shown.warnings, ...atRisk], rolloutId: null, plan }
    }
    const { volume } = registry.entries.get(name)?.policy ?? {}
    const changed = await changes.update(name, patch, context)
    if (patch.disabled === true) await withdrawn(name, context)
    const stale = patch.disabled === false ? await changedEntries(name) : []
    const shown = await show(queries, name, [...changed.warnings, ...stale])
    const notes = patch.volume ? teamVolumeNotes(name, { volume }, shown.definition ?? {}) : []
    return { ...changed, ...shown, notes: [...shown.notes, ...notes] }
  })
  operations.register(serverAllow, async ({ name, hosts, ...paths }, context) => {
    const changed = await changes.allow(name, { allowHosts: hosts, ...paths }, context)
    return { ...changed, ...(await show(queries, name, changed.warnings)) }
  })
  operations.register(serverRollback, async ({ name, dryRun, ...target }, context) => {
    if (dryRun === true) {
      const { restored, ...revision } = await changes.previewRollback(name, target, context)
      const { plan, warnings } = await affected.forecast(revision)
      return { ...(await preview(queries, name, [...revision.warnings, ...warnings])), rolloutId: null, restored, plan }
    }
    const changed = await changes.rollback(name, target, context)
    return { ...changed, ...(await show(queries, name, changed.warnings)) }
  })
  operations.register(serverHistory, async ({ name, packagesOf }, context) => {
    const view = await queries.find(name)
    const { toolHistoryGap } = await import('../registry/tool-history-gap.ts')
    const gap = toolHistoryGap(registry, name)
    if (gap !== null && registry.entries.get(name)?.source !== 'api')
      throw new OperatingError('conflict', `${gap}; it has no versions either; for its current tools, see "tool list"`)
    changes.registered(name)
    const packageChanges = packagesOf && (await changedVersionsOf(registry, { name, version: packagesOf }, readBlob))
    const versions = {
      ...historyView(views, name, {
        isServing: view?.isServing === true,
        showsArguments: seesArguments(context.request, name),
      }),
      ...(packageChanges && { packageChanges }),
    }
    if (!seesAllTools(context.request))
      return { ...versions, toolsNote: 'changes of the tools are shown only to those who may see all tools' }
    const { toolHistoryView } = await import('../tool-history/views.ts')
    const tools = await toolHistoryView(registry.state.tables.tools.get(name), userSearch(name, context))
    return { ...versions, ...tools, toolsNote: gap ?? undefined }
  })
  operations.register(serverRemove, async ({ name }, context) => {
    await changes.remove(name, context)
    await withdrawn(name, context)
    return { name, removed: true }
  })
  operations.register(serverRestart, async ({ name, rolling = false }, context) => {
    const before = views.registry.entries.get(name)?.package ? await queries.show(name) : undefined
    const rolloutId = await changes.restart(name, rolling, context)
    const atRisk = before?.warnings.find((each) => each.startsWith(besideCode))
    const resolving = await changes.resolveAgain(name, context, atRisk)
    const stale = await changedEntries(name)
    if (stale.length > 0) resolving.warnings = [...stale, ...(resolving.warnings ?? [])]
    return { name, restarting: true, ...(rolling && { rolloutId }), ...resolving }
  })
}

type ChangeParts = Pick<ReaderRights, 'seesArguments'> & {
  readonly readBlob: ReadBlob
  readonly changes: RegistryChanges
  readonly queries: ServerQueries
  readonly views: ServerViewParts
  readonly affected: AffectedUsers
  readonly hasAuthentication: () => boolean
  /** A role can have the operation `server.history` without that right. */
  readonly seesAllTools: (request: RequestContext) => boolean
  /** Undefined for a caller who may not see the usage of others. */
  readonly userSearch: (server: string, context: OperationContext) => FindUsers | undefined
  /** Warns of the nodes whose file has another entry than the one in force. */
  readonly changedEntries: (server: string) => Promise<string[]>
  readonly clock: Clock
}

function teamVolumeNotes(name: string, ...change: Parameters<typeof newTeamVolumeNotes>): string[] {
  return newTeamVolumeNotes(...change).map((note) => `server ${name} ${note}`)
}

const withdrawWaitMs = 2000
const startWaitMs = 20_000

/** Leaves out the present version's warnings on guessed values and on replicas, which the change may settle. */
async function preview(queries: ServerQueries, name: string, warnings: readonly string[]): ReturnType<typeof show> {
  const server = await show(queries, name, warnings)
  const maySettle = (warning: string): boolean => isGuessWarning(warning) || isReplicasWarning(warning)
  return { ...server, warnings: server.warnings.filter((each) => warnings.includes(each) || !maySettle(each)) }
}

async function show(
  queries: ServerQueries,
  name: string,
  warnings: readonly string[],
  showsPrivate = true,
): Promise<View<typeof serverShow.output>> {
  const server = await queries.show(name, showsPrivate)
  if (server === undefined) throw notFound(name)
  return { ...server, warnings: [...new Set([...warnings, ...server.warnings])] }
}
