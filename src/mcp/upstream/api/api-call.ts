/** One tool call, from its arguments through one HTTP exchange to its outcome. */
import type { IncomingHttpHeaders } from 'node:http'
import { callerKeys } from '../../../model/identity/caller.ts'
import { meansOutage } from '../../../model/server/http-api.ts'
import { parseExact } from '../../../std/json/exact-json.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { exactNumberLimit, measureJson } from '../../../std/json/json-budget.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'
import { textAt } from '../../protocol/modern.ts'
import type { ExchangeEnd, HttpExchange } from '../http/http-exchange.ts'
import { ListingFilter } from '../listings/listing-filter.ts'
import { ApiResponse } from './api-response.ts'
import type { ApiServer } from './api-server.ts'
import { refusePlaceholder } from './masked-values.ts'
import { refuseUnfollowable } from './next-page.ts'
import { outcomeOf, type ApiOutcome } from './outcomes.ts'
import { SavedResponse } from './saved-response.ts'
import { meaningOf } from './statuses.ts'
import { ArgumentError, type ApiRequest, type ApiTool, type Arguments } from './tool.ts'
import { contentOf, Upload } from './upload.ts'
import { mapOf } from './values.ts'

export type ApiCallOptions = {
  readonly name: string
  readonly tool: ApiTool
  /** The `tools/call` message. */
  readonly message: string
  readonly call: Call | undefined
  /** The bytes of files that have been sent and received so far. */
  readonly progress: (bytes: number) => void
  readonly ended: (outcome: ApiOutcome) => void
}

const progressEveryMs = 500
/**
 * A cancellation sooner than this after the last progress is no sign that the API is down, unless the timeout has
 * nearly passed.
 */
const silenceMinMs = 10_000
const ignore = (): void => undefined

export class ApiCall {
  /** Not started yet. */
  readonly exchange: HttpExchange
  readonly #api: ApiServer
  readonly #options: ApiCallOptions
  readonly #given: Arguments
  readonly #request: ApiRequest
  readonly #upload: Upload | null
  readonly #isRead: boolean
  /** The path and query, after any redirect. */
  #requested: string
  #response: ApiResponse | SavedResponse | null = null
  #movedBytes = 0
  /** The monotonic time of the start, or of the latest report of progress. */
  #progressAt: number

  /** Throws ArgumentError or JsonLimitError. */
  constructor(api: ApiServer, options: ApiCallOptions) {
    const { name, tool, message, call } = options
    const { method } = tool
    this.#api = api
    this.#options = options
    this.#isRead = method === 'GET' && !api.rules.settings.writingTools.includes(name)
    this.#progressAt = api.options.clock.monotonic()
    const text = textAt(message, 'params', 'arguments') ?? '{}'
    measureJson(text)
    this.#given = mapOf('arguments', parseExact(text, exactNumberLimit()) ?? {})
    refuseUnfollowable(this.#given)
    // A run knows where each placeholder came from, so it has an exact rule of its own (masked-data.ts).
    if (!this.#isRead && call?.context?.workflow === undefined) refusePlaceholder(text, api.options.mask.guesses?.())
    this.#request = tool.request(this.#given, 'body' in this.#given ? textAt(text, 'body') : undefined, call?.stepFiles)
    this.#requested = api.rules.base.resolve(this.#request)
    const headers = this.#headers()
    const body = contentOf(this.#request.body, { method, headers, moved: this.#moved })
    this.#upload = body instanceof Upload ? body : null
    this.exchange = api.http.plainExchange(
      {
        method,
        isRead: this.#isRead,
        path: this.#requested,
        headers,
        body: body instanceof Upload ? null : body,
        stream: this.#upload ?? undefined,
        call,
        readBody: (status, received) => this.#receive(status, received),
        redirect: (to) => this.#redirect(to),
      },
      { accepted: ignore, message: ignore, ended: (end) => this.#end(end) },
    )
  }

  /** Stops the request. `ended` is not called afterwards. */
  abandon(): void {
    const { clock, latest, onContact } = this.#api.options
    const isSilent = clock.monotonic() - this.#progressAt >= Math.min(silenceMinMs, 0.9 * latest().timeoutMs)
    if (isSilent && !this.exchange.hasHead) onContact?.('no response in time')
    this.exchange.abort()
  }

  #headers(): Record<string, string> {
    const { rules } = this.#api
    const { tool, message, call } = this.#options
    const headers = rules.headersOf(this.#request)
    const key = tool.method === 'GET' ? null : jsonScalarAt(message, 'params', '_meta', 'quorate/idempotencyKey')
    if (typeof key !== 'string' || rules.setsHeader('idempotency-key')) return headers
    const { body } = this.#request
    const request = { ...this.#request, body: body && { ...body, parts: undefined }, saveAs: undefined }
    // Callers may share an account, and must not get each other's stored responses.
    headers['idempotency-key'] ??= sha256Hex(
      JSON.stringify([call?.context && callerKeys.process(call.context), key, tool.method, request]) +
        // An API may have stored its refusal under the key of an earlier round.
        (call?.context?.workflow?.refusedRounds ?? ''),
    )
    return headers
  }

  #redirect(to: URL): string | null {
    const { base } = this.#api.rules
    const target = base.locate(to)
    if (target === null) return null
    try {
      this.#requested = base.resolve(target)
      return this.#requested
    } catch (error) {
      if (error instanceof ArgumentError) return null
      throw error
    }
  }

  #receive(status: number, headers: IncomingHttpHeaders): ApiResponse | SavedResponse {
    const { options, rules } = this.#api
    const { limits, onContact } = options
    const { tool, call } = this.#options
    const { saveAs: file, headers: sent } = this.#request
    const meaning = meaningOf(status, { method: tool.method, isRead: this.#isRead, settings: rules.settings })
    const isSuccess = meaning === 'ok'
    onContact?.(meansOutage(status) && !isSuccess && meaning !== 'error' ? `HTTP status ${status}` : null)
    const head = { status, headers, meaning, masking: this.#api.maskingFor(call, isSuccess) }
    this.#response =
      file !== undefined && isSuccess && status < 300
        ? new SavedResponse(head, { file, hasRange: 'range' in sent || rules.setsHeader('range'), moved: this.#moved })
        : new ApiResponse(head, isSuccess ? limits.messageBytesMax : limits.refusalBytesMax)
    return this.#response
  }

  readonly #moved = (bytes: number): void => {
    const now = this.#api.options.clock.monotonic()
    this.#movedBytes += bytes
    if (now - this.#progressAt < progressEveryMs) return
    this.#progressAt = now
    this.#options.progress(this.#movedBytes)
  }

  #end(end: ExchangeEnd): void {
    const { options, rules } = this.#api
    const { tool, ended } = this.#options
    // An exchange refuses by itself only if it cannot replace an OAuth token.
    if (end.kind === 'refused') this.#receive(end.status, {})
    const isUnanswered = this.#response === null && (end.kind === 'not-sent' || end.kind === 'broken')
    if (isUnanswered && !end.lacksToken && !this.#upload?.failure) options.onContact?.(end.reason)
    ended(
      outcomeOf(end, {
        server: options.server.name,
        settings: rules.settings,
        base: rules.base,
        method: tool.method,
        isRead: this.#isRead,
        requested: this.#requested,
        response: this.#response,
        upload: this.#upload,
        argumentsFor: (next) => tool.argumentsFor(next, this.#given),
        hiddenOperationAt: (path) =>
          tool.othersAt?.(path).find((name) => !new ListingFilter(options.latest()).allows('tools', name)),
        now: options.clock.now(),
      }),
    )
  }
}
