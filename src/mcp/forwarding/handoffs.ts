import type { HandoffResponse, Handoffs, HandoffHandler } from '../calls/call.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import type { NodeId, SessionId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { encodeHandoffMessage } from './handoff-codec.ts'
import type { HandoffMessage } from './handoff-codec.ts'
import type { LaneSender } from '../../net/peers/lane-sender.ts'
import type { LinkWaits } from './link-waits.ts'

/**
 * Clients' messages between nodes: hands those of this node's clients to the nodes of their streams, and waits for each
 * answer no longer than the link stands; has those that peers hand over taken here, and answers each once.
 */
export class PeerHandoffs implements LinkedHandoffs {
  readonly #options: PeerHandoffsOptions
  /** At most `handsMax`. */
  readonly #waiting = new Map<number, Waiting>()
  #lastNumber = 0
  /** Of peers, not answered yet and to be answered. */
  readonly #taken = new Set<{ readonly peer: NodeId }>()
  #take: HandoffHandler | null = null

  constructor(options: PeerHandoffsOptions) {
    this.#options = options
  }

  async waitForLink(node: NodeId): Promise<void> {
    const { sender, linkWaits } = this.#options
    if (!sender.isOpen(node)) await linkWaits.wait(node, null)
  }

  async handOff(node: NodeId, session: SessionId, message: Uint8Array): Promise<HandoffResponse> {
    await this.waitForLink(node)
    const { sender, clock } = this.#options
    if (this.#waiting.size >= handsMax)
      throw new OperatingError('overloaded', `${handsMax} messages are already queued for other nodes`, soonAgain)
    const number = (this.#lastNumber += 1)
    const frame = encodeHandoffMessage({ kind: 'hand', number, session, message })
    if (frame.payload.length > sender.payloadBytesMax || !sender.sendWithin(node, frame)) throw unreachable(node)
    return new Promise((resolve, reject) => {
      const timer = clock.after(handMs, () => this.#end(number)?.reject(unknown(node)))
      this.#waiting.set(number, { node, timer, resolve, reject })
    })
  }

  onHandoff(take: HandoffHandler): () => void {
    this.#take = take
    return () => {
      if (this.#take === take) this.#take = null
    }
  }

  receive(peer: NodeId, message: HandoffMessage): void {
    if (message.kind === 'hand') return this.#takeFrom(peer, message)
    const { number, answer } = message
    if (this.#waiting.get(number)?.node !== peer) return
    const waiting = this.#end(number)
    if (answer === null) waiting?.reject(unreachable(peer))
    else waiting?.resolve(answer)
  }

  /** Nobody knows what has become of what was on its way; nor waits for an answer, whose number may be another's on the next link. */
  peerClosed(peer: NodeId): void {
    for (const [number, { node }] of this.#waiting) if (node === peer) this.#end(number)?.reject(unknown(peer))
    for (const taken of this.#taken) if (taken.peer === peer) this.#taken.delete(taken)
  }

  #takeFrom(peer: NodeId, { number, session, message }: HandoffMessage & { readonly kind: 'hand' }): void {
    const taken = { peer }
    this.#taken.add(taken)
    const answer = (of: HandoffResponse | null): void => {
      if (this.#taken.delete(taken))
        this.#options.sender.send(peer, encodeHandoffMessage({ kind: 'handed', number, answer: of }))
    }
    if (this.#take === null) answer(null)
    else void this.#take(session, message).then(answer)
  }

  #end(number: number): Waiting | undefined {
    const waiting = this.#waiting.get(number)
    this.#waiting.delete(number)
    waiting?.timer.cancel()
    return waiting
  }
}

export type LinkedHandoffs = Handoffs & {
  /** Waits a bounded time for the link, which may open just after a restarted node reports ready. */
  waitForLink(node: NodeId): Promise<void>
}

export type PeerHandoffsOptions = {
  readonly sender: LaneSender
  readonly linkWaits: LinkWaits
  readonly clock: Clock
}

type Waiting = {
  readonly node: NodeId
  readonly timer: Timer
  resolve(answer: HandoffResponse): void
  reject(error: OperatingError): void
}

const handsMax = 4096
/** Longer than a session takes to begin, without a majority too. */
const handMs = 10_000
const soonAgain = { retry: 'after', retryAfterMs: 1000 } as const

function unreachable(node: NodeId): OperatingError {
  return new OperatingError('server-unavailable', `node ${node}, which holds the stream, is unavailable`, soonAgain)
}

function unknown(node: NodeId): OperatingError {
  return new OperatingError(
    'outcome-unknown',
    `node ${node}, which holds the stream, did not confirm the message; it may have been delivered`,
  )
}
