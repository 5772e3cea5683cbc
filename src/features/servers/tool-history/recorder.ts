/**
 * Records the names of each registered server's tools, so that its history says which ones a version removed or added.
 *
 * The catalog shows the listing of one replica. Only that replica's node reports, because it knows which version the
 * listing comes from. So the record follows what clients saw, and replicas that differ do not overwrite each other. A
 * version counts once its rollout has ended or paused. The state machine works out the differences
 * (`registry/state/tools.ts`).
 */
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { isPlaceholder } from '../../../mcp/routing/personal-servers.ts'
import { filtersAlike } from '../../../mcp/upstream/listings/filters.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import { runsAlike } from '../../../replica/spec.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { sameValue } from '../../../std/same-value.ts'
import { withBoundsOf } from '../placement/core/bounds.ts'
import { coalescingMs } from '../registry/coalescing.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { namesLengthMax, type ToolRecord, type ToolReport } from '../registry/state/tools.ts'

type RecorderPorts = LoopPorts & {
  readonly node: NodeId
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly upstreams: Pick<LocalReplicas, 'get' | 'listProblems'>
  readonly replicas: ReplicaIndex
  readonly catalog: () => Catalog
}

/** Servers that keep changing their lists cost the log one entry in this time. */
const restMs = 5000

export class ToolRecorder {
  readonly #ports: RecorderPorts
  readonly #loop: ReconcileLoop
  /** The listing that a record is known to match. */
  readonly #matched = new WeakMap<ToolRecord, string>()
  #restsUntil = -Infinity

  constructor(ports: RecorderPorts) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#record(), ports)
  }

  trigger(): void {
    const { size } = this.#ports.registry.state.tables.registered
    if (size > 0) this.#loop.trigger(coalescingMs(size))
  }

  stop(): void {
    this.#loop.stop()
  }

  async #record(): Promise<void> {
    const { registry, clock } = this.#ports
    const { state, entries } = registry
    const reports = [...entries.values()].flatMap((entry) => this.#reportOf(entry) ?? [])
    // A change that precedes an update must not wait, or the update would get the blame.
    const canWait = ({ name, version }: ToolReport): boolean =>
      state.tables.tools.get(name)?.version === version && entries.get(name)?.rollout?.status !== 'running'
    const leftMs = this.#restsUntil - clock.monotonic()
    const batch = firstBatch(reports.filter((report) => leftMs <= 0 || !canWait(report)))
    if (batch.length < reports.length) this.#loop.trigger(Math.max(0, leftMs))
    if (batch.some(canWait)) this.#restsUntil = clock.monotonic() + restMs
    if (batch.length > 0) await state.propose('recordTools', batch)
  }

  #reportOf(entry: RegistryEntry): ToolReport | null {
    const { node, registry, upstreams, replicas, catalog } = this.#ports
    const { name, revision, source } = entry
    const current = upstreams.get(name)?.state.current
    if (source !== 'api' || !current?.isReady || current.offer === null) return null
    if (current.isUnverified && !isPlaceholder(current.offer)) return null
    const { tools } = current.offer
    const record = registry.state.tables.tools.get(name)
    if (record?.version === entry.version && this.#matched.get(record) === tools) return null
    const shown = catalog().servers.get(name)
    if (shown?.node !== node || replicas().get(name)?.get(node)?.offer?.tools !== tools) return null
    // A failed `tools/list` has removed nothing.
    if (tools === '[]' && upstreams.listProblems(name).length > 0) return null
    const version = versionOf(entry, current.spec.server)
    if (version === null) return null
    const listed = shown.tools.entries.map(({ own }) => own).sort()
    const names = isPlaceholder(shown) || JSON.stringify(listed).length > namesLengthMax ? null : listed
    if (record?.version !== version || !sameValue(record.names, names)) return { name, revision, version, names }
    this.#matched.set(record, tools)
    return null
  }
}

/** Null if the definition is that of no version in force. */
function versionOf(entry: RegistryEntry, running: ConfiguredServer): number | null {
  const isRunning = (version: RegistryEntry): boolean => {
    const wanted = version.resolve()
    if (wanted instanceof OperatingError) return false
    return filtersAlike(running, wanted.server) && runsAlike(running, withBoundsOf(running, wanted.server))
  }
  const { update, rollout } = entry
  if (update !== undefined && rollout !== undefined) {
    if (isRunning(update.previous)) return rollout.previous
    if (rollout.status === 'running') return null
  }
  return isRunning(entry) ? entry.version : null
}
