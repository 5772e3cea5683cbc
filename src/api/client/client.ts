import type { z } from 'zod'
import { timeoutDefaultMs } from '../../operations/operation.ts'
import { checkedIdempotencyKey } from '../../operations/validation.ts'
import type { Operation, Progress, Result } from '../../operations/operation.ts'
import type { byteStream, eventStream } from '../../operations/streams.ts'
import { parseExact } from '../../std/json/exact-json.ts'
import { parseError, unexpectedResponse } from './errors.ts'
import { readEvents, readResult } from './event-stream.ts'
import type { ServerEvent } from './event-stream.ts'
import { encodeRequest } from './request.ts'
import { readText, Transport } from './transport.ts'
import type { TransportOptions, TransportRequest } from './transport.ts'
import { routeHeader } from '../../model/call-route.ts'
import { isJson } from '../../std/json/json-syntax.ts'

/**
 * Calls operations on a remote cluster. The declaration supplies the route and the types; the node validates the input.
 */
export class ApiClient {
  readonly #options: TransportOptions
  readonly #transport: Transport

  constructor(options: TransportOptions) {
    this.#options = options
    this.#transport = new Transport(options)
  }

  /** The node that the next request tries first. */
  get url(): string {
    return this.#transport.url
  }

  get hasSeveralUrls(): boolean {
    return [this.#options.urls].flat().length > 1
  }

  /** Makes the next request start at another node, if there is one. */
  passOver(): void {
    this.#transport.passOver()
  }

  /**
   * A new client, with the same scheme and credentials, for a HOST:PORT that a node has reported. The caller closes it.
   */
  at(address: string): ApiClient {
    const { accessTo } = this.#options
    const url = `${new URL(this.url).protocol}//${address}`
    const lent = URL.canParse(url) ? this.#transport.accessToReported(url) : undefined
    const own = URL.canParse(url) ? new URL(url).origin : url
    return new ApiClient({ ...this.#options, accessTo: (to) => (to === own && lent) || accessTo?.(to), urls: url })
  }

  async call<Input extends z.ZodType, Output extends z.ZodType>(
    operation: Operation<Input, Output>,
    input: NoInfer<z.input<Input>>,
    options: CallOptions = {},
  ): Promise<Result<Output>> {
    return (await this.callWithText(operation, input, options)).body
  }

  /** Also returns the response as it was sent, which preserves numbers that JavaScript cannot represent. */
  async callWithText<Input extends z.ZodType, Output extends z.ZodType>(
    operation: Operation<Input, Output>,
    input: NoInfer<z.input<Input>>,
    options: CallOptions = {},
  ): Promise<{ readonly body: Result<Output>; readonly text: string }> {
    const { contentType } = operation
    const onProgress = operation.reportsProgress === true ? options.onProgress : undefined
    const accept = onProgress ? 'text/event-stream' : (contentType ?? 'application/json')
    const request = requestOf(operation, input, { ...options, accept })
    const text = await this.#transport.send(request, onProgress ? (body) => readResult(body, onProgress) : readText)
    if (typeof text !== 'string') throw text
    const refusal = options.acceptsFailingStatus === true ? parseError(text) : null
    if (refusal !== null) throw refusal
    try {
      const parse = operation.exactNumbers === true ? parseExact : JSON.parse
      return { body: (contentType === undefined ? parse(text || '{}') : text) as Result<Output>, text }
    } catch {
      throw unexpectedResponse(this.url, 'a response that is not JSON')
    }
  }

  /**
   * Yields events until the stream ends. An `error` event is thrown; a broken or silent stream fails with `timeout`.
   */
  async *stream<Input extends z.ZodType>(
    operation: Operation<Input, typeof eventStream>,
    input: NoInfer<z.input<Input>>,
    options: CallOptions = {},
  ): AsyncGenerator<ServerEvent, void, void> {
    const request = requestOf(operation, input, { silenceMs: eventSilenceMs, ...options, accept: 'text/event-stream' })
    for await (const event of await this.#transport.send(request, readEvents)) {
      if (event.event === 'error') throw parseError(event.data) ?? unexpectedResponse(this.url, 'a malformed event')
      yield event
    }
  }

  async *download<Input extends z.ZodType>(
    operation: Operation<Input, typeof byteStream>,
    input: NoInfer<z.input<Input>>,
    options: CallOptions = {},
  ): AsyncGenerator<Uint8Array, void, void> {
    const request = requestOf(operation, input, { ...options, accept: 'application/octet-stream' })
    yield* await this.#transport.send(request, (body) => body)
  }

  close(): Promise<void> {
    return this.#transport.close()
  }
}

export type CallOptions = {
  /** Called only by operations that report progress. */
  readonly onProgress?: ((update: Progress) => void) | undefined
  /** Gets a sentence for each attempt of a tool call, even if the call fails. */
  readonly onRoute?: ((sentence: string) => void) | undefined
  readonly signal?: AbortSignal | undefined
  /** Returns the result that comes with the operation's `failingStatus`, instead of throwing. */
  readonly acceptsFailingStatus?: boolean | undefined
  readonly idempotencyKey?: string | undefined
  /** How long the node waits for the cluster. Default: 5000. */
  readonly timeoutMs?: number | undefined
  /** How long the client waits for the response to begin; 0 means no limit. Default: `timeoutMs` plus 10 s. */
  readonly waitMs?: number | undefined
  /** The longest pause within the response. Default: `waitMs`. */
  readonly silenceMs?: number | undefined
}

const responseGraceMs = 10_000
/** A node sends a keep-alive every 15 s. */
const eventSilenceMs = 45_000

function requestOf(operation: Operation, input: unknown, options: CallOptions & { accept: string }): TransportRequest {
  const { accept, signal, idempotencyKey, timeoutMs, onRoute } = options
  const workMs = operation.workMs?.(input as Record<string, unknown>) ?? 0
  const { waitMs = (timeoutMs ?? timeoutDefaultMs) + workMs + responseGraceMs, silenceMs = waitMs } = options
  const encoded = encodeRequest(operation, input)
  const headers = {
    accept,
    ...encoded.headers,
    ...(idempotencyKey === undefined ? {} : { 'idempotency-key': checkedIdempotencyKey(idempotencyKey) }),
    ...(timeoutMs === undefined ? {} : { 'x-request-timeout-ms': String(timeoutMs) }),
    ...(onRoute && { [routeHeader]: 'true' }),
  }
  const onHeaders: TransportRequest['onHeaders'] =
    onRoute &&
    ((received) => {
      for (const sentence of routeIn(received[routeHeader])) onRoute(sentence)
    })
  const acceptedStatus = options.acceptsFailingStatus === true ? operation.failingStatus : undefined
  return { ...encoded, headers, onHeaders, acceptedStatus, mutates: operation.mutates, signal, waitMs, silenceMs }
}

/** A damaged header must not fail a call that has run. */
function routeIn(header: unknown): string[] {
  const route: unknown = typeof header === 'string' && isJson(header) ? JSON.parse(header) : null
  return Array.isArray(route) ? route.filter((sentence) => typeof sentence === 'string') : []
}
