/** Which redirect URIs a client may have, and which requests match them. */
import { hostAndPortOf, matchesHost } from '../../../../model/hosts.ts'

const uriLengthMax = 1024
/** Schemes that a browser handles itself, or that carry a code without encryption. */
const refusedSchemes = /^(?:javascript|vbscript|data|blob|file|filesystem|about|view-source|intent|ftp|wss?):$/
/** Schemes with which other programs open a page in a browser. */
const browserSchemes =
  /^(?:.*https?|microsoft-edge.*|x-safari.*|(?:google-?)?chrom(?:e|ium).*|firefox.*|opera(?:-.*)?|brave(?:-.*)?|vivaldi|ddgquicklink|duckduckgo|samsunginternet|yandexbrowser.*|android-app|read|jar):$/

/** Why the URI cannot receive a code, or null. `allowed` is `allowRedirects`; an empty list allows any. */
export function redirectProblem(uri: string, allowed: readonly string[]): string | null {
  if (uri.length > uriLengthMax) return `has more than ${uriLengthMax} characters`
  if (!URL.canParse(uri) || /[\s\p{C}]/u.test(uri)) return 'is not an absolute URI'
  const url = new URL(uri)
  if (uri.includes('#')) return 'has a fragment'
  if (url.username !== '' || url.password !== '') return 'has a user name or a password'
  if (refusedSchemes.test(url.protocol) || (url.protocol === 'http:' && !isLoopback(url)))
    return "must use https, http on a loopback address, or an application's own scheme"
  // The consent page would call the destination a program on this device.
  if (!isWeb(url) && (browserSchemes.test(url.protocol) || /https?(?::|%(?:25)*3a)/i.test(uri)))
    return 'passes the code on to a web address; use that address itself'
  if (allowed.length > 0 && !allowed.some((pattern) => matchesPattern(pattern, url)))
    return 'is not in auth.authorizationServer.allowRedirects'
  return null
}

/** An exact match, except that a program on the user's machine may listen on any port (RFC 8252). */
export function matchesRedirect(registered: string, requested: string): boolean {
  if (registered === requested) return true
  if (!URL.canParse(registered) || !URL.canParse(requested) || !isLoopback(new URL(registered))) return false
  return withoutPort(new URL(registered)) === withoutPort(new URL(requested))
}

/**
 * Where a code goes, as a person should see it. A host name is in its ASCII form, so that it cannot imitate another.
 */
export function destinationOf(uri: string): { readonly name: string; readonly isLocal: boolean } {
  const url = new URL(uri)
  if (isWeb(url)) return { name: url.host, isLocal: isLoopback(url) }
  return { name: url.host === '' ? url.protocol : `${url.protocol}//${url.host}`, isLocal: true }
}

/**
 * A pattern is a host, `*.domain`, a whole URI, or a URI that ends with `*`. `localhost` covers every loopback name.
 */
function matchesPattern(pattern: string, url: URL): boolean {
  if (!pattern.includes(':/')) {
    if (pattern === 'localhost') return isLoopback(url)
    return isWeb(url) && matchesHost(pattern, hostAndPortOf(url.href))
  }
  if (!pattern.endsWith('*')) return matchesRedirect(pattern, url.href)
  const prefix = pattern.slice(0, -1)
  return url.href.startsWith(prefix) || (isLoopback(url) && withoutPort(url).startsWith(prefix))
}

function isWeb({ protocol }: URL): boolean {
  return protocol === 'https:' || protocol === 'http:'
}

function isLoopback(url: URL): boolean {
  return isWeb(url) && ['localhost', '127.0.0.1', '[::1]'].includes(url.hostname)
}

function withoutPort(url: URL): string {
  return Object.assign(new URL(url), { port: '' }).href
}
