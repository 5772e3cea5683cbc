import type { QueuedNotification, QueuePosition, NotificationSource } from '../../calls/call.ts'
import { ignoreRefusal } from '../../calls/ignore-refusal.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { GatewayAccess } from '../shared/access-port.ts'
import { positionsMax, printFeedEventId } from '../shared/event-ids.ts'
import type { FeedEventId, ListDigests } from '../shared/event-ids.ts'
import { changingLists } from '../shared/list-digests.ts'
import type { ChangingList } from '../shared/list-digests.ts'
import type { ListeningStream, LocalSession } from './local-session.ts'
import type { ShownLists } from './shown-lists.ts'

/**
 * Everything that a session receives outside its requests: queued notifications from all nodes, and list changes. Each
 * message carries an event id from which any node can resume exactly. The transport supplies the sink.
 */
export type SessionFeedOptions = {
  readonly session: LocalSession
  /** The request that opened the stream. */
  readonly context: RequestContext
  readonly access: Pick<GatewayAccess, 'mayReceive'>
  readonly notifications: NotificationSource
  readonly shown: Pick<ShownLists, 'digestsOf' | 'knownTo' | 'markAnnounced'>
  /** Resolves once this node has caught up with the cluster. Rejects if that takes too long. */
  catchUp(): Promise<void>
  /** Translates a server's message to the client's names. */
  translate(notification: QueuedNotification): JsonText
  readonly sink: FeedSink
  /** The position from which the client resumes. Null starts with the undelivered notifications. */
  readonly from: FeedEventId | null
}

export type FeedSink = {
  /** `id` is for transports that can resume. */
  send(message: JsonText, id: string): void
  /** Updates the client's position without sending a message. */
  move(id: string): void
  /** Closes the client's stream. */
  end(): void
}

export class SessionFeed implements ListeningStream {
  readonly #options: SessionFeedOptions
  readonly #positions: Map<NodeId, QueuePosition>
  #announced: ListDigests
  #stopReading: (() => void) | null = null
  /** Whether list changes are being announced yet. */
  #isAnnouncing = false
  #closed = false

  constructor(options: SessionFeedOptions) {
    this.#options = options
    this.#positions = new Map(options.from?.positions)
    this.#announced = options.from?.announced ?? options.shown.knownTo(options.session, options.context)
  }

  get context(): RequestContext {
    return this.#options.context
  }

  /** The client's current position. */
  get eventId(): string {
    return printFeedEventId({ announced: this.#announced, positions: this.#positions })
  }

  /** Makes this the session's only stream on this node. Nothing is sent until `open`. */
  attach(): void {
    this.#options.session.listen(this)
  }

  /** Starts delivering queued and new messages. Call it once the client has the `initialize` response. */
  open(): void {
    if (this.#closed) return
    const { session, context, notifications, from, shown } = this.#options
    // The session may have been initialized since the feed was created.
    if (from === null) this.#announced = shown.knownTo(session, context)
    if (from === null || this.#changed().length === 0) this.#announceLists()
    else void this.#announceAfterCatchUp()
    this.#stopReading = notifications.read(session.id, new Map(this.#positions), {
      at: (node, position) => {
        this.#move(node, position)
        if (!this.#closed) this.#options.sink.move(this.eventId)
      },
      onNotification: (node, epoch, notification) => this.#onNotification(node, epoch, notification),
      displaced: () => this.end(),
    })
  }

  /** Announces each list that differs from the one that the client last knew. */
  catalogChanged(): void {
    if (!this.#isAnnouncing || this.#closed) return
    const { session, context, shown } = this.#options
    const now = shown.digestsOf(session, context)
    for (const list of this.#changed()) {
      this.#announced = { ...this.#announced, [list]: now[list] }
      this.#send(notificationText(`notifications/${list}/list_changed`))
    }
    shown.markAnnounced(session, context)
  }

  #changed(): readonly ChangingList[] {
    const { session, context, shown } = this.#options
    const now = shown.digestsOf(session, context)
    return changingLists.filter((list) => now[list] !== this.#announced[list])
  }

  #announceLists(): void {
    this.#isAnnouncing = true
    this.catalogChanged()
  }

  /**
   * The client's previous node may have been ahead of this one, so an apparent change may be one that it already knows.
   */
  async #announceAfterCatchUp(): Promise<void> {
    // If catching up fails, a redundant notification is better than a missing one.
    await ignoreRefusal(this.#options.catchUp())
    this.#announceLists()
  }

  /** Closes the feed and the client's stream. */
  end(): void {
    if (this.close()) this.#options.sink.end()
  }

  /** Closes the feed after the client disconnected. Returns false if it was already closed. */
  close(): boolean {
    if (this.#closed) return false
    this.#closed = true
    this.#stopReading?.()
    this.#options.session.detach(this)
    return true
  }

  #onNotification(node: NodeId, epoch: number, notification: QueuedNotification): void {
    if (this.#closed) return
    this.#move(node, { epoch, seq: notification.seq })
    const { access, context } = this.#options
    if (access.mayReceive(context, notification)) this.#send(this.#options.translate(notification))
  }

  #move(node: NodeId, position: QueuePosition): void {
    // Reinsert, so that the least recently updated node is evicted first.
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
