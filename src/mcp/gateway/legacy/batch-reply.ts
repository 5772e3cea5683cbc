import type { ServerResponse } from 'node:http'
import type { Clock } from '../../../std/clock.ts'
import { EventStream } from '../shared/event-stream.ts'
import type { StreamLimits } from '../shared/event-stream.ts'
import type { DisconnectReason, Reply } from './reply.ts'

/**
 * Sends the responses to a batch (revision 2025-03-26) on one event stream, each as it completes. The stream cannot be
 * resumed, because an event id describes a position in a single call.
 */
export class BatchReply {
  readonly #res: ServerResponse
  readonly #stream: EventStream
  readonly #open = new Set<(why: DisconnectReason) => void>()
  #unanswered: number

  constructor(options: BatchReplyOptions) {
    const { res, clock, limits, requests } = options
    this.#res = res
    this.#unanswered = requests
    this.#stream = new EventStream({ res, clock, limits, overflowed: () => this.#lose('slow') })
    res.once('close', () => this.#lose('closed'))
  }

  /** Call it once for each request of the batch. */
  reply(): Reply {
    let done = false
    let lose: ((why: DisconnectReason) => void) | null = null
    const end = (): boolean => {
      if (done) return false
      done = true
      if (lose !== null) this.#open.delete(lose)
      this.#unanswered -= 1
      return true
    }
    const endAnd = (send: () => void): void => {
      if (!end()) return
      send()
      if (this.#unanswered === 0) this.#stream.end()
    }
    return {
      begin: (_, gone) => {
        lose = (why) => {
          if (end()) gone(why)
        }
        this.#open.add(lose)
        // The client may have disconnected before the request started.
        if (this.#res.destroyed) lose('closed')
        return false
      },
      routed: () => undefined,
      onEvent: ({ message }, flow) => {
        if (done) return
        this.#stream.send(message)
        this.#stream.pace(flow)
      },
      finish: (message) => endAnd(() => this.#stream.send(message)),
      drop: () => endAnd(() => undefined),
      release: () => false,
    }
  }

  #lose(why: DisconnectReason): void {
    for (const lose of this.#open) lose(why)
  }
}

export type BatchReplyOptions = {
  readonly res: ServerResponse
  readonly requests: number
  readonly clock: Clock
  readonly limits: StreamLimits
}
