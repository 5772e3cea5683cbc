/** What all links to one API share: its tools, its HTTP client and its secrets. It turns a tool call into a request. */
import { callerKeys } from '../../../model/caller.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { ApiDocument } from '../../../model/http-api.ts'
import { callerHeaders } from '../../../model/caller-headers.ts'
import { parseExact } from '../../../std/exact-json.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { exactNumberLimit, measureJson } from '../../../std/json-budget.ts'
import { asJsonText, jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { LinkFailure, OutgoingCall } from '../connection/link.ts'
import type { HttpExchange } from '../http/http-exchange.ts'
import { HttpServer, type HttpServerOptions } from '../http/http-server.ts'
import type { Mask } from '../mask.ts'
import { secretsInHeaders } from '../../../model/secrets.ts'
import { listTools } from './listing.ts'
import { methodTools } from './method-tools.ts'
import { refuseUnfollowable } from './next-page.ts'
import { operationTools } from './operation-tools.ts'
import { outcomeOf } from './outcomes.ts'
import { RequestRules } from './request-rules.ts'
import { ApiResponse } from './response-body.ts'
import { ArgumentError, type ApiTool, type ApiTools } from './tool.ts'
import { mapOf } from './values.ts'
import { textAt } from '../../protocol/modern.ts'

export type ApiOptions = Omit<HttpServerOptions, 'latest'> & {
  readonly latest: () => Pick<ConfiguredServer, 'isolatedMax' | 'allow' | 'deny'>
  readonly mask: Mask
}

const noSecrets = new KnownSecrets([])
const ignore = (): void => undefined

export class ApiServer {
  readonly options: ApiOptions
  readonly http: HttpServer
  readonly tools: ApiTools
  readonly #rules: RequestRules

  constructor(options: ApiOptions, document: ApiDocument | null) {
    this.options = options
    this.http = new HttpServer(options)
    this.#rules = new RequestRules({ ...options.server, link: options.link })
    this.tools = document === null ? methodTools(this.#rules) : operationTools(document, this.#rules)
  }

  /** The result of `tools/list`. The connection masks it, like any listing. Throws OperatingError. */
  list(): JsonText {
    const tools = listTools(this.tools, this.options.latest())
    return asJsonText(`{"tools":[${tools.join(',')}]}`)
  }

  /** Creates the exchange for a `tools/call` message, and does not start it. Throws ArgumentError or JsonLimitError. */
  exchange(
    tool: ApiTool,
    message: string,
    call: OutgoingCall | undefined,
    ended: (outcome: JsonText | LinkFailure) => void,
  ): HttpExchange {
    const { server, limits, clock } = this.options
    const { base, settings } = this.#rules
    const { method } = tool
    const text = textAt(message, 'params', 'arguments') ?? '{}'
    measureJson(text)
    const given = mapOf('arguments', parseExact(text, exactNumberLimit()) ?? {})
    refuseUnfollowable(given)
    const request = tool.request(given, 'body' in given ? textAt(text, 'body') : undefined)
    let requested = base.resolve(request)
    const headers = this.#rules.headersOf(request)
    const key = method === 'GET' ? null : jsonScalarAt(message, 'params', '_meta', 'quorate/idempotencyKey')
    // Callers may share an account, and must not get each other's stored responses.
    if (typeof key === 'string' && !this.#rules.setsHeader('idempotency-key'))
      headers['idempotency-key'] ??= sha256Hex(
        JSON.stringify([call?.context && callerKeys.process(call.context), key, method, request]) +
          // An API may have stored its refusal under the key of an earlier round.
          (call?.context?.workflow?.refusedRounds ?? ''),
      )

    let response: ApiResponse | null = null
    return this.http.plainExchange(
      {
        method,
        path: requested,
        headers,
        // Some servers refuse a write without a length.
        body: request.body?.text ?? (method === 'PUT' || method === 'PATCH' ? '' : null),
        call,
        readBody(status, received) {
          response = new ApiResponse(status, received, status < 300 ? limits.messageBytesMax : limits.refusalBytesMax)
          return response
        },
        redirect: (to) => {
          const path = this.#redirectPath(to)
          requested = path ?? requested
          return path
        },
      },
      {
        accepted: ignore,
        message: ignore,
        ended: (end) =>
          ended(
            outcomeOf(end, {
              server: server.name,
              method,
              base,
              requested,
              response,
              responseHeaders: settings.responseHeaders,
              isRead:
                method === 'GET' && !settings.writingTools.includes(String(jsonScalarAt(message, 'params', 'name'))),
              secrets: this.#secrets(response, call),
              guesses: this.options.mask.guesses?.() ?? noSecrets,
              argumentsFor: (next) => tool.argumentsFor(next, given),
              now: clock.now(),
            }),
          ),
      },
    )
  }

  #redirectPath(to: URL): string | null {
    const { base } = this.#rules
    const target = base.locate(to)
    try {
      return target && base.resolve(target)
    } catch (error) {
      if (error instanceof ArgumentError) return null
      throw error
    }
  }

  #secrets(response: ApiResponse | null, call?: OutgoingCall): KnownSecrets {
    const { mask, server } = this.options
    const isSuccess = response !== null && (response.status < 300 || response.status === 304)
    const own = (isSuccess ? mask.inResults : mask.inMessages)?.() ?? noSecrets
    if (call?.forwardedHeaders === undefined) return own
    const forwarded = secretsInHeaders(callerHeaders(server, null, call.forwardedHeaders) ?? {})
    return forwarded.length === 0 ? own : own.with(forwarded)
  }
}
