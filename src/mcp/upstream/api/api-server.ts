/** What all links (api-link.ts) to one HTTP API share: its tools, its HTTP client and its secrets. */
import { callerHeaders } from '../../../model/identity/caller-headers.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { ApiDocument } from '../../../model/server/http-api.ts'
import { secretsInHeaders } from '../../../model/secrets.ts'
import { asJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { OutgoingCall } from '../connection/link.ts'
import { HttpServer, type HttpServerOptions } from '../http/http-server.ts'
import type { Mask } from '../mask.ts'
import { listTools } from './listing.ts'
import type { Masking } from './masked-values.ts'
import { methodTools } from './method-tools.ts'
import { operationTools } from './operation-tools.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { RequestRules } from './request-rules.ts'
import type { ApiTools } from './tool.ts'

export type ApiOptions = Omit<HttpServerOptions, 'server' | 'latest' | 'mask'> & {
  readonly server: FixedDefinition
  readonly latest: () => Pick<ConfiguredServer, 'isolatedMax' | 'allow' | 'deny' | 'timeoutMs'>
  readonly mask: Mask
  /** Set if the accounts of a personal server share one listing. */
  readonly sharesListing?: boolean
  /** Gets null if the API has answered a request, or else why it has not. */
  readonly onContact?: ((failure: string | null) => void) | undefined
}

const noSecrets = new KnownSecrets([])

export class ApiServer {
  readonly options: ApiOptions
  readonly http: HttpServer
  readonly tools: ApiTools
  readonly rules: RequestRules

  constructor(options: ApiOptions, document: ApiDocument | null) {
    this.options = options
    this.http = new HttpServer(options)
    this.rules = new RequestRules({ ...options.server, link: options.link })
    this.tools = document === null ? methodTools(this.rules) : operationTools(document, this.rules)
  }

  /** The result of `tools/list`. The connection masks it, like any listing. Throws OperatingError. */
  list(): JsonText {
    const tools = listTools(this.tools, this.options.latest())
    return asJsonText(`{"tools":[${tools.join(',')}]}`)
  }

  maskingFor(call: OutgoingCall | undefined, isSuccess: boolean): Masking {
    const { mask, server } = this.options
    const own = (isSuccess ? mask.inResults : mask.inMessages)?.() ?? noSecrets
    const headers = call?.forwardedHeaders && callerHeaders(server, null, call.forwardedHeaders)
    const forwarded = headers ? secretsInHeaders(headers) : []
    const guesses = mask.guesses?.() ?? noSecrets
    const settings = mask.settings?.() ?? []
    if (forwarded.length === 0) return { secrets: own, guesses, settings }
    return {
      secrets: own.with(forwarded),
      guesses,
      settings: [...settings, { key: 'forwardHeaders', values: forwarded }],
    }
  }
}
