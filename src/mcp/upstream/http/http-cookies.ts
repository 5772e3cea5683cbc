import type { CookieJar } from 'tough-cookie'

/** The cookies of one upstream session, which load balancers use to keep it on one backend. */
export class SessionCookies {
  /** Set while the cookie library loads, after the first `Set-Cookie`. Requests wait for it. */
  loading: Promise<void> | null = null
  #jar: CookieJar | null = null
  #storedSinceTrim = 0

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

const cookiesMax = 50
const cookieLengthMax = 4096
