/** Sends the frames of calls: small ones at once, and large ones in parts if the cluster's level allows that. */
import type { CallId, NodeId } from '../../model/ids.ts'
import type { LaneSender } from '../../net/peers/lane-sender.ts'
import { encodeCallMessage, type CallFrame, type CallMessage } from './call-codec.ts'
import { isLarge, PartSender, transferBytesMax, type PartSenderOptions, type Sending } from './parts.ts'

export type CallSenderOptions = PartSenderOptions & {
  readonly sender: LaneSender
  readonly outboxBytesMax: number
}

/** Each `send…` method treats a full link like the method of the same name in net/peers/lane-sender.ts. */
export class CallSender {
  readonly #options: CallSenderOptions
  readonly #parts = new Map<NodeId, PartSender>()

  constructor(options: CallSenderOptions) {
    this.#options = options
  }

  get frameBytesMax(): number {
    return transferBytesMax
  }

  isOpen(peer: NodeId): boolean {
    return this.#options.sender.isOpen(peer)
  }

  encode(message: CallMessage): CallFrame {
    return encodeCallMessage(message)
  }

  /** For short messages that must arrive as long as the link is up. */
  send(peer: NodeId, message: CallMessage & { readonly id: CallId }): void {
    const frame = this.encode(message)
    const parts = this.#partsFor(peer, message.id, frame)
    if (parts === null) this.#options.sender.send(peer, frame)
    else parts.add(message.id, frame, { holder: '' })
  }

  /** For the start of a call. */
  sendNow(peer: NodeId, id: CallId, frame: CallFrame, holder: string): boolean {
    const parts = this.#partsFor(peer, id, frame)
    if (parts === null) return this.#options.sender.sendNow(peer, frame)
    if (parts.unchargedBytes > this.#options.outboxBytesMax) return false
    parts.add(id, frame, { holder })
    return true
  }

  /** For an outcome. */
  sendWithin(peer: NodeId, id: CallId, frame: CallFrame, sending: Required<Sending>): boolean {
    const parts = this.#partsFor(peer, id, frame)
    parts?.add(id, frame, sending)
    return parts !== null || this.#options.sender.sendWithin(peer, frame)
  }

  /** For an event. */
  sendUnlessFull(peer: NodeId, id: CallId, frame: CallFrame, holder: string): boolean {
    const parts = this.#partsFor(peer, id, frame)
    if (parts === null) return this.#options.sender.sendUnlessFull(peer, frame)
    if (parts.unchargedBytes > this.#options.outboxBytesMax / (isLarge(frame) ? 2 : 1)) return false
    parts.add(id, frame, { holder })
    return true
  }

  acknowledged(peer: NodeId, bytes: number): void {
    this.#parts.get(peer)?.acknowledged(bytes)
  }

  closed(peer: NodeId): void {
    this.#parts.get(peer)?.close()
    this.#parts.delete(peer)
  }

  /** The sender of parts to use, or null to send the frame whole. A frame never overtakes parts of its own call. */
  #partsFor(peer: NodeId, id: CallId, frame: CallFrame): PartSender | null {
    const { sender } = this.#options
    let parts = this.#parts.get(peer)
    if (parts?.isSending(id) === true) return parts
    if (!isLarge(frame) || !sender.isOpen(peer)) return null
    parts ??= new PartSender((part) => sender.send(peer, part), this.#options)
    this.#parts.set(peer, parts)
    return parts
  }
}
