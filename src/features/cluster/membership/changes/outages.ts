/**
 * The leader records in the log when a member goes down and when it returns. So every node can say how long a member
 * has been down, also after a restart or a change of leader.
 */
import type { Verdict } from '../../../../cluster/autopilot/observation.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import { isMember } from '../../../../cluster/raft/quorum.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../../state/reconcile-loop.ts'
import type { outagesState } from '../state/outages.ts'

export type OutagesState = ModuleHandle<typeof outagesState>

export type OutageRecorderOptions = LoopPorts & {
  readonly state: OutagesState
  readonly raft: () => RaftStatus | null
}

/** A new leader has heard from nobody yet, and a restart of a process is not worth two log entries. */
const recordAfterMs = 5000

export class OutageRecorder {
  readonly #options: OutageRecorderOptions
  readonly #loop: ReconcileLoop
  #deadMs: Verdict['deadMs'] | null = null

  constructor(options: OutageRecorderOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#pass(), options)
  }

  /** Call with each of autopilot's verdicts, and with null when this node stops leading. */
  observe(verdict: Verdict | null): void {
    this.#deadMs = verdict?.deadMs ?? null
    if (this.#begun().length > 0 || this.#ended().length > 0) this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { state } = this.#options
    await Promise.all([
      ...this.#begun().map(([node, ms]) => state.propose('down', { node, forMs: Math.round(ms) })),
      ...this.#ended().map((node) => state.propose('clear', node)),
    ])
  }

  #begun(): [NodeId, number][] {
    const { down } = this.#options.state.tables
    return [...(this.#deadMs ?? [])].filter(([node, ms]) => ms >= recordAfterMs && !down.has(node))
  }

  /** Stale gossip can briefly call a dead node alive or suspect, so only a response to the leader ends an outage. */
  #ended(): string[] {
    const raft = this.#options.raft()
    if (this.#deadMs === null || raft?.role !== 'leader') return []
    const isBack = (id: string): boolean =>
      id === raft.id || raft.progress.some(({ node, isActive }) => node === id && isActive)
    return this.#options.state.tables.down
      .keys()
      .filter((id) => isBack(id) || !isMember(raft.configuration, id as NodeId))
  }
}

/** How long each member has been down. `now` is this node's wall clock, which log time may be ahead of. */
export function downTimes(state: OutagesState, now: number): Map<NodeId, number> {
  const time = Math.max(now, state.logTime)
  return new Map(state.tables.down.entries().map(([node, { since }]) => [node as NodeId, time - since]))
}
