import type { ServerResponse } from 'node:http'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Timer } from '../../../std/clock.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import type { CallEvent, Caller, Flow } from '../../calls/call.ts'
import { closedByClient } from '../../calls/cancellation.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { modernCodes, passesLogLevel } from '../../protocol/modern.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import { EventStream } from '../shared/event-stream.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import type { Scope } from '../shared/scope.ts'
import { httpStatusOf, sendJson } from '../shared/send-json.ts'
import type { ModernRequest } from './request.ts'
import { withTraceFromMeta } from '../../protocol/trace-meta.ts'
import { editOutline, type Json } from '../../../std/json/large-json.ts'

/**
 * One modern request and its HTTP response. The response is plain JSON until a notification or a long wait turns it
 * into a stream. Closing it cancels the request.
 */
export class Exchange implements Caller {
  readonly request: ModernRequest
  readonly scope: Scope
  readonly context: RequestContext
  readonly res: ServerResponse
  readonly #cancellation = new AbortController()
  readonly cancelled: AbortSignal = this.#cancellation.signal
  readonly left = null
  readonly #options: Pick<EraOptions, 'clock' | 'limits'>
  readonly #timer: Timer
  #stream: EventStream | null = null
  #isDone = false

  constructor(
    request: ModernRequest,
    { scope, context }: Sender,
    res: ServerResponse,
    options: Pick<EraOptions, 'clock' | 'limits'>,
  ) {
    this.request = request
    this.scope = scope
    this.context = withTraceFromMeta(context, request.params)
    this.res = res
    this.#options = options
    // Nothing can be resumed, so an early stream gains nothing and would lose the HTTP status of an error.
    this.#timer = options.clock.after(options.limits.keepAliveMs, () => this.#open())
    if (res.destroyed) this.#lose()
    else res.on('close', () => this.#lose())
  }

  cancel(): void {
    this.#cancellation.abort()
  }

  onEvent({ message }: CallEvent, flow: Flow): void {
    const method = jsonScalarAt(message, 'method')
    if (
      method === 'notifications/message'
        ? !passesLogLevel(message, this.request.client.logLevel)
        : legacyOnly.has(method)
    )
      return
    this.notify(message)
    this.#stream?.pace(flow)
  }

  notify(message: JsonText): void {
    if (!this.#isDone) this.#open().send(message)
  }

  succeed(result: Json): void {
    this.#finish(editOutline(result, (outline) => resultMessage(this.request.id, outline)))
  }

  fail(error: JsonText, cause?: OperatingError): void {
    const status = errorStatuses.get(errorCodeOf(error))
    this.#finish(errorMessage(this.request.id, error), status === undefined ? cause && httpStatusOf(cause) : { status })
  }

  rejectParams(message: string): void {
    this.fail(rpcError(rpcCodes.invalidParams, message))
  }

  #finish(message: Json, head?: Parameters<typeof sendJson>[2]): void {
    if (!this.#end()) return
    if (this.#stream === null) return sendJson(this.res, message, head)
    this.#stream.send(message)
    this.#stream.end()
  }

  #open(): EventStream {
    const { clock, limits } = this.#options
    return (this.#stream ??= new EventStream({ res: this.res, clock, limits, overflowed: () => this.#lose() }))
  }

  #lose(): void {
    // A connection that was reset, timed out or closed by this node has no orderly end.
    if (this.#end()) this.#cancellation.abort(this.res.req.socket.readableEnded ? closedByClient : null)
  }

  #end(): boolean {
    if (this.#isDone) return false
    this.#isDone = true
    this.#timer.cancel()
    return true
  }
}

export type Sender = { readonly scope: Scope; readonly context: RequestContext }

const legacyOnly: ReadonlySet<unknown> = new Set(['notifications/elicitation/complete', 'notifications/tasks/status'])

const errorStatuses: ReadonlyMap<unknown, number> = new Map([
  [rpcCodes.methodNotFound, 404],
  [modernCodes.headerMismatch, 400],
  [modernCodes.missingCapability, 400],
])
