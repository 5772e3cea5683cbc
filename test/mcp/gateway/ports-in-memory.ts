import type {
  HandoffResponse,
  Handoffs,
  QueuedNotification,
  QueuePosition,
  NotificationReader,
  NotificationSource,
  HandoffHandler,
} from '../../../src/mcp/calls/call.ts'
import type { ClusterSessions } from '../../../src/mcp/gateway/shared/sessions-port.ts'
import type { SessionOpening, SessionRecord, Subscription } from '../../../src/model/client-session.ts'
import type { NodeId, SessionId } from '../../../src/model/ids.ts'
import type { LogLevel } from '../../../src/model/log-level.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { acceptsServerRequests } from '../../../src/model/server/sharing.ts'

/** In-memory session records. Several gateways can share them, like the nodes of a cluster. */
export class SessionsInMemory implements ClusterSessions {
  readonly records = new Map<SessionId, SessionRecord>()
  readonly listeners = new Set<(ids: readonly SessionId[]) => void>()
  readonly touched: SessionId[] = []
  /** The log revision. Opening a session or changing a gateway's catalog advances it. */
  revision = 0
  /** Replace it to control what `catchUp` does. */
  catchingUp: (withinMs?: number) => Promise<void> = () => Promise.resolve()
  /** If set, every change and every `seek` fails with it. */
  failure: Error | null = null
  max = 1000
  /** Records that only `seek` finds. */
  readonly elsewhere = new Map<SessionId, SessionRecord>()

  get count(): number {
    return this.records.size
  }

  async open(opening: SessionOpening): Promise<void> {
    this.#check()
    if (this.count >= this.max)
      throw new OperatingError('overloaded', 'all sessions are taken', { retry: 'after', retryAfterMs: 10_000 })
    this.revision += 1
    const record = {
      ...opening,
      revision: this.revision,
      openedAt: 0,
      usedAt: 0,
      level: null,
      subscriptions: [],
      pins: new Map(),
    }
    this.records.set(opening.id, record)
  }

  find(id: SessionId): SessionRecord | undefined {
    return this.records.get(id)
  }

  async seek(id: SessionId): Promise<SessionRecord | undefined> {
    this.#check()
    const found = this.elsewhere.get(id)
    if (found !== undefined) this.records.set(id, found)
    return this.find(id)
  }

  catchUp(withinMs?: number): Promise<void> {
    return this.catchingUp(withinMs)
  }

  asks(id: SessionId): boolean {
    return acceptsServerRequests(JSON.parse(this.find(id)?.capabilities ?? '{}') as Record<string, unknown>)
  }

  async close(id: SessionId): Promise<boolean> {
    this.#check()
    return this.end(id)
  }

  /** Ends the session as if it had expired. */
  end(id: SessionId): boolean {
    if (!this.records.delete(id)) return false
    for (const listener of this.listeners) listener([id])
    return true
  }

  touch(id: SessionId): void {
    this.touched.push(id)
  }

  async setLevel(id: SessionId, level: LogLevel): Promise<void> {
    this.#change(id, () => ({ level }))
  }

  async subscribe(id: SessionId, subscription: Subscription): Promise<void> {
    this.#change(id, ({ subscriptions }) => ({ subscriptions: [...subscriptions, subscription] }))
  }

  async unsubscribe(id: SessionId, { server, uri }: Subscription): Promise<void> {
    this.#change(id, ({ subscriptions }) => ({
      subscriptions: subscriptions.filter((each) => each.server !== server || each.uri !== uri),
    }))
  }

  all(): readonly SessionRecord[] {
    return [...this.records.values()]
  }

  onEnded(listener: (ids: readonly SessionId[]) => void): () => void {
    this.listeners.add(listener)
    return () => this.listeners.delete(listener)
  }

  #change(id: SessionId, change: (record: SessionRecord) => Partial<SessionRecord>): void {
    this.#check()
    const record = this.records.get(id)
    if (record !== undefined) this.records.set(id, { ...record, ...change(record) })
  }

  #check(): void {
    if (this.failure !== null) throw this.failure
  }
}

/** A notification source whose messages the test delivers itself. */
export class NotificationsInMemory implements NotificationSource {
  readonly readings: Reading[] = []

  read(session: SessionId, positions: ReadonlyMap<NodeId, QueuePosition>, reader: NotificationReader): () => void {
    for (const before of this.readings)
      if (before.session === session && before.isOpen) {
        before.isOpen = false
        before.reader.displaced()
      }
    const reading: Reading = { session, positions, reader, isOpen: true }
    this.readings.push(reading)
    return () => {
      reading.isOpen = false
    }
  }

  /** Delivers to the most recent reader. */
  deliver(node: string, epoch: number, notification: QueuedNotification): void {
    this.readings.at(-1)?.reader.onNotification(node as NodeId, epoch, notification)
  }
}

/** Handoffs between gateways. `nodes` holds the reachable ones and is shared by all. */
export class HandoffsInMemory implements Handoffs {
  readonly #self: NodeId
  readonly #nodes: Map<NodeId, HandoffHandler>

  constructor(self: NodeId, nodes: Map<NodeId, HandoffHandler>) {
    this.#self = self
    this.#nodes = nodes
  }

  async handOff(node: NodeId, session: SessionId, message: Uint8Array): Promise<HandoffResponse> {
    const handler = this.#nodes.get(node)
    if (handler === undefined)
      throw new OperatingError('server-unavailable', `no way to ${node}`, { retry: 'after', retryAfterMs: 1000 })
    return handler(session, message)
  }

  onHandoff(handler: HandoffHandler): () => void {
    this.#nodes.set(this.#self, handler)
    return () => void this.#nodes.delete(this.#self)
  }
}

type Reading = {
  readonly session: SessionId
  readonly positions: ReadonlyMap<NodeId, QueuePosition>
  readonly reader: NotificationReader
  isOpen: boolean
}
