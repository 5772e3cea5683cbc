import type { Clock } from '../../std/clock.ts'
import { FadingMap } from '../../std/fading-map.ts'
import type { NodeId } from '../../model/ids.ts'
import type { EncodedFrame } from '../../net/peers/lane-sender.ts'

/**
 * What clients say for nodes to which there is no link: it waits for the next one, in the order in which it was said, for a
 * minute. A node that returns as another process gets nothing of it.
 */
export class PendingControlMessages {
  readonly #options: PendingControlMessagesOptions
  /** The nodes to which a link was lost lately, with the generation of the process that it led to. */
  readonly #lost: FadingMap<NodeId, number>
  /** In the order of their coming. */
  #pending: PendingMessage[] = []
  #bytes = 0

  constructor(options: PendingControlMessagesOptions) {
    this.#options = options
    this.#lost = new FadingMap({ clock: options.clock, max: nodesMax, keptMs })
  }

  /** Those that may return. */
  nodes(): readonly NodeId[] {
    return [...this.#lost.entries()].map(([node]) => node)
  }

  lost(node: NodeId, generation: number): void {
    this.#lost.set(node, generation)
  }

  /** `generation`: of the process that it is for, where its link is not lost yet but closes. */
  add(node: NodeId, frame: EncodedFrame, generation = this.#lost.get(node) ?? null): void {
    const untilMs = this.#options.clock.monotonic() + keptMs
    this.#pending.push({ node, generation, frame, untilMs })
    this.#bytes += frame.payload.length
    while (this.#pending.length > messagesMax || this.#bytes > bytesMax) this.#drop(this.#pending.shift())
  }

  /** There is a link to the node again: what was said for that process of it. */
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
  /** It will never arrive. */
  dropped(node: NodeId, frame: EncodedFrame): void
}

type PendingMessage = {
  readonly node: NodeId
  /** Of the process that it is for; null: there was no link to the node yet. */
  readonly generation: number | null
  readonly frame: EncodedFrame
  readonly untilMs: number
}

/** Of all nodes together; beyond them, the oldest is dropped. */
const messagesMax = 1024
const bytesMax = 4 * 1024 * 1024
const keptMs = 60_000
const nodesMax = 1024
