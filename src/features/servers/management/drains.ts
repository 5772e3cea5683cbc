import pLimit from 'p-limit'
import { isPersonal } from '../../../model/server/credential-references.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import { sharingOf, spreadsUsers } from '../../../model/server/sharing.ts'
import { firstBatch } from '../../../state/reconcile-loop.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { DrainPlan } from '../../cluster/membership/schemas.ts'
import { asNull } from './diagnostics.ts'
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
import { counted } from '../../../std/text/plural.ts'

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
      const unknown = written.has(server) ? '' : `; ${node} has not said which of its files would stay behind`
      const caveat = this.#caveatOfMove(server, node) + unknown
      if (kind === 'moves') plan.moves.push({ server, reason: reason + caveat })
      if (kind === 'shrinks' && this.#spreadsUsers(server))
        plan.moves.push({ server, reason: `its users get new processes on other nodes${caveat}` })
      else if (kind === 'shrinks' && unknown !== '')
        plan.moves.push({ server, reason: `its other replicas go on${unknown}` })
      if (kind === 'stops') plan.unavailable.push({ server, reason })
      if (kind === 'blocks') plan.unavailable.push({ server, reason: `${reason}; only a forced drain would finish` })
      const loss = written.get(server) ?? (kind === 'stops' ? null : this.#lossOfUsers(server, node))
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

  /**
   * A silent node, or one with very many servers, must not use up the time of the request. The result lacks the commands
   * for which it has not answered.
   */
  async #dataWarnings(node: string, effects: readonly DrainEffect[]): Promise<Map<string, string | null>> {
    const { askForData, registry, clock } = this.#parts
    const endMs = clock.monotonic() + searchMs
    const answers = new Map<string, string | null>()
    await pLimit(searchesMax).map(effects, async ({ server }) => {
      if (clock.monotonic() >= endMs && registry.entries.get(server)?.policy.transport === 'stdio') return
      await askForData(server as ServerName, node as NodeId).then((warning) => answers.set(server, warning), asNull)
    })
    return answers
  }

  #spreadsUsers(server: string): boolean {
    const policy = this.#parts.registry.entries.get(server)?.policy
    return policy !== undefined && spreadsUsers(policy)
  }

  /** What cannot be known is no warning, but the plan mentions it. */
  #caveatOfMove(server: string, node: string): string {
    const { registry, replicas, usersWithState } = this.#parts
    const entry = registry.entries.get(server)
    if (entry === undefined) return ''
    const { policy } = entry
    const mayKeepState =
      policy.lostState === 'notify' || hasUserVolumes(policy)
        ? usersWithState(server, node) > 0
        : !sharingOf(policy).isDeclared && !policy.volume && holdsState(entry, replicas().get(server)?.values() ?? [])
    return [
      isPersonal(policy)
        ? "; it starts only with a user's account, so the drain cannot verify that it works there"
        : '',
      mayKeepState ? '; any data that it keeps only in memory is lost' : '',
    ].join('')
  }

  /**
   * The entry says that the server keeps state for each user, and users have written to their processes on the node.
   */
  #lossOfUsers(server: string, node: string): string | null {
    const policy = this.#parts.registry.entries.get(server)?.policy
    const isStateful =
      policy?.transport === 'stdio' && sharingOf(policy).keepsUserState && policy.lostState !== 'notify'
    const count = isStateful && !hasUserVolumes(policy) ? this.#parts.usersWithState(server, node) : 0
    if (count === 0) return null
    return `it keeps state for each user, and the state of ${counted(count, 'user')} on ${node} would not move to another node; if that state is in files, update it with --user-volumes, and if it keeps none, update it with --stateless`
  }

  #input(): DrainInput {
    const { registry, placement, replicas, nodes } = this.#parts
    const placements = new Map(placement.tables.placements.entries())
    const enabled = [...registry.entries.values()].filter(({ disabled }) => !disabled)
    return {
      ...replicaFacts(replicas),
      nodes: withFixedReplicas(registry, nodes()),
      servers: planServers(registry, []).map((server) =>
        onRolloutTargets(server, registry.entries.get(server.name), placements.get(server.name)),
      ),
      unplaced: enabled.filter((entry) => entry.placement.replicas === null).map(planServer),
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
  /** How many users have called a tool that may write on their own process on the node. */
  readonly usersWithState: (server: string, node: string) => number
  /** A sentence on the files that the server keeps on the node outside a volume, if there is evidence. May reject. */
  readonly askForData: (server: ServerName, node: NodeId) => Promise<string | null>
}
