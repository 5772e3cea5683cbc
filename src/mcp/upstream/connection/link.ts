import type { StepTaker } from '../../../process/child/process-group.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { RefusalSource } from '../../../model/server/refusal.ts'
import type { Call } from '../../calls/call.ts'
import type { FetchedList } from '../listings/listings.ts'
import type { RawMessage } from '../../../std/json/large-json.ts'
import type { ErrorStatus } from '../../../model/requested-wait.ts'
import type { VolumeContent } from '../../../model/server/volume-access.ts'

/**
 * The transport of an MCP connection, such as a child's pipes or HTTP. A link knows which requests it has provably not
 * delivered. It does not interpret messages.
 */
export type Link = {
  /** Whether the server assigned a session id. Final once `negotiated` has been called. */
  readonly hasSession: boolean
  /** Whether each request has its own stream. If so, a message outside those streams belongs to no request. */
  readonly hasStreams: boolean
  /** Sends a request. Its response or failure arrives as an event with this id. Internal requests have no `call`. */
  request(id: number, message: RawMessage, call?: Call): void
  /** Sends a notification, or drops it if too many are queued. Resolves once it is sent or lost. Never rejects. */
  notify(text: string): Promise<void>
  /**
   * Sends the response to a server-initiated request. Responses are never dropped: if delivery fails, the link ends.
   */
  answer(text: string): void
  /**
   * Abandons a request. Returns `withdrawn` if it was never sent. Otherwise sends `cancelText` after it and closes its
   * stream. No further event has this id.
   */
  abandon(id: number, cancelText: string): 'withdrawn' | 'sent'
  /**
   * Takes back a request that has not been sent, and returns whether it could. The server learns nothing either way.
   */
  withdraw(id: number): boolean
  /** Pauses or resumes reading the request's stream, if it has its own. */
  setHeld(id: number, isHeld: boolean): void
  /** Frees the resources of a request that has its response. */
  release(id: number): void
  /** Records the protocol version negotiated by `initialize`. */
  negotiated(protocolVersion: string): void
  /**
   * Opens the stream for messages that belong to no request, if the transport has one. Resolves when the stream is open
   * or the wait ends. Never rejects.
   */
  listen(): Promise<void>
  /**
   * What the process last wrote to stderr that may explain its end or its silence, masked. Empty if there is nothing.
   */
  lastWords?(): string
  /** The connection has begun to accept calls. */
  ready?(): void
  /** See `AttachedVolume.content`. */
  readonly volumeContent?: VolumeContent | undefined
  /**
   * Closes the link, gracefully at first, and resolves once everything is released. Unsent requests fail immediately.
   * Must be called only once.
   */
  close(): Promise<void>
}

/** The part of a link that the modern era needs. */
export type RequestTransport = Pick<Link, 'abandon' | 'withdraw' | 'setHeld' | 'release' | 'close'> & {
  request(id: number, message: RawMessage, call?: OutgoingCall): void
}

/** The members of a call that become HTTP headers. */
export type OutgoingCall = Pick<Call, 'modernHeaders' | 'context' | 'forwardedHeaders'>

export type LinkEvents = {
  /**
   * `requestId` is the request whose stream carried the message, or null if the link cannot tell. `retryAfterMs` is the
   * wait that came with an error.
   */
  message(message: RawMessage, requestId: number | null, retryAfterMs?: number): void
  /** The request will get no response. */
  failed(requestId: number, failure: LinkFailure): void
  /** Messages that belong to no request may have been missed. */
  missed(): void
  /** The server has asked to wait with a message that the link repeats by itself. */
  readonly putOff?: ((refusal: ErrorStatus) => void) | undefined
  /** The link has started a process, which leads its own process group. */
  spawned?(pid: number): void
  /** The link is about to start a process in a sandbox. */
  confined?(sandbox: RefusalSource): void
  /** Takes each step of the stop of the link's process. */
  readonly takeStep?: StepTaker | undefined
  /** The link's process is gone. Called before `close` resolves. */
  exited?(hasCrashed: boolean): void
  /** Called once, when the link can no longer carry new requests. */
  ended(end: LinkEnd): void
}

export type LinkFailure =
  | {
      readonly kind: 'not-sent' | 'rejected' | 'unknown'
      readonly error: OperatingError
      /** The HTTP status, if it caused the failure. */
      readonly status?: number
      /** The HTTP response arrived whole, and none of its messages answered the request. */
      readonly isComplete?: true
      /** The response of a command with `listen` has broken off, so the server may still be working on the request. */
      readonly isBroken?: true
    }
  | { readonly kind: 'session-lost'; readonly status?: number }

export type LinkEnd = {
  /**
   * - `dead`: no pending request will get a response.
   * - `session-lost`: the server no longer knows the session, and a new one may succeed immediately.
   * - `unreachable`: requests in flight may still complete.
   */
  readonly kind: 'dead' | 'session-lost' | 'unreachable'
  /** One clause, without secrets. */
  readonly reason: string
  /** The HTTP statuses that caused it. */
  readonly statuses?: readonly number[]
}

/** Opens links to one server. */
export type LinkSource = {
  /** No event fires before this returns. */
  open(events: LinkEvents): Link
  /** Where modern requests travel differently, as over HTTP. */
  openModern?(events: LinkEvents): RequestTransport
  /** Stands in for `tools/list`, with a list that other connections use too. */
  readonly sharedTools?: (() => Promise<FetchedList>) | undefined
  /** Requests an HTTP server's health path. Resolves with the cause of a failure, or null. */
  check?(path: string, timeoutMs: number, cancelled: AbortSignal): Promise<string | null>
  /** Releases the resources that the links share. Close the links first. */
  close(): Promise<void>
}
