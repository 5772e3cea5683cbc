/**
 * Handles an operator's request to drain a node, or to make it leave the cluster. Any node accepts such a request. It
 * only records the wish in the replicated state, and the node that is named then acts on it.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Drain } from '../../../model/cluster/member.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { NodeCommands } from '../membership/changes/node-commands.ts'
import type { DrainPlan, MemberView } from '../membership/schemas.ts'
import type { forcedDrainsState } from './state.ts'

export class DrainRequests {
  readonly #options: DrainRequestOptions

  constructor(options: DrainRequestOptions) {
    this.#options = options
  }

  /**
   * Returns what will happen to the node's servers. After a dry run, `wanted` is the request that was already in force.
   */
  async request(
    what: Drain,
    { id, dryRun = false, force = false }: { id: string; dryRun?: boolean | undefined; force?: boolean | undefined },
    limits: { readonly timeoutMs: number },
  ): Promise<DrainPlan & { id: string; wanted: Drain | null }> {
    const { nodeCommands, servers, requested } = this.#options
    const node = what === 'drain' ? nodeCommands.checkDrain(id) : nodeCommands.checkLeave(id)
    const plan = await servers.plan(node)
    if (dryRun) return { id, wanted: requested().get(node) ?? null, ...plan }
    // `force` is stored for the node, and every request sets or clears it. Otherwise a forced drain would also force a
    // later leave.
    // A first request stores `force` before the drain begins, because a leader that starts to drain refuses proposals
    // while it transfers leadership.
    if (!force || !requested().has(node)) await this.#setForced(node, force, limits)
    await servers.forgetFailures(node, limits.timeoutMs)
    await nodeCommands[what](id, limits)
    if (force) await this.#setForced(node, true, limits)
    return { id, wanted: what, ...plan }
  }

  async cancel(id: string, limits: { readonly timeoutMs: number }): Promise<void> {
    await this.#options.nodeCommands.undrain(id, limits)
    await this.#setForced(id, false, limits)
  }

  /** The servers that keep a requested drain of the node from closing it. */
  holds(node: string): Holds {
    const { requested, forced, servers } = this.#options
    return requested().has(node as NodeId) && !forced.tables.nodes.has(node) ? servers.holds(node) : []
  }

  async #setForced(node: string, isForced: boolean, { timeoutMs }: { readonly timeoutMs: number }): Promise<void> {
    const { forced } = this.#options
    if (forced.tables.nodes.has(node) === isForced) return
    await forced.propose('set', { node, isForced }, { timeoutMs })
  }
}

type Holds = NonNullable<MemberView['drainWaitsFor']>

export type DrainRequestOptions = {
  readonly nodeCommands: Pick<NodeCommands, 'checkDrain' | 'checkLeave' | 'drain' | 'leave' | 'undrain'>
  readonly requested: () => ReadonlyMap<NodeId, Drain>
  readonly forced: ModuleHandle<typeof forcedDrainsState>
  readonly servers: {
    plan(node: string): Promise<DrainPlan>
    holds(node: string): Holds
    forgetFailures(node: string, timeoutMs: number): Promise<void>
  }
}
