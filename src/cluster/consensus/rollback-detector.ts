import type { NodeId } from '../../model/ids.ts'
import type { RaftStatus } from '../raft/effects.ts'
import type { Index } from '../raft/entry.ts'
import { watermarksMax, type Watermark, type WatermarkMessage } from './watermark-codec.ts'

/**
 * Detects that this node started from an old copy of its data directory. Each node announces its watermark: the index
 * up to which its log is committed and synced. Peers exchange all watermarks that they know when they connect.
 *
 * No crash loses synced entries, and no leader truncates committed ones. A log that starts out shorter than the
 * watermark of another process of the same node has therefore lost data.
 */
export class RollbackDetector {
  readonly #options: RollbackDetectorOptions
  /** The highest watermark of each node, least recently raised first. */
  readonly #known = new Map<NodeId, Watermark>()
  #clusterId: string | null = null
  #index: Index = 0
  #announcedIndex: Index = 0
  /** One recovery repairs every earlier loss. */
  #hasBegunRecovery = false

  constructor(options: RollbackDetectorOptions) {
    this.#options = options
    this.raftChanged(options.initial)
  }

  raftChanged({ configuration, isRecovering }: RaftStatus): void {
    if (configuration.voters.length > 0) this.#clusterId = configuration.clusterId
    this.#hasBegunRecovery ||= isRecovering
  }

  /** The log up to `index` is committed and synced. */
  advance(index: Index): void {
    this.#index = index
  }

  /** Sends this node's watermark if it has risen. */
  announce(peers: readonly NodeId[]): void {
    if (this.#index <= this.#announcedIndex) return
    this.#announcedIndex = this.#index
    const { initial, boot } = this.#options
    const own = { node: initial.id, boot, index: this.#index }
    this.#remember(own)
    for (const peer of peers) this.#send(peer, [own])
  }

  /** Must run before Raft uses the new control lane, so that a rolled-back peer is told before it is asked to vote. */
  peerConnected(peer: NodeId): void {
    this.#send(peer, [...this.#known.values()])
  }

  received(from: NodeId, { clusterId, watermarks }: WatermarkMessage): void {
    if (clusterId !== this.#clusterId) return
    for (const watermark of watermarks) {
      if (watermark.node === this.#options.initial.id) this.#check(from, watermark)
      else this.#remember(watermark)
    }
  }

  /** This node has started without data that it once had. */
  report(why: string): void {
    if (this.#hasBegunRecovery) return
    this.#hasBegunRecovery = true
    this.#options.detected(why)
  }

  /** Compares with the log at startup, because replication may have refilled it since. */
  #check(witness: NodeId, watermark: Watermark): void {
    const { initial, boot } = this.#options
    if (watermark.boot === boot || watermark.index <= initial.lastIndex) return
    this.report(
      `the data directory is an old copy or has lost synced writes: its log ended at entry ${initial.lastIndex}, but ${witness} remembers that this node had entry ${watermark.index}`,
    )
  }

  #remember(watermark: Watermark): void {
    const known = this.#known
    if (watermark.index <= (known.get(watermark.node)?.index ?? 0)) return
    known.delete(watermark.node)
    known.set(watermark.node, watermark)
    const [oldest] = known.keys()
    if (known.size > watermarksMax && oldest !== undefined) known.delete(oldest)
  }

  #send(to: NodeId, watermarks: readonly Watermark[]): void {
    const clusterId = this.#clusterId
    if (clusterId !== null && watermarks.length > 0) this.#options.send(to, { clusterId, watermarks })
  }
}

type RollbackDetectorOptions = {
  /** Raft's status at startup. */
  readonly initial: RaftStatus
  readonly boot: string
  readonly send: (to: NodeId, message: WatermarkMessage) => void
  readonly detected: (why: string) => void
}
