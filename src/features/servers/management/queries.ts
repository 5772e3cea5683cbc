import { stderrLinesMax } from '../../../process/child/stderr-tail.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { hasSharedVolume } from '../../../model/server/volume.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { View } from '../../../operations/operation.ts'
import type { StreamEvent } from '../../../operations/streams.ts'
import { showPackage, type PackageViewParts } from '../packages/views.ts'
import { isReplacedByNodes, stuckReplicas, withReplacements } from '../rollout/views.ts'
import { userVolumesView } from '../volumes/per-user/views.ts'
import { sharedVolumeView } from '../volumes/views.ts'
import { notFound } from '../registry/errors.ts'
import { lastDistinctLines, lastLinesMax, type Diagnostics, type StderrCursor } from './diagnostics.ts'
import { capabilityMatrix, matchesFilter } from './discovery.ts'
import { ineligibleNodes } from './eligibility.ts'
import type { serverList, serverLogs, serverMatrix, serverShow, ServerView } from './operations.ts'
import type { Refusals } from './refusals.ts'
import { serverView, serverViews, type ServerViewParts } from './views.ts'
import { volumeWarnings, type StoredVolumes } from './volume-warnings.ts'
import {
  limitedSandboxes,
  ownEndpointOnly,
  prefixedNames,
  questionNotes,
  refusedProgram,
  guessedValues,
  serverWarnings,
  unknownFallbacks,
} from './warnings.ts'
import { hasDocument } from '../../../model/server/http-api.ts'
import { uploadKeysOf } from '../../../model/server/server-defaults.ts'

/** Answers questions about servers from this node's state, with diagnostics from the nodes that run them. */
export class ServerQueries {
  readonly #parts: QueryParts

  constructor(parts: QueryParts) {
    this.#parts = parts
  }

  /** Leaves out servers that are disabled in their files, unless `all` is set. */
  views(all = false): ServerView[] {
    const { disabled } = this.#parts.registry.state.tables
    return serverViews(this.#parts).filter(
      (view) => all || !view.disabled || view.replicas.length > 0 || disabled.has(view.name),
    )
  }

  view(name: string): ServerView | undefined {
    return serverView(name as ServerName, this.#parts)
  }

  /** `showsPrivate`: the reader is an operator, who also learns which hosts and files users' calls were refused. */
  async list(filter: View<typeof serverList.input>, showsPrivate = false): Promise<ServerView[]> {
    const catalog = this.#parts.catalog()
    const { refusals, diagnostics } = this.#parts
    const views = this.views(filter.all)
    const [all, loads] = await Promise.all([
      refusals.addTo(views, { showsPrivate, isList: true }),
      diagnostics.loads(views),
    ])
    const matching = all.filter((view) => matchesFilter(view, filter, catalog))
    return Promise.all(matching.map((view) => this.#withStderr({ ...view, ...loads.get(view.name) })))
  }

  async show(name: string, showsPrivate = false): Promise<View<typeof serverShow.output> | undefined> {
    const shown = await this.#show(name)
    return shown && (await this.#parts.refusals.addTo([shown], { showsPrivate }))[0]
  }

  /** Adds to the server's view what only its nodes know, such as replacements in progress, and all warnings. */
  async #show(name: string): Promise<View<typeof serverShow.output> | undefined> {
    const view = await this.find(name)
    if (view === undefined) return undefined
    const { diagnostics, reachable, catalog, registry, replicas } = this.#parts
    const ready = view.replicas.flatMap(({ node, status }) =>
      status === 'ready' || status === 'sleeping' ? [node as NodeId] : [],
    )
    const asked = ready.filter(reachable).slice(0, replicasAskedMax)
    const everyNode = this.#parts.nodes().map(({ id }) => id as NodeId)
    const reached = view.replicas.map(({ node }) => node as NodeId).filter(reachable)
    const failed = reached.filter((node) => replicas().get(name)?.get(node)?.status === 'failed')
    const entry = registry.entries.get(name)
    // Each node replaces its own process after a reload or a rollback, and only it knows how that went.
    // An exclusive replica is not ready between a failed replacement and the return of its old process.
    const hosts = isReplacedByNodes(entry) && entry?.placement.exclusive ? view.replicas.map(({ node }) => node) : ready
    const replacing = new Set([entry?.rollout?.failure?.node ?? [], hosts].flat() as NodeId[])
    // Read in the same tick as the definition, so that the two belong together.
    const revision = entry?.source === 'api' ? entry.revision : null
    const [
      replacements,
      shown,
      definition,
      restarting,
      isRecovering,
      listProblems,
      strayData,
      packaged,
      processes,
      loads,
    ] = await Promise.all([
      diagnostics.replacements(name as ServerName, [...replacing].filter(reachable).slice(0, replacementsAskedMax)),
      this.#withStderr(view),
      diagnostics.definition(name),
      diagnostics.restarting(name as ServerName, asked),
      diagnostics.isRecovering(name as ServerName, revision ?? 0, failed.slice(0, replicasAskedMax)),
      diagnostics.listProblems(name as ServerName, asked),
      this.#parts.dataWarnings(name as ServerName, ready.filter(reachable), everyNode.filter(reachable)),
      showPackage(this.#parts, entry),
      entry?.policy.transport === 'stdio' ? diagnostics.processes(name as ServerName, reached) : null,
      diagnostics.loads([view]),
    ])
    const faults = view.replicas.length === 0 ? [] : catalog().faults.filter(({ server }) => server === name)
    const entryProblems = faults.map(({ node, list, reason }) => ({ node, message: `${list}: ${reason}` }))
    const published = [...(replicas().get(name)?.values() ?? [])]
    const ofDocument =
      entry && hasDocument(entry.policy.api) ? await registry.documents?.().warningsOf(entry.policy) : []
    const warnings =
      entry === undefined
        ? []
        : [
            ...serverWarnings(entry, published),
            ...(ofDocument ?? []),
            ...guessedValues(entry, registry),
            ...unknownFallbacks(entry, registry.entries),
            ...prefixedNames(entry.name, catalog()),
            ...ownEndpointOnly(entry.name, catalog()),
            ...limitedSandboxes(entry, published, registry),
            ...refusedProgram(published, registry.remedyFor),
            ...volumeWarnings(this.#parts, entry.policy, this.#parts.hasAuthentication()),
          ]
    const record = this.#parts.volumes.get(name)
    const upload = registry.packages?.tables.uploads.get(String(uploadKeysOf(definition ?? {})?.['upload']))
    const rollout = withReplacements(entry, replacements, () => view.rollout.unconfirmed ?? [])
    // Users stay on a replaced process only until their new one is ready. Sessions may stay for long.
    const isReplacing = [...replacements.values()].some(
      ({ state, isMovingUsers }) => state === 'starting' || isMovingUsers === true,
    )
    const updating =
      restarting.length > 0 || isRecovering || isReplacing || rollout.status === 'running' || packaged.isInstalling
    return {
      ...shown,
      replicas: shown.replicas.map((replica) => {
        if (restarting.includes(replica.node)) return { ...replica, phase: 'starting' }
        const isOnTrial = replica.phase === 'serving' && replacements.get(replica.node)?.state === 'starting'
        return isOnTrial ? { ...replica, phase: 'trial' } : replica
      }),
      rollout,
      replacements: [...replacements].flatMap(([node, { state, failure }]) =>
        state === 'none' ? [] : [{ node, state, failure }],
      ),
      volume: record || hasSharedVolume(entry?.policy) ? sharedVolumeView(record, entry?.policy) : null,
      userVolumes: userVolumesView(this.#parts.userVolumes, name, entry?.policy),
      package: packaged.package,
      install: packaged.install,
      processes,
      ...loads.get(name),
      definition,
      ...(upload?.fingerprint && { uploadFingerprint: upload.fingerprint }),
      revision,
      updating,
      problems: [...listProblems, ...entryProblems, ...stuckReplicas(entry, replacements)],
      warnings: [...warnings, ...packaged.warnings, ...strayData],
      notes: entry === undefined ? [] : questionNotes(entry),
      ineligible: entry === undefined ? [] : ineligibleNodes(entry, this.#parts),
    }
  }

  matrix(): View<typeof serverMatrix.output> {
    const { catalog, registry } = this.#parts
    const enabled = this.views().filter(({ disabled }) => !disabled)
    return capabilityMatrix(enabled, catalog(), (name) => registry.entries.get(name)?.policy)
  }

  async logs(query: LogQuery, cursors = new Map<NodeId, StderrCursor>()): Promise<View<typeof serverLogs.output>> {
    const { name, node, limit, showsPrivate } = query
    const { diagnostics, nodes, replicas, placementOf } = this.#parts
    if ((await this.find(name)) === undefined) throw notFound(name)
    if (node !== undefined && !nodes().some(({ id }) => id === node))
      throw new OperatingError('not-found', `node "${node}" is not a member of the cluster`)
    const failed = placementOf(name)?.failures.map((failure) => failure.node) ?? []
    const tried = this.#parts.registry.entries.get(name)?.rollout?.steps.map((step) => step.node) ?? []
    const hosts = node === undefined ? new Set([...(replicas().get(name)?.keys() ?? []), ...failed, ...tried]) : [node]
    return diagnostics.stderr(name as ServerName, { nodes: [...hosts] as NodeId[], limit, cursors, showsPrivate })
  }

  /** Reads once before it returns, so that a wrong name is an ordinary error. The stream follows replicas that move. */
  async follow(query: LogQuery): Promise<(closed: AbortSignal) => AsyncGenerator<StreamEvent>> {
    const cursors = new Map<NodeId, StderrCursor>()
    const { clock } = this.#parts
    const read = (limit: number): ReturnType<ServerQueries['logs']> => this.logs({ ...query, limit }, cursors)
    const first = await read(query.limit)
    return async function* (closed) {
      yield { event: 'open', data: { unreachable: first.unreachable } }
      for (let batch = first; !closed.aborted; batch = await read(stderrLinesMax)) {
        for (const line of batch.lines) yield { event: 'line', data: line }
        await pause(followIntervalMs, { clock, signal: closed })
      }
    }
  }

  /** A server that was just added through another node may not have reached this one yet. */
  async find(name: string): Promise<ServerView | undefined> {
    return this.view(name) ?? this.#parts.catchUp().then(() => this.view(name))
  }

  async #withStderr(view: ServerView): Promise<ServerView> {
    const { diagnostics, reachable } = this.#parts
    const crashed = view.replicas
      .filter(
        ({ node, status, transport }) => status === 'failed' && transport === 'stdio' && reachable(node as NodeId),
      )
      .slice(0, replicasAskedMax)
    const replicas = view.replicas.map(async (replica) => {
      if (!crashed.includes(replica)) return replica
      const query = { nodes: [replica.node as NodeId], limit: lastLinesMax, timeoutMs: 1000 }
      const { lines } = await diagnostics.stderr(view.name as ServerName, query)
      return { ...replica, stderr: lastDistinctLines(lines.map(({ text }) => text)) }
    })
    return { ...view, replicas: await Promise.all(replicas) }
  }
}

export type QueryParts = ServerViewParts &
  StoredVolumes &
  Pick<PackageViewParts, 'progressOf'> & {
    readonly diagnostics: Diagnostics
    readonly refusals: Refusals
    readonly dataWarnings: (
      server: ServerName,
      ready: readonly NodeId[],
      reachable: readonly NodeId[],
    ) => Promise<string[]>
    readonly hasAuthentication: () => boolean
    /** Never rejects. */
    readonly catchUp: () => Promise<unknown>
    readonly clock: Clock
  }

type LogQuery = View<typeof serverLogs.input> & { readonly showsPrivate: boolean }

const followIntervalMs = 250
const replicasAskedMax = 5
const replacementsAskedMax = 100
