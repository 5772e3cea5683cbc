/** Reads what a server sends on one connection, masks or blocks its secrets, and passes each message to its recipient. */
import { asJsonText } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'
import {
  readServerMessages,
  type ServerMessage,
  type ServerNotification,
  type ServerRequest,
} from '../../protocol/server-messages.ts'
import { resultText } from '../../protocol/json-rpc.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { secretsInHeaders } from '../../../model/secrets.ts'
import type { Link, LinkFailure } from './link.ts'
import { LogBudget } from '../../../process/child/log-budget.ts'
import type { InFlightCall, Requests } from './requests.ts'
import { isListing, maskFailure, maskListing, maskMessage } from './mask-message.ts'
import { rootsResponse } from './roots.ts'
import { SecretBarrier } from './secret-barrier.ts'
import { wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { jsonOf, resultOutcome } from '../../protocol/results.ts'
import type { ConnectionOptions, McpConnection } from './mcp-connection.ts'

const malformedShownMax = 200
/** Bounds the cost of masking. A secret that this limit splits lies beyond the logged prefix. */
const malformedReadMax = 8192

type ConnectionParts = {
  readonly connection: McpConnection
  readonly link: Link
  readonly requests: Requests
  readonly ended: AbortSignal
}

export class IncomingMessages {
  readonly #options: ConnectionOptions
  readonly #connection: McpConnection
  readonly #link: Link
  readonly #requests: Requests
  readonly #ended: AbortSignal
  readonly #malformedBudget: LogBudget
  readonly #barrier: SecretBarrier | undefined
  #malformedCount = 0
  #responses = 0

  constructor(options: ConnectionOptions, { connection, link, requests, ended }: ConnectionParts) {
    this.#options = options
    this.#connection = connection
    this.#link = link
    this.#requests = requests
    this.#ended = ended
    this.#barrier = options.findSecret && new SecretBarrier(options.findSecret, options, { link, requests })
    this.#malformedBudget = new LogBudget(options.clock, options.limits.logLinesPerSecond)
  }

  /** How many results and errors the server has sent, including late ones. */
  get responses(): number {
    return this.#responses
  }

  receive(text: RawMessage, requestId: number | null, retryAfterMs?: number): void {
    for (const sent of readServerMessages(text, requestId !== null)) {
      const message = this.#barrier === undefined ? sent : this.#barrier.check(sent, requestId)
      if (message === null) continue
      // The node's own error needs no mask, which could hide the name of a variable in it.
      const isOwnError = message !== sent && message.kind === 'error'
      this.#onMessage(isOwnError ? message : this.#masked(message, requestId), text, requestId, retryAfterMs)
    }
  }

  failed(requestId: number, failure: LinkFailure): void {
    this.#requests.failed(requestId, maskFailure(failure, this.#secretsOf(this.#requests.find(requestId)?.call)))
  }

  #masked(message: ServerMessage, streamId: number | null): ServerMessage {
    const request = this.#requests.find(message.kind === 'result' || message.kind === 'error' ? message.id : streamId)
    if (message.kind === 'result' && request !== undefined && isListing(request.method))
      return {
        kind: 'result',
        id: message.id,
        result: maskListing(message.result, this.#options.mask, request.call?.forwardedHeaders),
      }
    return maskMessage(message, this.#secretsOf(request?.call))
  }

  /** A shared connection also carries the headers that each caller forwards. */
  #secretsOf(call: Call | undefined): KnownSecrets | undefined {
    const secrets = this.#options.mask.inMessages?.()
    const forwarded = call?.forwardedHeaders && secretsInHeaders(call.forwardedHeaders)
    return forwarded?.length ? secrets?.with(forwarded) : secrets
  }

  #onMessage(message: ServerMessage, text: RawMessage, requestId: number | null, retryAfterMs?: number): void {
    const on = requestId === null ? null : this.#requests.inFlight(requestId)
    switch (message.kind) {
      case 'result':
        this.#responses += 1
        this.#requests.answer(message.id, resultOutcome(jsonOf(message)))
        return
      case 'error':
        this.#responses += 1
        this.#requests.answer(message.id, {
          kind: 'error',
          error: message.error,
          ...(retryAfterMs !== undefined && { retryAfterMs }),
        })
        return
      case 'bad-answer':
        this.#requests.badAnswer(message.id, message.excess)
        return
      case 'request':
        this.#onRequest(message, on)
        return
      case 'notification':
        if (message.method === 'notifications/progress') this.#onProgress(message)
        else if (message.method === 'notifications/cancelled')
          this.#options.serverRequests.cancelled(this.#connection.requester, message, on)
        else if (!this.#requests.streamed(message, requestId))
          this.#options.audience.notified(this.#connection, message, on)
        return
      case 'rubbish':
        this.#onMalformed(wholeText(text), requestId)
    }
  }

  #onRequest(request: ServerRequest, on: InFlightCall | null): void {
    const { audience, log } = this.#options
    if (request.method === 'ping') return this.#link.answer(resultText(request.id, asJsonText('{}')))
    const roots = this.#options.roots()
    if (request.method !== 'roots/list' || roots === 'client') return audience.asked(this.#connection, request, on)
    if (roots === 'none') return this.#connection.refuse(request)
    void rootsResponse(request.id, roots, on?.principal, log).then((response) => {
      if (!this.#ended.aborted) this.#link.answer(response)
    })
  }

  #onProgress(notification: ServerNotification): void {
    if (this.#requests.progress(notification)) return
    const progress = this.#connection.tasks.progress(notification)
    if (progress !== null) this.#options.notifySession(progress.session, progress.message)
  }

  #onMalformed(text: string, requestId: number | null): void {
    this.#requests.unreadable(text, requestId)
    this.#malformedCount += 1
    const suppressed = this.#malformedBudget.take()
    if (suppressed === null) return
    const { log, mask } = this.#options
    const start = text.slice(0, malformedReadMax)
    const cutSecret = start.length < text.length ? mask.inLogs?.().findUnfinished(start) : null
    log.warn('upstream-rubbish', {
      text: mask(start.slice(0, cutSecret ?? undefined)).slice(0, malformedShownMax),
      total: this.#malformedCount,
    })
  }
}
