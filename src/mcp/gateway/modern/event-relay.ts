import type { RequestContext } from '../../../model/identity/principal.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { CallEvent, Caller, Flow, Outcome } from '../../calls/call.ts'
import { lossNotice } from '../../calls/loss-notice.ts'
import { eventNotifications, isEventNotification } from '../../protocol/events.ts'
import { notificationText, rpcCodes } from '../../protocol/json-rpc.ts'
import { emptyObject, metaKeys, objectAt, patched, withMeta } from '../../protocol/modern.ts'
import type { Exchange } from './exchange.ts'

/**
 * Passes the messages of one `events/stream` call to its client, under the client's request id and event name. When it
 * cannot continue, it ends the stream. The client then subscribes again from its last cursor, and is authorized again.
 */
export class EventRelay implements Caller {
  readonly cancelled: AbortSignal
  readonly left = null
  readonly context: RequestContext
  readonly #exchange: Exchange
  readonly #name: JsonText
  readonly #isAllowed: () => boolean
  #seq = 0

  constructor(exchange: Exchange, name: string, isAllowed: () => boolean) {
    this.cancelled = exchange.cancelled
    this.context = exchange.context
    this.#exchange = exchange
    this.#name = toJsonText(name)
    this.#isAllowed = isAllowed
  }

  routed(): void {
    this.#seq = 0
  }

  onEvent({ seq, message }: CallEvent, flow: Flow): void {
    // A full link between nodes drops messages. A later cursor would make the client skip them.
    if (seq !== this.#seq + 1 || !this.#isAllowed()) return this.end()
    this.#seq = seq
    this.#exchange.onEvent({ seq, message: this.#translated(message === lossNotice ? skippedEvent : message) }, flow)
  }

  catalogChanged(): void {
    if (this.#seq > 0 && !this.#isAllowed()) this.end()
  }

  /** The call has ended. Losing the node or the process of an open stream is no error, unless a limit caused it. */
  finish(outcome: Outcome, reportFailure: () => void): void {
    const isLost = outcome.kind === 'unknown' && this.#seq > 0 && outcome.error.details?.['limit'] === undefined
    if (!isLost && 'error' in outcome) reportFailure()
    this.end()
  }

  end(): void {
    this.#exchange.succeed(this.#tagged(toJsonText({ resultType: 'complete' })))
    this.#exchange.cancel()
  }

  #translated(message: JsonText): JsonText {
    const method = String(jsonScalarAt(message, 'method'))
    if (!isEventNotification(method)) return message
    const params = this.#tagged(objectAt(message, 'params') ?? emptyObject)
    return notificationText(
      method,
      method === eventNotifications.event ? patched(params, { name: this.#name }) : params,
    )
  }

  #tagged(object: JsonText): JsonText {
    return withMeta(object, { [metaKeys.subscriptionId]: this.#exchange.request.id.text })
  }
}

/** Resuming would meet the same size limit again, so the stream reports the skipped event and continues. */
const skippedEvent = notificationText(
  eventNotifications.error,
  toJsonText({
    error: { code: rpcCodes.internalError, message: "an event was skipped, because it exceeds Quorate's size limits" },
  }),
)
