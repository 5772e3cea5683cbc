import { redirectsMax } from '../../../mcp/upstream/http/http-redirect.ts'
import { isLoopbackHost } from '../../../model/addresses.ts'
import { issuerUrlKeys } from '../../../model/server/oauth-settings.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sharedLookup } from '../../../std/os/shared-lookup.ts'
import { guardViolation, hostOf, type Guards } from '../../servers/registry/core/guards.ts'
import { guardedLookup } from '../../servers/registry/guarded-lookup.ts'
import type { Target } from './grant.ts'
import { fetchFor } from './target-fetch.ts'

/** Sends the OAuth requests of one server. The server chooses most of their URLs, so each one is checked. */
export class OAuthHttp {
  readonly target: Target
  /** The URL of this cluster's client ID metadata document, if it has one. */
  readonly clientDocumentUrl: string | undefined
  readonly #guards: () => Guards
  readonly #stopped: AbortSignal

  constructor(target: Target, guards: () => Guards, stopped: AbortSignal, clientDocumentUrl?: string) {
    this.clientDocumentUrl = clientDocumentUrl
    this.target = target
    this.#guards = guards
    this.#stopped = stopped
  }

  /** Throws `denied` unless the URL may be used. */
  check(url: URL): void {
    const { name, urls, oauth, isRegistered } = this.target
    const configured = [...urls, ...issuerUrlKeys.map((key) => oauth[key])].flatMap((each) =>
      each ? [new URL(each)] : [],
    )
    const mayBePlain = configured.some((each) => each.origin === url.origin || (isLoopback(each) && isLoopback(url)))
    const guards = { ...this.#guards(), ...(!isRegistered && { allowHosts: [] }) }
    const violation =
      url.protocol === 'https:' || (url.protocol === 'http:' && mayBePlain)
        ? guardViolation({ command: false, variables: [], hosts: [hostOf('oauth', url.href)] }, guards)
        : `${url.protocol}//${url.host} must use HTTPS, or be named in oauth.issuer`
    if (violation !== null) throw new OperatingError('denied', `refused an OAuth URL of server "${name}": ${violation}`)
  }

  /** Follows redirects only for GET, which carries no credential. */
  async fetch(address: string, request: OAuthRequest = {}): Promise<Response> {
    let url = new URL(address)
    for (let redirects = 0; ; redirects += 1) {
      this.check(url)
      const response = await this.#send(url, request)
      const location = response.status >= 300 && response.status < 400 ? response.headers.get('location') : null
      if (
        location === null ||
        request.body !== undefined ||
        redirects === redirectsMax ||
        !URL.canParse(location, url.href)
      )
        return response
      url = new URL(location, url)
    }
  }

  #send(url: URL, { body, headers, skipsBody }: OAuthRequest): Promise<Response> {
    const limits = { timeoutMs: requestTimeoutMs, signal: this.#stopped, lookup: guardedLookup(sharedLookup) }
    return fetchFor(this.target, url, { purpose: 'OAuth', body, headers, skipsBody, ...limits })
  }
}

export type OAuthRequest = {
  readonly body?: string | URLSearchParams
  readonly headers?: Readonly<Record<string, string>>
  readonly skipsBody?: boolean
}

/** Well below the refresh lease. */
const requestTimeoutMs = 10_000

function isLoopback({ hostname }: URL): boolean {
  return isLoopbackHost(hostname.replaceAll(/^\[|\]$/g, ''))
}
