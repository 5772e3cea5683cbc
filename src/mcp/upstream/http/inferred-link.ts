import { HttpLink } from './http-link.ts'
import type { HttpServer, HttpServerOptions } from './http-server.ts'
import type { Call } from '../../calls/call.ts'
import type { Link, LinkEnd, LinkEvents, LinkFailure } from '../connection/link.ts'
import { SseLink } from './sse-link.ts'
import { wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { asksToWait } from '../../../model/requested-wait.ts'
import { errorStatusIn } from '../connection/unanswered.ts'

/**
 * Detects whether a server speaks Streamable HTTP or HTTP+SSE. The link posts `initialize` and falls back to an event
 * stream if the status is typical of an SSE server. Later links reuse the result until it proves wrong.
 */
export type Inference = { isSse: boolean }

export type InferredLinkOptions = HttpServerOptions & { readonly http: HttpServer; readonly inference: Inference }

/** The statuses with which HTTP+SSE servers reject a POST to their URL. */
const refusals: readonly (number | undefined)[] = [400, 404, 405]

export class InferredLink implements Link {
  readonly #options: InferredLinkOptions
  readonly #events: LinkEvents
  #link: Link
  /** The latest `initialize`, retained until the handshake completes. */
  #initialize: { readonly id: number; readonly text: string } | null = null
  #isSettled = false
  /** The rejection of the POST. Set once the event stream is being tried. */
  #refusal: Refusal | null = null

  constructor(options: InferredLinkOptions, events: LinkEvents) {
    this.#options = options
    this.#events = events
    const { http, inference } = options
    this.#link = inference.isSse
      ? new SseLink(options, http, this.#watched())
      : new HttpLink(options, http, this.#watched())
  }

  get hasSession(): boolean {
    return this.#link.hasSession
  }

  get hasStreams(): boolean {
    return this.#link.hasStreams
  }

  request(id: number, text: RawMessage, call?: Call): void {
    if (!this.#isSettled) this.#initialize = { id, text: wholeText(text) }
    this.#link.request(id, text, call)
  }

  notify(text: string): Promise<void> {
    return this.#link.notify(text)
  }

  answer(text: string): void {
    this.#link.answer(text)
  }

  withdraw(id: number): boolean {
    return this.#link.withdraw(id)
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    return this.#link.abandon(id, cancelText)
  }

  setHeld(id: number, isHeld: boolean): void {
    this.#link.setHeld(id, isHeld)
  }

  release(id: number): void {
    this.#link.release(id)
  }

  negotiated(protocolVersion: string): void {
    this.#isSettled = true
    this.#initialize = null
    this.#options.inference.isSse = !this.#link.hasStreams
    this.#link.negotiated(protocolVersion)
  }

  listen(): Promise<void> {
    return this.#link.listen()
  }

  close(): Promise<void> {
    return this.#link.close()
  }

  #watched(): LinkEvents {
    return {
      message: (text, requestId, retryAfterMs) => this.#events.message(text, requestId, retryAfterMs),
      failed: (id, failure) => {
        const response = errorStatusIn(failure)
        if (response !== null && asksToWait(response)) this.#events.failed(id, failure)
        else if (this.#isOther(id, failure)) this.#trySse(failure)
        // A server that answered the POST with a JSON-RPC error probably speaks Streamable HTTP.
        else
          this.#events.failed(id, !this.#isSettled && this.#refusal?.error.said !== undefined ? this.#refusal : failure)
      },
      putOff: this.#events.putOff,
      missed: () => this.#events.missed(),
      ended: (end) => {
        if (!this.#isSettled) this.#options.inference.isSse = false
        this.#events.ended(this.#refusal === null || this.#isSettled ? end : neither(this.#refusal, end))
      },
    }
  }

  #isOther(id: number, failure: LinkFailure): failure is Refusal {
    const isFirst = !this.#isSettled && id === this.#initialize?.id && this.#refusal === null
    return isFirst && this.#link.hasStreams && failure.kind === 'rejected' && refusals.includes(failure.status)
  }

  #trySse(refusal: Refusal): void {
    const initialize = this.#initialize
    this.#refusal = refusal
    // The link has no session, so closing it sends nothing and need not be awaited.
    void this.#link.close()
    this.#link = new SseLink(this.#options, this.#options.http, this.#watched())
    if (initialize !== null) this.#link.request(initialize.id, initialize.text)
  }
}

type Refusal = Exclude<LinkFailure, { kind: 'session-lost' }> & { readonly status: number }

function neither({ status }: Refusal, { kind, reason, statuses = [] }: LinkEnd): LinkEnd {
  return {
    kind,
    reason: `refused Streamable HTTP with HTTP status ${status}, and ${reason}`,
    statuses: [status, ...statuses],
  }
}
