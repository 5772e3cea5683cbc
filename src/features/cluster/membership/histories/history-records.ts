/**
 * Writes the records of state.ts. Each node records its own start, and each peer that it has seen stop with another
 * history, because the leader may not have seen that. The leader deletes the records that no longer apply.
 */
import type { ConsensusStatus } from '../../../../cluster/consensus/consensus.ts'
import type { OtherHistory } from '../../../../cluster/consensus/history-check.ts'
import type { Start } from '../../../../cluster/consensus/start-check.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import { isMember } from '../../../../cluster/raft/quorum.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../../state/reconcile-loop.ts'
import { isMemberDirectory, isUnresolved, type historiesState } from './state.ts'

type Proposal = () => Promise<unknown>

export class HistoryRecords {
  readonly #options: HistoryRecordsOptions
  readonly #loop: ReconcileLoop
  #hasRecordedStart = false
  /** For each peer, the process that this node has recorded. It does so once, because the leader may know better. */
  readonly #recordedBoots = new Map<NodeId, string>()

  constructor(options: HistoryRecordsOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => Promise.all(this.#due().map((propose) => propose())), options)
  }

  /** Call with each status of consensus. */
  reconcile(): void {
    if (this.#due().length > 0) this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  #due(): Proposal[] {
    const { self, consensus, isCaughtUp } = this.#options
    const { raft, otherHistories } = consensus()
    // Until it has caught up, this node may not have seen the start that its own would replace.
    if (raft === null || raft.leader === null || !isCaughtUp()) return []
    const isStartDue = !this.#hasRecordedStart && isMemberDirectory(raft.configuration, self.node, self.directory)
    return [
      ...(isStartDue ? [() => this.#recordStart()] : []),
      ...otherHistories.flatMap((other) => this.#divergenceOf(other, raft)),
      ...this.#deletions(raft),
    ]
  }

  async #recordStart(): Promise<void> {
    const { node, directory, generation, boot } = this.#options.self
    await this.#options.state.propose('started', { node, directory, generation, boot })
    this.#hasRecordedStart = true
  }

  #divergenceOf(other: OtherHistory, { configuration }: RaftStatus): Proposal[] {
    const { node, directory, boot, firstIndex, lastIndex, hasDiverged } = other
    if (!hasDiverged || this.#recordedBoots.get(node) === boot || !isUnresolved(configuration, node, other)) return []
    return [
      async () => {
        await this.#options.state.propose('diverged', { node, directory, firstIndex, lastIndex })
        this.#recordedBoots.set(node, boot)
      },
    ]
  }

  /** Needs a configuration that is as new as the state, or the record of a new member would be deleted. */
  #deletions({ id, role, configuration, isConfigurationCommitted, commitIndex, progress }: RaftStatus): Proposal[] {
    const { state } = this.#options
    if (role !== 'leader' || !isConfigurationCommitted || commitIndex < state.appliedIndex) return []
    const { starts, diverged } = state.tables
    const removed = starts.keys().filter((node) => !isMember(configuration, node as NodeId))
    const resolved = diverged.entries().filter(([node, record]) => {
      const { recordedAt } = record
      const follows = node === id || progress.some((member) => member.node === node && member.match >= recordedAt)
      return follows || !isUnresolved(configuration, node as NodeId, record)
    })
    return [
      ...removed.map((node) => () => state.propose('removed', node)),
      ...resolved.map(
        ([node]) =>
          () =>
            state.propose('resolved', node),
      ),
    ]
  }
}

export type HistoryRecordsOptions = LoopPorts & {
  readonly self: Start & { readonly node: NodeId }
  readonly state: ModuleHandle<typeof historiesState>
  readonly consensus: () => Pick<ConsensusStatus, 'raft' | 'otherHistories'>
  readonly isCaughtUp: () => boolean
}
