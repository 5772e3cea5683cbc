import type { Clock } from '../../std/clock.ts'
import { ExpiringMap } from '../../std/expiring-map.ts'
import type { NodeId } from '../../model/ids.ts'
import type { EncodedFrame } from '../../net/peers/lane-sender.ts'

/**
 * Holds control messages for disconnected peers, in order, for up to a minute. A peer that returns with a different
 * generation gets none of them.
 */
export class PendingControlMessages {
  readonly #options: PendingControlMessagesOptions
  /** Recently disconnected peers and their generations. */
  readonly #lost: ExpiringMap<NodeId, number>
  /** In arrival order. */
  #pending: PendingMessage[] = []
  #bytes = 0

  constructor(options: PendingControlMessagesOptions) {
    this.#options = options
    this.#lost = new ExpiringMap({ clock: options.clock, max: nodesMax, keptMs })
  }

  /** The peers that may reconnect. */
  nodes(): readonly NodeId[] {
    return [...this.#lost.entries()].map(([node]) => node)
  }

  lost(node: NodeId, generation: number): void {
    this.#lost.set(node, generation)
  }

  /** Pass the peer's `generation` if its link is closing but has not been reported as lost yet. */
  add(node: NodeId, frame: EncodedFrame, generation = this.#lost.get(node) ?? null): void {
    const untilMs = this.#options.clock.monotonic() + keptMs
    this.#pending.push({ node, generation, frame, untilMs })
    this.#bytes += frame.payload.length
    while (this.#pending.length > messagesMax || this.#bytes > bytesMax) this.#drop(this.#pending.shift())
  }

  /** Returns the frames for a reconnected peer. Drops those that have expired or were for another generation. */
  returned(node: NodeId, generation: number): readonly EncodedFrame[] {
    const nowMs = this.#options.clock.monotonic()
    const isFor = (message: PendingMessage): boolean =>
      message.untilMs > nowMs && (message.generation === null || message.generation === generation)
    const pending = this.#pending.filter((message) => message.node === node)
    this.#pending = this.#pending.filter((message) => message.node !== node)
    this.#lost.delete(node)
    for (const message of pending) {
      if (isFor(message)) this.#bytes -= message.frame.payload.length
      else this.#drop(message)
    }
    return pending.filter(isFor).map(({ frame }) => frame)
  }

  #drop(message: PendingMessage | undefined): void {
    if (message === undefined) return
    this.#bytes -= message.frame.payload.length
    this.#options.dropped(message.node, message.frame)
  }
}

export type PendingControlMessagesOptions = {
  readonly clock: Pick<Clock, 'monotonic'>
  /** Called for a frame that will never be delivered. */
  dropped(node: NodeId, frame: EncodedFrame): void
}

type PendingMessage = {
  readonly node: NodeId
  /** The target's generation, or null if there has been no link to the node. */
  readonly generation: number | null
  readonly frame: EncodedFrame
  readonly untilMs: number
}

/** Limits for all peers together. Beyond them, the oldest message is dropped. */
const messagesMax = 1024
const bytesMax = 4 * 1024 * 1024
const keptMs = 60_000
const nodesMax = 1024
