import type { ControlMessage } from '../../../mcp/calls/call.ts'
import type { ServerRequestId, SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { notificationText } from '../../../mcp/protocol/json-rpc.ts'

/** Requests that the node itself sends to clients. The client's stream and its response may each be on any node. */
export class ClientRequests {
  readonly #options: ClientRequestsOptions
  readonly #open = new Map<
    ServerRequestId,
    { readonly session: SessionId | null; readonly response: PromiseWithResolvers<JsonText> }
  >()
  #isStopped = false

  constructor(options: ClientRequestsOptions) {
    this.#options = options
  }

  /** A null session stands for a stateless client, which only `deliver` can reach. */
  async request(session: SessionId | null, request: ClientRequest): Promise<JsonText> {
    const { nextId, send, clock } = this.#options
    const { method, params, timeoutMs, signal, deliver = (message) => session && send(session, message) } = request
    signal?.throwIfAborted()
    if (this.#hasEnded(session)) throw sessionEnded()
    const id = nextId()
    const response = Promise.withResolvers<JsonText>()
    const withdraw = (): void => {
      deliver(notificationText('notifications/cancelled', toJsonText({ requestId: id })))
      response.reject(new OperatingError('cancelled', `${method} was cancelled`))
    }
    const expire = (): void =>
      response.reject(new OperatingError('timeout', `the client did not answer ${method} within ${timeoutMs} ms`))
    const timer = timeoutMs === undefined ? null : clock.after(timeoutMs, expire)
    this.#open.set(id, { session, response })
    signal?.addEventListener('abort', withdraw)
    try {
      deliver(toJsonText({ jsonrpc: '2.0', id, method, params }))
      return await response.promise
    } finally {
      timer?.cancel()
      signal?.removeEventListener('abort', withdraw)
      this.#open.delete(id)
    }
  }

  /** Only the session that was asked can respond. A stateless client's ticket is already verified. */
  receive(session: SessionId | null, message: ControlMessage): void {
    if (message.kind !== 'answer' && message.kind !== 'refusal') return
    const open = this.#open.get(message.serverRequestId)
    if (open?.session !== session) return
    if (message.kind === 'answer') return open.response.resolve(message.result)
    const reason = String(jsonScalarAt(message.error, 'message') ?? 'no reason given').slice(0, 500)
    open.response.reject(new OperatingError('denied', `the client refused the request: ${reason}`))
  }

  sessionsEnded(): void {
    for (const { session, response } of this.#open.values())
      if (this.#hasEnded(session)) response.reject(sessionEnded())
  }

  stop(): void {
    this.#isStopped = true
    this.sessionsEnded()
  }

  #hasEnded(session: SessionId | null): boolean {
    return this.#isStopped || (session !== null && !this.#options.exists(session))
  }
}

export type ClientRequest = {
  readonly method: string
  readonly params?: object
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
  /** Sends on the stream of a call. Default: the session's own stream. */
  readonly deliver?: (message: JsonText) => void
}

export type ClientRequestsOptions = {
  readonly nextId: () => ServerRequestId
  readonly exists: (session: SessionId) => boolean
  readonly send: (session: SessionId, message: JsonText) => void
  readonly clock: Clock
}

function sessionEnded(): OperatingError {
  return new OperatingError('cancelled', 'the session has ended or the node has stopped')
}
