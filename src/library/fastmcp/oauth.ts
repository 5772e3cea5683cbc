/** fastmcp's OAuth exports. The providers exist so that a program that uses one fails with advice. */
import { proxiedFetch } from '../../net/http-client/proxied-fetch.ts'
import { oauthProxyAdvice } from '../server/options.ts'

export type AuthProviderConfig = { baseUrl: string; clientId: string; clientSecret: string; [option: string]: unknown }

export class AuthProvider {
  declare readonly unsupported: never

  constructor(_config: AuthProviderConfig) {
    throw new TypeError(oauthProxyAdvice)
  }
}

type Cached = { readonly document: Promise<unknown>; expiresAt?: number }

/** Caches JSON documents, such as an issuer's OpenID configuration. Concurrent requests for one URL share a fetch. */
export class DiscoveryDocumentCache {
  readonly #entries = new Map<string, Cached>()
  readonly #ttl: number
  readonly #timeoutMs: number

  /** Both are in milliseconds. Defaults: one hour and 10 s. */
  constructor({ ttl = 3_600_000, timeoutMs = 10_000 }: { ttl?: number; timeoutMs?: number } = {}) {
    this.#ttl = ttl
    this.#timeoutMs = timeoutMs
  }

  get size(): number {
    return [...this.#entries.keys()].filter((url) => this.has(url)).length
  }

  has(url: string): boolean {
    return Date.now() < (this.#entries.get(url)?.expiresAt ?? 0)
  }

  async get(url: string): Promise<unknown> {
    for (const [key, { expiresAt = Infinity }] of this.#entries) if (Date.now() >= expiresAt) this.#entries.delete(key)
    const entry = this.#entries.get(url) ?? { document: this.#fetch(url) }
    this.#entries.set(url, entry)
    try {
      const document = await entry.document
      entry.expiresAt ??= Date.now() + this.#ttl
      return document
    } catch (error) {
      if (this.#entries.get(url) === entry) this.#entries.delete(url)
      throw error
    }
  }

  /** Without a URL, clears every document. */
  clear(url?: string): void {
    if (url === undefined) this.#entries.clear()
    else this.#entries.delete(url)
  }

  async #fetch(url: string): Promise<unknown> {
    const response = await proxiedFetch(url, AbortSignal.timeout(this.#timeoutMs))
    if (response.ok) return response.json()
    await response.body?.cancel()
    throw new Error(`cannot fetch the discovery document ${url}: status ${response.status}`)
  }
}
