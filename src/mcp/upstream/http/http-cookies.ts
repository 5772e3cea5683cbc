import type { CookieJar } from 'tough-cookie'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { OutgoingCall } from '../connection/link.ts'

/**
 * A server without MCP sessions may keep a session in a cookie. If all users sent the same cookies on the connection
 * that they share, one would read what the server keeps for another. So each credential has its own.
 */
export class CallerCookies {
  /** By the key of the credential, least recently used first. */
  readonly #jars = new Map<string, SessionCookies>()

  /**
   * Null for a request of the node itself, and without authentication. `greet` gets a new caller's first cookies from
   * the server, and resolves with whether that has worked.
   */
  of(call: OutgoingCall | undefined, greet?: (cookies: SessionCookies) => Promise<boolean>): SessionCookies | null {
    const key = call?.context?.principal ? callerKeys.process(call.context) : null
    if (key === null) return null
    let cookies = this.#jars.get(key)
    if (cookies === undefined) {
      cookies = new SessionCookies()
      if (greet)
        cookies.fillWith(async (first) => {
          if (!(await greet(first))) this.#jars.delete(key)
        })
    }
    this.#jars.delete(key)
    this.#jars.set(key, cookies)
    if (this.#jars.size > callersMax) this.#jars.delete(this.#jars.keys().next().value as string)
    return cookies
  }
}

/** The cookies of one upstream session, which load balancers use to keep it on one backend. */
export class SessionCookies {
  /** Set during `fillWith`, and while the cookie library loads after the first `Set-Cookie`. Requests wait for it. */
  loading: Promise<void> | null = null
  #jar: CookieJar | null = null
  #storedSinceTrim = 0

  get isEmpty(): boolean {
    return this.#jar === null && this.loading === null
  }

  /** Starts with the cookies that `fill` collects. */
  fillWith(fill: (first: SessionCookies) => Promise<void>): void {
    const first = new SessionCookies()
    this.loading = fill(first).then(async () => {
      await first.loading
      this.#jar = first.#jar
      this.loading = null
    })
  }

  store(url: string, header: string | readonly string[]): void {
    const jar = this.#jar
    if (jar === null) {
      this.loading ??= this.#load()
      void this.loading.then(() => this.store(url, header))
      return
    }
    for (const cookie of [header].flat()) {
      if (cookie.length <= cookieLengthMax) jar.setCookieSync(cookie, url, { ignoreError: true })
      this.#storedSinceTrim += 1
    }
    if (this.#storedSinceTrim > cookiesMax) this.#trim(jar)
  }

  /** Adds the cookies for the URL after any configured `Cookie` header. */
  addTo(headers: Readonly<Record<string, string>>, url: string): Readonly<Record<string, string>> {
    const cookie = this.#jar?.getCookieStringSync(url) ?? ''
    if (cookie === '') return headers
    return { ...headers, cookie: headers['cookie'] === undefined ? cookie : `${headers['cookie']}; ${cookie}` }
  }

  async #load(): Promise<void> {
    const { CookieJar: Jar } = await import('tough-cookie')
    // The jar only ever sees one host, which may have a single-label name.
    this.#jar = new Jar(undefined, { rejectPublicSuffixes: false })
    this.loading = null
  }

  /** Keeps the oldest cookies: a balancer sets its own on the first response. */
  #trim({ store }: CookieJar): void {
    this.#storedSinceTrim = 0
    store.getAllCookies((_, cookies) => {
      for (const { domain, path, key } of cookies?.slice(cookiesMax) ?? [])
        store.removeCookie(domain, path, key, () => undefined)
    })
  }
}

const callersMax = 10_000
const cookiesMax = 50
const cookieLengthMax = 4096
