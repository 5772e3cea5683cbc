/** Which members lack blobs. Each node counts what it lacks, and publishes that through gossip. */
import type { Members } from '../../../blobs/quorums.ts'
import type { MissingBlobs } from '../../../blobs/upkeep.ts'
import type { PeerHello } from '../../../model/cluster/handshake.ts'
import type { NodeId } from '../../../model/ids.ts'
import { counted } from '../../../std/text/plural.ts'

export const missingBlobsKey = 'blobs.missing'
/** The boot id of a process that has had all blobs. An old image can repeat a generation, but no boot id. */
export const caughtUpKey = 'blobs.caughtUp'
/** Why a leaving node cannot be removed yet, or empty. */
export const leaveBlockerKey = 'blobs.leave'

export const encodeMissing = ({ count, fetching }: MissingBlobs): string => `${count},${fetching}`

export type MissingCopiesOptions = {
  readonly node: NodeId
  readonly members: () => Members
  readonly here: () => MissingBlobs
  readonly referencedCount: () => number
  readonly published: (node: NodeId) => ReadonlyMap<string, string>
  readonly isReachable: (node: NodeId) => boolean
  /** The process of this node, or of a linked one. */
  readonly processOf: (node: NodeId) => Pick<PeerHello, 'boot'> | undefined
}

export type Shortfall = {
  readonly node: NodeId
  readonly count: number
  readonly isVoter: boolean
  readonly isReachable: boolean
}

export class MissingCopies {
  readonly #options: MissingCopiesOptions

  constructor(options: MissingCopiesOptions) {
    this.#options = options
  }

  get total(): number {
    return this.byNode().reduce((sum, { count }) => sum + count, 0)
  }

  /** The members that lack copies. */
  byNode(): Shortfall[] {
    return this.ofAllMembers().filter(({ count }) => count > 0)
  }

  /** Nobody can tell whether an unreachable voter still has its disk, so all of its copies count as missing. */
  ofAllMembers(): Shortfall[] {
    const { node: self, members, referencedCount } = this.#options
    const { voters, learners } = members()
    return [...voters, ...learners].map((node) => {
      const isVoter = voters.includes(node)
      const isReachable = node === self || this.#options.isReachable(node)
      const count = isReachable ? this.#reportOf(node).count : isVoter ? referencedCount() : 0
      return { node, count, isVoter, isReachable }
    })
  }

  /**
   * The running voters that have not had all blobs since their start. Each blob was written to a majority, but such a voter
   * may have gone back to an image since, and nobody can tell.
   */
  unconfirmedVoters(): NodeId[] {
    const { members, referencedCount, processOf, published } = this.#options
    const { voters, votersOutgoing } = members()
    const unconfirmed = [...new Set([...voters, ...votersOutgoing])].filter((node) => {
      const boot = processOf(node)?.boot
      return boot !== undefined && published(node).get(caughtUpKey) !== boot
    })
    return unconfirmed.length > 0 && referencedCount() > 0 ? unconfirmed : []
  }

  /** Whether the node is behind with blobs that it can get. */
  isFetching(node: NodeId): boolean {
    return this.#reportOf(node).fetching > 0
  }

  #reportOf(node: NodeId): MissingBlobs {
    if (node === this.#options.node) return this.#options.here()
    const [count, fetching] = (this.#options.published(node).get(missingBlobsKey) ?? '').split(',').map(Number)
    return { count: count || 0, fetching: fetching || 0 }
  }
}

/** An unreachable node gets no warning here, because it is already reported as unreachable. */
export function copyWarnings({ node, count, isReachable }: Shortfall): string[] {
  return isReachable ? [`${node} has no copy yet of ${counted(count, 'stored value')}`] : []
}
