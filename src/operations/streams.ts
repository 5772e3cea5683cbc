import { z } from 'zod'

/** Results that are streams. Whoever receives one must close it; iterating over it does so. */
export const eventStream = z.custom<EventStream>()
export const byteStream = z.custom<ByteStream>()

/** An input field that is a stream of bytes. A client iterates over it once for each node that it tries. */
export const byteUpload = z.custom<AsyncIterable<Uint8Array>>(
  (value) => typeof value === 'object' && value !== null && Symbol.asyncIterator in value,
)

/** `data` is a JSON value and may contain RawJson. */
export type StreamEvent = { readonly event: string; readonly id?: number | string; readonly data: unknown }

export type EventFeed = {
  /** Sent first. */
  readonly opening?: StreamEvent
  /** Waits for the next events. An empty batch ends the stream; a rejection ends it with an `error` event. */
  take(): Promise<readonly StreamEvent[]>
  /** An event to send instead of a keep-alive comment. */
  idle?(): StreamEvent | null
  /** May be called more than once. */
  close(): void
}

/** Served as Server-Sent Events, with keep-alives and backpressure. */
export class EventStream {
  readonly feed: EventFeed

  constructor(feed: EventFeed) {
    this.feed = feed
  }

  /** Streams what a generator yields. Its signal is aborted when the stream closes. */
  static from(generate: (closed: AbortSignal) => AsyncIterable<StreamEvent>): EventStream {
    const closed = new AbortController()
    const events = generate(closed.signal)[Symbol.asyncIterator]()
    return new EventStream({
      async take() {
        try {
          const next = await events.next()
          return next.done === true ? [] : [next.value]
        } catch (error) {
          if (closed.signal.aborted) return []
          throw error
        }
      },
      close() {
        closed.abort()
        // The consumer is gone, so a failure during cleanup has no recipient.
        events.return?.().catch(() => undefined)
      },
    })
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<StreamEvent, void, void> {
    const { feed } = this
    try {
      if (feed.opening !== undefined) yield feed.opening
      for (let batch = await feed.take(); batch.length > 0; batch = await feed.take()) yield* batch
    } finally {
      feed.close()
    }
  }
}

export type ByteSource = {
  /** The total size of the parts. */
  readonly bytes: number
  readonly parts: AsyncIterable<Uint8Array>
  close(): void
}

/** Served as `application/octet-stream` with a Content-Length, so that a client can detect truncation. */
export class ByteStream {
  readonly source: ByteSource

  constructor(source: ByteSource) {
    this.source = source
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, void> {
    try {
      yield* this.source.parts
    } finally {
      this.source.close()
    }
  }
}
