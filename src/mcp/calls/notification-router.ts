import type { NodeId, SessionId } from '../../model/ids.ts'
import type { QueuedNotification, QueuePosition, NotificationReader, NotificationSource } from './call.ts'
import type { QueueReader, NotificationQueues, QueueOpening } from './notification-queues.ts'

/**
 * The mail of all nodes for the sessions whose stream is on this one: reads the boxes of this node and of every node that
 * there is a link to, opens them again where it stood when a link comes back, and ends when another stream of the session
 * takes over, here too: the box tells it so.
 */
export class NotificationRouter implements NotificationSource {
  readonly #options: NotificationRouterOptions
  readonly #readings = new Map<number, Reading>()
  #lastNumber = 0

  constructor(options: NotificationRouterOptions) {
    this.#options = options
  }

  /** A gauge. */
  get size(): number {
    return this.#readings.size
  }

  /** Nothing is told before this has returned. */
  read(session: SessionId, positions: ReadonlyMap<NodeId, QueuePosition>, reader: NotificationReader): () => void {
    this.#lastNumber += 1
    const reading: Reading = {
      number: this.#lastNumber,
      session,
      reader,
      positions: new Map(positions),
      hasPositions: positions.size > 0,
      opened: new Set(),
      isOpen: false,
      closeHere: () => undefined,
    }
    this.#readings.set(reading.number, reading)
    queueMicrotask(() => this.#open(reading))
    return () => this.#end(reading)
  }

  /** There is a link to the node now. */
  linked(node: NodeId): void {
    for (const reading of this.#readings.values()) if (reading.isOpen) this.#openAt(node, reading, true)
  }

  /** What comes from the node's boxes, each under the number of its reading; of readings that are over it is ignored. */
  opened(node: NodeId, number: number, position: QueuePosition): void {
    const reading = this.#readings.get(number)
    reading?.positions.set(node, position)
    reading?.reader.at(node, position)
  }

  onNotification(
    node: NodeId,
    number: number,
    { epoch, notification }: { readonly epoch: number; readonly notification: QueuedNotification },
  ): void {
    const reading = this.#readings.get(number)
    reading?.positions.set(node, { epoch, seq: notification.seq })
    reading?.reader.onNotification(node, epoch, notification)
  }

  /** The node could not send all and has closed the box. */
  behind(node: NodeId, number: number): void {
    const reading = this.#readings.get(number)
    if (reading !== undefined) this.#openAt(node, reading, true)
  }

  displaced(number: number): void {
    const reading = this.#readings.get(number)
    if (reading !== undefined) this.#displace(reading)
  }

  #open(reading: Reading): void {
    const { self, notificationQueues, links } = this.#options
    if (this.#readings.get(reading.number) !== reading) return
    reading.isOpen = true
    const { number } = reading
    let epoch = 0
    const box: QueueReader = {
      at: (position) => {
        epoch = position.epoch
        this.opened(self, number, position)
      },
      onNotification: (notification) => {
        this.onNotification(self, number, { epoch, notification })
        return true
      },
      displaced: () => this.displaced(number),
    }
    reading.closeHere = notificationQueues.open(openingOf(self, reading, false), box)
    for (const node of links.nodes()) this.#openAt(node, reading, false)
  }

  #openAt(node: NodeId, reading: Reading, isAgain: boolean): void {
    this.#options.links.open(node, reading.number, openingOf(node, reading, isAgain))
    reading.opened.add(node)
  }

  #displace(reading: Reading): void {
    this.#end(reading)
    reading.reader.displaced()
  }

  #end(reading: Reading): void {
    if (!this.#readings.delete(reading.number)) return
    reading.closeHere()
    const { links } = this.#options
    for (const node of links.nodes()) links.close(node, reading.number, reading.positions.get(node)?.seq ?? null)
  }
}

export type NotificationRouterOptions = {
  readonly self: NodeId
  readonly notificationQueues: Pick<NotificationQueues, 'open'>
  readonly links: QueueLinks
}

/** The boxes of other nodes. What comes of them is told to the mailroom. */
export type QueueLinks = {
  /** To which there is a link now. */
  nodes(): Iterable<NodeId>
  open(node: NodeId, reading: number, opening: QueueOpening): void
  /** `arrived`: up to which of its mail has come; null: none, nor from where on it would. */
  close(node: NodeId, reading: number, arrived: number | null): void
}

/** One stream of a client; as many as the gateway has streams. */
type Reading = {
  readonly number: number
  readonly session: SessionId
  readonly reader: NotificationReader
  /** Up to where mail has come, by node. */
  readonly positions: Map<NodeId, QueuePosition>
  /** Its client came with an event id. */
  readonly hasPositions: boolean
  /** Nodes whose boxes it has asked for. */
  readonly opened: Set<NodeId>
  /** The boxes of this node and of those that were linked then have been asked for. */
  isOpen: boolean
  closeHere: () => void
}

function openingOf(
  node: NodeId,
  { session, positions, hasPositions, opened }: Reading,
  isAgain: boolean,
): QueueOpening {
  const isFresh = !hasPositions && !opened.has(node)
  return { session, position: positions.get(node) ?? null, isFresh, isAgain }
}
