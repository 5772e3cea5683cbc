import type { NodeId, SessionId } from '../../model/ids.ts'
import type { QueuedNotification, QueuePosition, NotificationReader, NotificationSource } from './call.ts'
import type { QueueReader, NotificationQueues, QueueOpening } from './notification-queues.ts'

/**
 * Collects notifications from all nodes for the sessions whose stream is on this one. It reads the local queue and the
 * queue on every connected peer, and reopens a peer's at its last position after a reconnect. Reading ends when a queue
 * reports that another stream of the session, on any node, has taken over.
 */
export class NotificationRouter implements NotificationSource {
  readonly #options: NotificationRouterOptions
  readonly #readings = new Map<number, Reading>()
  #lastNumber = 0

  constructor(options: NotificationRouterOptions) {
    this.#options = options
  }

  /** The number of open readers. */
  get size(): number {
    return this.#readings.size
  }

  /** No callback fires before this returns. */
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
      closeLocal: () => undefined,
    }
    this.#readings.set(reading.number, reading)
    queueMicrotask(() => this.#open(reading))
    return () => this.#end(reading)
  }

  /** Reopens the node's queues after its link has opened. */
  linked(node: NodeId): void {
    for (const reading of this.#readings.values()) if (reading.isOpen) this.#openAt(node, reading, true)
  }

  /** This and the following methods take a queue's events by reader number. Events for closed readers are ignored. */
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

  /** The node could not send everything and has detached the reader, so reopen its queue. */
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
    const queueReader: QueueReader = {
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
    reading.closeLocal = notificationQueues.open(openingOf(self, reading, false), queueReader)
    for (const node of links.nodes()) this.#openAt(node, reading, false)
  }

  #openAt(node: NodeId, reading: Reading, isReconnect: boolean): void {
    this.#options.links.open(node, reading.number, openingOf(node, reading, isReconnect))
    reading.opened.add(node)
  }

  #displace(reading: Reading): void {
    this.#end(reading)
    reading.reader.displaced()
  }

  #end(reading: Reading): void {
    if (!this.#readings.delete(reading.number)) return
    reading.closeLocal()
    const { links } = this.#options
    for (const node of links.nodes()) links.close(node, reading.number, reading.positions.get(node)?.seq ?? null)
  }
}

export type NotificationRouterOptions = {
  readonly self: NodeId
  readonly notificationQueues: Pick<NotificationQueues, 'open'>
  readonly links: QueueLinks
}

/** Access to the queues on peers. Their events go to the `NotificationRouter`. */
export type QueueLinks = {
  /** The connected peers. */
  nodes(): Iterable<NodeId>
  open(node: NodeId, reading: number, opening: QueueOpening): void
  /** `arrived` is the `seq` of the last message received, or null if not even the starting position arrived. */
  close(node: NodeId, reading: number, arrived: number | null): void
}

/** The read state of one client stream. The gateway's stream limits bound their number. */
type Reading = {
  readonly number: number
  readonly session: SessionId
  readonly reader: NotificationReader
  /** How far each node's queue has been received. */
  readonly positions: Map<NodeId, QueuePosition>
  /** Whether the client resumed from an event id. */
  readonly hasPositions: boolean
  /** The peers whose queues have been requested. */
  readonly opened: Set<NodeId>
  /** Whether the local queue and those of the then connected peers have been requested. */
  isOpen: boolean
  closeLocal: () => void
}

function openingOf(
  node: NodeId,
  { session, positions, hasPositions, opened }: Reading,
  isReconnect: boolean,
): QueueOpening {
  const isFresh = !hasPositions && !opened.has(node)
  return { session, position: positions.get(node) ?? null, isFresh, isReconnect }
}
