import { directoryOf, isVacant } from '../../../../cluster/raft/configuration.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import type { PeerHello } from '../../../../model/cluster/handshake.ts'
import type { DirectoryId, NodeId } from '../../../../model/ids.ts'
import { ReconcileLoop, type LoopPorts } from '../../../../state/reconcile-loop.ts'
import type { StateReader } from '../../../cluster-state/reader.ts'

/**
 * On the leader, records the id of each member's data directory in the Raft configuration, if it is not there yet. That
 * is the case for the founders, the members of an upgraded or restored cluster, and learners that an operator has
 * added. raft/directories.ts says why the ids are needed.
 *
 * A machine that was replaced before any id was recorded may still be running, and must not be taken for the member. It
 * is recognized by its generation, a number that rises at each start: its successor has registered a higher one.
 */
export class DirectoryRecords {
  readonly #options: DirectoryRecordsOptions
  readonly #loop: ReconcileLoop

  constructor(options: DirectoryRecordsOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#pass(), options)
  }

  /** Call after a change of Raft status, links or the members' directory. */
  reconcile(): void {
    if (this.#missing().length > 0) this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { record } = this.#options
    for (const { node } of this.#missing()) {
      // An earlier record took time, in which the process may have changed.
      const directory = this.#missing().find((each) => each.node === node)?.directory
      if (directory !== undefined) await record(node, directory)
    }
  }

  #missing(): Process[] {
    const { self, state, linked } = this.#options
    const raft = this.#options.raft()
    if (raft?.role !== 'leader') return []
    const { configuration, progress } = raft
    const unrecorded = (node: NodeId): boolean =>
      directoryOf(configuration, node) === undefined && !isVacant(configuration, node)
    const answering = progress.filter(({ node, match, isRecovering }) => match > 0 && !isRecovering && unrecorded(node))
    if (answering.length === 0 && !unrecorded(self.node)) return []
    return [
      ...(unrecorded(self.node) ? [self] : []),
      ...linked().filter((hello) => answering.some(({ node }) => node === hello.node)),
    ].filter(
      ({ node, generation }) => generation >= (state.members().find((each) => each.node === node)?.generation ?? 0),
    )
  }
}

type Process = Pick<PeerHello, 'node' | 'generation' | 'directory'>

export type DirectoryRecordsOptions = LoopPorts & {
  readonly self: Process
  readonly raft: () => RaftStatus | null
  readonly state: Pick<StateReader, 'members'>
  /** The handshakes of the currently linked nodes. */
  readonly linked: () => readonly Process[]
  readonly record: (node: NodeId, directory: DirectoryId) => Promise<void>
}
