import type { Clock, Timer } from '../../std/clock.ts'
import { detachJson, type JsonText } from '../../std/json/json-text.ts'
import type { ServerName, SessionId } from '../../model/ids.ts'
import type { QueuedNotification, QueuePosition } from './call.ts'
import { lossNotice } from './loss-notice.ts'

/**
 * Per-session queues of the messages that this node's servers send outside calls. A message is retained, within limits,
 * until the client is known to have it or it expires. A queue has one reader at a time: the one that the client opened
 * last. A reader gets each message once, in order. One that opens at a position gets every retained message after it,
 * and a notification of the loss if any were dropped.
 */
export class NotificationQueues {
  readonly #options: NotificationQueuesOptions
  readonly #limits: QueueLimits
  /** The queues that have entries or a reader. */
  readonly #queues = new Map<SessionId, Queue>()
  /** The entries of all queues, oldest first. */
  readonly #entries = new Set<Entry>()
  /**
   * For each session, a notification of the loss in place of its last dropped, unacknowledged message. Oldest first.
   */
  readonly #losses = new Map<SessionId, QueuedNotification>()
  #bytes = 0
  #lost = 0
  /** The highest `seq` of any deleted queue. New queues continue from it, so that a position is never reused. */
  #lastSeq = 0
  #expiry: Timer | null = null

  constructor(options: NotificationQueuesOptions) {
    this.#options = options
    this.#limits = { ...queueDefaults, ...options.limits }
  }

  /** All are gauges except `lost`, which counts the messages that expired or were evicted unread. */
  get counters(): QueueCounters {
    return { queues: this.#queues.size, notifications: this.#entries.size, bytes: this.#bytes, lost: this.#lost }
  }

  put(session: SessionId, { server, message }: { readonly server: ServerName; readonly message: JsonText }): void {
    const queue = this.#queueOf(session)
    queue.lastSeq += 1
    const bytes = message.length + entryOverheadBytes
    const putAtMs = this.#options.clock.monotonic()
    const notification = { seq: queue.lastSeq, server, message: detachJson(message) }
    const entry: Entry = { queue, notification, bytes, putAtMs }
    queue.entries.push(entry)
    queue.bytes += bytes
    this.#entries.add(entry)
    this.#bytes += bytes
    this.#deliver(queue, entry.notification)
    this.#keepWithinLimits(queue)
    this.#expireLater()
  }

  /** The returned function does nothing if the reader was already displaced or closed. */
  open(opening: QueueOpening, reader: QueueReader): CloseQueue {
    const queue = this.#queueOf(opening.session)
    if (queue.reader !== null && opening.isReconnect) {
      reader.displaced()
      return () => undefined
    }
    const before = queue.reader
    queue.reader = reader
    before?.displaced()
    const from = this.#startOf(queue, opening)
    reader.at({ epoch: this.#options.epoch, seq: from })
    const loss = this.#losses.get(opening.session)
    if (loss !== undefined && loss.seq > from && opening.position !== null) this.#deliver(queue, loss)
    for (const { notification } of queue.entries.filter((entry) => entry.notification.seq > from)) {
      if (queue.reader !== reader) break
      this.#deliver(queue, notification)
    }
    return (arrived) => {
      if (queue.reader !== reader) return
      queue.reader = null
      // Messages that were sent but had not arrived count as unread.
      if (arrived !== undefined) queue.readSeq = Math.min(queue.readSeq, arrived)
      this.#closeIfEmpty(queue)
    }
  }

  sessionsEnded(ids: readonly SessionId[]): void {
    for (const id of ids) {
      this.#losses.delete(id)
      const queue = this.#queues.get(id)
      if (queue === undefined) continue
      queue.reader = null
      this.#dropUpTo(queue, queue.lastSeq)
      this.#closeIfEmpty(queue)
    }
  }

  stop(): void {
    this.#expiry?.cancel()
    this.#expiry = null
    this.#queues.clear()
    this.#entries.clear()
    this.#losses.clear()
    this.#bytes = 0
  }

  /** Returns the starting `seq` and drops what the client acknowledges. A reconnect says nothing about the client. */
  #startOf(queue: Queue, { position, isFresh, isReconnect }: QueueOpening): number {
    if (position === null) {
      if (isFresh) queue.freshSeq = queue.readSeq
      return queue.freshSeq
    }
    const oldest = queue.entries[0]?.notification.seq ?? queue.lastSeq + 1
    if (position.epoch !== this.#options.epoch) return oldest - 1
    const from = Math.min(position.seq, queue.lastSeq)
    queue.readSeq = Math.max(queue.readSeq, from)
    if (!isReconnect) this.#dropUpTo(queue, from)
    return from
  }

  #deliver(queue: Queue, notification: QueuedNotification): void {
    if (queue.reader === null) return
    if (queue.reader.onNotification(notification)) queue.readSeq = Math.max(queue.readSeq, notification.seq)
    else queue.reader = null
  }

  /** A single message may exceed the queue's byte limit, because it may be a request that awaits a response. */
  #keepWithinLimits(queue: Queue): void {
    const { queueLengthMax, queueBytesMax, bytesMax } = this.#limits
    while (queue.entries.length > queueLengthMax || (queue.bytes > queueBytesMax && queue.entries.length > 1)) {
      const [oldest] = queue.entries
      if (oldest === undefined) break
      this.#lose(oldest)
    }
    for (const oldest of this.#entries) {
      if (this.#bytes <= bytesMax) break
      this.#lose(oldest)
    }
  }

  #lose(entry: Entry): void {
    const { queue, notification } = entry
    if (notification.seq > queue.readSeq) this.#lost += 1
    this.#losses.delete(queue.session)
    this.#losses.set(queue.session, { ...notification, message: lossNotice })
    const [oldest] = this.#losses.keys()
    if (oldest !== undefined && this.#losses.size > this.#limits.lossesMax) this.#losses.delete(oldest)
    this.#drop(entry)
    this.#closeIfEmpty(entry.queue)
  }

  #dropUpTo(queue: Queue, seq: number): void {
    for (let [oldest] = queue.entries; oldest !== undefined && oldest.notification.seq <= seq; [oldest] = queue.entries)
      this.#drop(oldest)
  }

  /** The entry must be the oldest of its queue. */
  #drop(entry: Entry): void {
    entry.queue.entries.shift()
    entry.queue.bytes -= entry.bytes
    this.#entries.delete(entry)
    this.#bytes -= entry.bytes
  }

  #queueOf(session: SessionId): Queue {
    const known = this.#queues.get(session)
    if (known !== undefined) return known
    const lastSeq = this.#lastSeq
    const queue: Queue = { session, entries: [], bytes: 0, lastSeq, readSeq: lastSeq, freshSeq: lastSeq, reader: null }
    this.#queues.set(session, queue)
    return queue
  }

  #closeIfEmpty(queue: Queue): void {
    if (queue.reader !== null || queue.entries.length > 0 || this.#queues.get(queue.session) !== queue) return
    this.#queues.delete(queue.session)
    this.#lastSeq = Math.max(this.#lastSeq, queue.lastSeq)
  }

  /** One timer serves all queues. It is set for the oldest entry. */
  #expireLater(): void {
    const [oldest] = this.#entries
    if (this.#expiry !== null || oldest === undefined) return
    const { clock } = this.#options
    const leftMs = oldest.putAtMs + this.#limits.keptMs - clock.monotonic()
    this.#expiry = clock.after(Math.max(expiryStepMs, leftMs), () => {
      this.#expiry = null
      for (const entry of this.#entries) {
        if (entry.putAtMs + this.#limits.keptMs > clock.monotonic()) break
        this.#lose(entry)
      }
      this.#expireLater()
    })
  }
}

export type QueueOpening = {
  readonly session: SessionId
  /** Null if the client has no position for this node yet. */
  readonly position: QueuePosition | null
  /**
   * Applies without a position. If true, the client starts afresh with the unread messages. If false, it has received
   * nothing from this queue since its last fresh start, whatever was sent to its streams.
   */
  readonly isFresh: boolean
  /** Whether an existing reader reconnects after a link failure. It is displaced if another one has opened since. */
  readonly isReconnect: boolean
}

/** `arrived` is the `seq` of the last message that reached the reader, if that may differ from the last one sent. */
export type CloseQueue = (arrived?: number) => void

/** A reader of one queue, on this node or on a peer. */
export type QueueReader = {
  /** Reports the starting position, before the first message. */
  at(position: QueuePosition): void
  /** Returns false if the reader cannot accept more. It is then detached and must reopen the queue. */
  onNotification(notification: QueuedNotification): boolean
  /** Another reader has taken over the queue. */
  displaced(): void
}

export type NotificationQueuesOptions = {
  /** This node's generation. */
  readonly epoch: number
  readonly clock: Pick<Clock, 'monotonic' | 'after'>
  readonly limits?: Partial<QueueLimits>
}

export type QueueLimits = {
  /** Limits of one session's queue. Beyond them, its oldest message is dropped. */
  readonly queueLengthMax: number
  readonly queueBytesMax: number
  /** The limit of all queues together. Beyond it, the oldest message overall is dropped. */
  readonly bytesMax: number
  /** How long a message is retained, whether or not it was read. */
  readonly keptMs: number
  /** Maximum sessions with a recorded loss. Beyond it, the oldest loss is forgotten and never reported. */
  readonly lossesMax: number
}

const MiB = 1024 * 1024

export const queueDefaults: QueueLimits = {
  queueLengthMax: 256,
  queueBytesMax: 1 * MiB,
  bytesMax: 64 * MiB,
  keptMs: 300_000,
  lossesMax: 65_536,
}

export type QueueCounters = {
  readonly queues: number
  readonly notifications: number
  readonly bytes: number
  readonly lost: number
}

type Queue = {
  readonly session: SessionId
  /** Sorted by `seq`, without gaps. */
  readonly entries: Entry[]
  bytes: number
  /** The `seq` of the newest message. */
  lastSeq: number
  /** All messages up to this one have been sent to a reader. */
  readSeq: number
  /** The position of the client's last fresh start. */
  freshSeq: number
  reader: QueueReader | null
}

type Entry = {
  readonly queue: Queue
  readonly notification: QueuedNotification
  readonly bytes: number
  readonly putAtMs: number
}

/** The approximate overhead of an entry beyond its text. */
const entryOverheadBytes = 200
/** Expirations are batched at this granularity. */
const expiryStepMs = 1000
