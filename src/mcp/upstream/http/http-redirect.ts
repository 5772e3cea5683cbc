/**
 * Decides whether a redirect is followed, and returns its target. Like the official client, it follows only redirects
 * that keep the method and the origin, or that upgrade to HTTPS. Credentials therefore never reach another host.
 */
export function redirectTarget(from: URL, { method, status, location }: Redirect): URL | null {
  const keepsMethod = status === 307 || status === 308 || (method === 'GET' && [301, 302, 303].includes(status))
  if (!keepsMethod || !URL.canParse(location, from.href)) return null
  const to = new URL(location, from)
  if (to.protocol !== 'http:' && to.protocol !== 'https:') return null
  const isUpgrade = from.port === '' && to.origin === `https://${from.hostname}`
  if (to.origin === from.origin || isUpgrade) return to
  // Frameworks behind a proxy add or remove a trailing slash under their internal host name. Only the path is taken.
  return differsBySlash(from, to) ? new URL(`${from.origin}${to.pathname}${to.search}`) : null
}

export type Redirect = { readonly method: string; readonly status: number; readonly location: string }

export const redirectsMax = 5

export function differsBySlash(a: URL, b: URL): boolean {
  return a.search === b.search && (a.pathname === `${b.pathname}/` || `${a.pathname}/` === b.pathname)
}
