import type { CallEvent, Flow } from '../../calls/call.ts'
import type { Json } from '../../../std/json/large-json.ts'
import type { EventStream } from '../shared/event-stream.ts'
import type { Reply } from './reply.ts'

/**
 * The reply to a request on a stream that carries all of a client's messages. Such a client cannot disconnect from a
 * single request: its requests end with its session.
 */
export class StreamReply implements Reply {
  readonly #stream: EventStream
  #done = false

  constructor(stream: EventStream) {
    this.#stream = stream
  }

  begin(): boolean {
    return false
  }

  routed(): void {
    // This transport has no event ids, so the node does not matter.
  }

  onEvent({ message }: CallEvent, flow: Flow): void {
    if (this.#done) return
    this.#stream.send(message)
    this.#stream.pace(flow)
  }

  finish(message: Json): void {
    if (!this.#done) this.#stream.send(message)
    this.#done = true
  }

  drop(): void {
    this.#done = true
  }

  release(): boolean {
    return false
  }
}
