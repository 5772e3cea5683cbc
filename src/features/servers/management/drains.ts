import pLimit from 'p-limit'
import { isPersonal } from '../../../model/credential-references.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { firstBatch } from '../../../state/reconcile-loop.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { DrainPlan } from '../../cluster/membership/schemas.ts'
import type { ServerViewParts } from './views.ts'
import {
  drainHolds,
  forecastDrain,
  type DrainEffect,
  type DrainHold,
  type DrainInput,
} from '../placement/core/drain.ts'
import {
  holdsState,
  onRolloutTargets,
  planServer,
  planServers,
  replicaFacts,
  withFixedReplicas,
} from '../placement/plan-input.ts'
import type { placementState } from '../placement/state.ts'

/** Answers what a drain waits for and what it would do, from this node's state. The rules are in core/drain.ts. */
export class ServerDrains {
  readonly #parts: ServerDrainParts

  constructor(parts: ServerDrainParts) {
    this.#parts = parts
  }

  holds(node: string): DrainHold[] {
    return drainHolds(this.#input(), node)
  }

  async plan(node: string): Promise<DrainPlan> {
    const effects = forecastDrain(this.#input(), node).toSorted((a, b) => (a.server < b.server ? -1 : 1))
    const written = await this.#dataWarnings(node, effects)
    const plan: Record<keyof DrainPlan, DrainPlan['moves'][number][]> = { moves: [], unavailable: [], losesData: [] }
    for (const { server, kind, reason } of effects) {
      if (kind === 'moves') plan.moves.push({ server, reason: reason + this.#caveatOfMove(server) })
      if (kind === 'stops') plan.unavailable.push({ server, reason })
      if (kind === 'blocks') plan.unavailable.push({ server, reason: `${reason}; only a forced drain would finish` })
      const loss = written.get(server) ?? (kind === 'stops' ? null : this.#lossWithoutVolume(server, node))
      if (loss !== null) plan.losesData.push({ server, reason: loss })
    }
    return plan
  }

  /** Lets the planner try again the nodes on which a replacement for one of this node's replicas has failed. */
  async forgetFailures(node: string, timeoutMs: number): Promise<void> {
    const { placement } = this.#parts
    const changes = placement.tables.placements.entries().flatMap(([server, { revision, ...record }]) => {
      const isAssigned = (id: string): boolean => record.assignments.some((each) => each.node === id)
      const failures = record.failures.filter((failure) => isAssigned(failure.node))
      const isChanged = isAssigned(node) && failures.length < record.failures.length
      return isChanged ? [{ server, revision, placement: { ...record, failures } }] : []
    })
    if (changes.length > 0) await placement.propose('commit', firstBatch(changes), { timeoutMs })
  }

  /** A silent node, or one with very many servers, must not use up the time of the request. */
  async #dataWarnings(node: string, effects: readonly DrainEffect[]): Promise<Map<string, string | null>> {
    const { dataWarning, clock } = this.#parts
    const endMs = clock.monotonic() + searchMs
    const warningOf = async ({ server }: DrainEffect): Promise<[string, string | null]> => [
      server,
      clock.monotonic() < endMs ? await dataWarning(server as ServerName, node as NodeId) : null,
    ]
    return new Map(await pLimit(searchesMax).map(effects, warningOf))
  }

  #caveatOfMove(server: string): string {
    if (!isPersonal(this.#parts.registry.entries.get(server)?.policy)) return ''
    return "; it starts only with a user's account, so the drain cannot verify that it works there"
  }

  #lossWithoutVolume(server: string, node: string): string | null {
    const { registry, replicas } = this.#parts
    const entry = registry.entries.get(server)
    if (entry === undefined || entry.policy.volume || !holdsState(entry, replicas().get(server)?.values() ?? []))
      return null
    return `it has tools that may write and no volume, so what it keeps in memory or in files on ${node} does not follow it`
  }

  #input(): DrainInput {
    const { registry, placement, replicas, nodes } = this.#parts
    const placements = new Map(placement.tables.placements.entries())
    const enabled = [...registry.entries.values()].filter(({ disabled }) => !disabled)
    return {
      ...replicaFacts(replicas),
      nodes: withFixedReplicas(registry, nodes()),
      // Feature level 1 has no planner, so every eligible node runs every server.
      servers: (placement.isEnabled ? planServers(registry, []) : []).map((server) =>
        onRolloutTargets(server, registry.entries.get(server.name), placements.get(server.name)),
      ),
      unplaced: enabled.filter((entry) => entry.placement.replicas === null || !placement.isEnabled).map(planServer),
      placements,
      now: placement.logTime,
      hasFailed: (server, node) => replicas().get(server)?.get(node)?.status === 'failed',
    }
  }
}

const searchMs = 1000
const searchesMax = 16

export type ServerDrainParts = Pick<ServerViewParts, 'registry' | 'replicas' | 'nodes'> & {
  readonly placement: ModuleHandle<typeof placementState>
  readonly clock: Pick<Clock, 'monotonic'>
  /** A sentence on the files that the server keeps on the node outside a volume, if there is evidence of any. */
  readonly dataWarning: (server: ServerName, node: NodeId) => Promise<string | null>
}
