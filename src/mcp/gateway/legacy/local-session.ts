import type { SessionRecord } from '../../../model/client-session.ts'
import { assert } from '../../../std/assert.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { ListDigests } from '../shared/event-ids.ts'
import type { ListWatcher } from '../shared/list-changes.ts'
import type { RequestId } from '../../protocol/client-messages.ts'
import { SentLogLevels } from './log-levels.ts'
import { scopeOfPath } from '../shared/scope.ts'
import type { Scope } from '../shared/scope.ts'
import type { Since } from './shown-lists.ts'

/**
 * This node's part of a client session: its requests in flight and its notification stream. The session itself is a
 * replicated record. Any node may hold a part of it at any time, and most hold none.
 */

/** The part of a session that exists before `initialize`. */
export type SessionRef = Pick<SessionRecord, 'id' | 'path'>

/** A request of the session that has no response yet. */
export type InFlightRequest = {
  readonly id: RequestId
  /** The client cancelled the request with these params. No response is sent. */
  cancel(params: JsonText): void
  /** The session has ended. The client may still be waiting, so it gets an error. */
  endWithSession(): void
  /** The node is stopping. The client resumes on another node or gets an error. */
  abandon(): void
}

/**
 * The session's stream for messages that belong to no request: the standalone GET stream of Streamable HTTP, or the
 * stream of HTTP+SSE. Each is a `SessionFeed` with a transport-specific sink.
 */
export type ListeningStream = ListWatcher & {
  /** Called when the session ends, another stream replaces this one, or the node stops. */
  end(): void
}

export class LocalSession {
  readonly id: SessionId
  readonly scope: Scope
  /** The lists that this node last announced to the client, or null if none. See `ShownLists`. */
  announced: { readonly lists: ListDigests; readonly since: Since } | null = null
  readonly levels = new SentLogLevels()
  /** Whether the session's record was missing at the last sweep. */
  isMissing = false
  /** Usually holds one request and changes with each, so a Set would be reallocated every time. */
  readonly #requests: InFlightRequest[] = []
  #stream: ListeningStream | null = null

  constructor(record: SessionRef) {
    const scope = scopeOfPath(record.path)
    assert(scope !== undefined, 'a session begins at an address of ours')
    this.id = record.id
    this.scope = scope
  }

  get requests(): number {
    return this.#requests.length
  }

  get isListening(): boolean {
    return this.#stream !== null
  }

  begin(request: InFlightRequest): void {
    this.#requests.push(request)
  }

  end(request: InFlightRequest): void {
    const at = this.#requests.indexOf(request)
    if (at !== -1) this.#requests.splice(at, 1)
  }

  /** Cancels the requests with this id and returns their number. */
  cancel(key: RequestId['key'], params: JsonText): number {
    const matching = this.#requests.filter((request) => request.id.key === key)
    for (const request of matching) request.cancel(params)
    return matching.length
  }

  /** Replaces the previous stream, if any. */
  listen(stream: ListeningStream): void {
    const before = this.#stream
    this.#stream = stream
    before?.end()
  }

  detach(stream: ListeningStream): void {
    if (this.#stream === stream) this.#stream = null
  }

  get stream(): ListeningStream | null {
    return this.#stream
  }

  /** Ends everything local, because the session has ended. */
  close(): void {
    // Requests go first, because their responses may use the stream.
    for (const request of this.#requests.slice()) request.endWithSession()
    this.#stream?.end()
  }

  /** Ends everything local, because the node is stopping. The session continues elsewhere. */
  abandon(): void {
    // Requests go first, because their responses may use the stream.
    for (const request of this.#requests.slice()) request.abandon()
    this.#stream?.end()
  }
}
