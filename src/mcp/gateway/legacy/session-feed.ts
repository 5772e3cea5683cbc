import type { QueuedNotification, QueuePosition, NotificationSource } from '../../calls/call.ts'
import { ignoreRefusal } from '../../calls/ignore-refusal.ts'
import type { JsonText } from '../../../std/json-text.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/principal.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { GatewayAccess } from '../shared/access-port.ts'
import { positionsMax, printFeedEventId } from '../shared/event-ids.ts'
import type { FeedEventId, ListDigests } from '../shared/event-ids.ts'
import { changingLists } from '../shared/list-digests.ts'
import type { ChangingList } from '../shared/list-digests.ts'
import type { ListeningStream, LocalSession } from './local-session.ts'
import type { ShownLists } from './shown-lists.ts'

/**
 * All that comes to a session outside of its requests: the mail of all nodes, and which lists have changed. Each message
 * comes with the event id from which any node goes on with exactly what follows it. Transports give it a sink.
 */
export type SessionFeedOptions = {
  readonly session: LocalSession
  /** The request that opened the stream. */
  readonly context: RequestContext
  readonly access: Pick<GatewayAccess, 'mayReceive'>
  readonly notifications: NotificationSource
  readonly shown: Pick<ShownLists, 'digestsOf' | 'knownTo' | 'noteTold'>
  /** Resolves when this node knows all that any node did before; rejects when it can not find that out soon. */
  catchUp(): Promise<void>
  /** A server's message with the names that the client knows. */
  translate(notification: QueuedNotification): JsonText
  readonly sink: FeedSink
  /** Up to where the client has been told; null: what nobody has told it yet. */
  readonly from: FeedEventId | null
}

export type FeedSink = {
  /** `id` is for transports whose clients can come back with it. */
  send(message: JsonText, id: string): void
  /** There is nothing to say, but this is where the client is now. */
  move(id: string): void
  /** Nothing more is sent: close the client's stream. */
  end(): void
}

export class SessionFeed implements ListeningStream {
  readonly #options: SessionFeedOptions
  readonly #positions: Map<NodeId, QueuePosition>
  #told: ListDigests
  #stopReading: (() => void) | null = null
  /** It is told of lists. */
  #isTelling = false
  #closed = false

  constructor(options: SessionFeedOptions) {
    this.#options = options
    this.#positions = new Map(options.from?.positions)
    this.#told = options.from?.told ?? options.shown.knownTo(options.session, options.context)
  }

  /** Where the client is now. */
  get eventId(): string {
    return printFeedEventId({ told: this.#told, positions: this.#positions })
  }

  /** From now on the session listens here, and nowhere else. It is told nothing yet. */
  attach(): void {
    this.#options.session.listen(this)
  }

  /** Its client has the answer to initialize: from now on it is told what has come, and what comes. */
  open(): void {
    if (this.#closed) return
    const { session, context, notifications, from, shown } = this.#options
    // The session may have begun only now.
    if (from === null) this.#told = shown.knownTo(session, context)
    if (from === null || this.#changed().length === 0) this.#tellLists()
    else void this.#tellWhenCaughtUp()
    this.#stopReading = notifications.read(session.id, new Map(this.#positions), {
      at: (node, position) => {
        this.#move(node, position)
        if (!this.#closed) this.#options.sink.move(this.eventId)
      },
      onNotification: (node, epoch, notification) => this.#onNotification(node, epoch, notification),
      displaced: () => this.end(),
    })
  }

  /** Tells each list that is another one than the client was told of. */
  catalogChanged(): void {
    if (!this.#isTelling || this.#closed) return
    const { session, context, shown } = this.#options
    const now = shown.digestsOf(session, context)
    for (const list of this.#changed()) {
      this.#told = { ...this.#told, [list]: now[list] }
      this.#send(notificationText(`notifications/${list}/list_changed`))
    }
    shown.noteTold(session, context)
  }

  #changed(): readonly ChangingList[] {
    const { session, context, shown } = this.#options
    const now = shown.digestsOf(session, context)
    return changingLists.filter((list) => now[list] !== this.#told[list])
  }

  #tellLists(): void {
    this.#isTelling = true
    this.catalogChanged()
  }

  /** The client comes from a node that may have been ahead of this one: what looks like a change may be one that it was told of. */
  async #tellWhenCaughtUp(): Promise<void> {
    // Told once too often is better than never.
    await ignoreRefusal(this.#options.catchUp())
    this.#tellLists()
  }

  /** By our side. */
  end(): void {
    if (this.close()) this.#options.sink.end()
  }

  /** The client has gone. False: the feed was closed before. */
  close(): boolean {
    if (this.#closed) return false
    this.#closed = true
    this.#stopReading?.()
    this.#options.session.hungUp(this)
    return true
  }

  #onNotification(node: NodeId, epoch: number, notification: QueuedNotification): void {
    if (this.#closed) return
    this.#move(node, { epoch, seq: notification.seq })
    const { access, context } = this.#options
    if (access.mayReceive(context, notification)) this.#send(this.#options.translate(notification))
  }

  #move(node: NodeId, position: QueuePosition): void {
    // Behind the others: those heard of longest ago are the first to be forgotten.
    this.#positions.delete(node)
    this.#positions.set(node, position)
    for (const oldest of this.#positions.keys()) {
      if (this.#positions.size <= positionsMax) break
      this.#positions.delete(oldest)
    }
  }

  #send(message: JsonText): void {
    if (!this.#closed) this.#options.sink.send(message, this.eventId)
  }
}
