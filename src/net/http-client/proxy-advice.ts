/**
 * A proxy variable is often set for other programs and then forgotten. A request that fails at that proxy looks like a
 * failure of its target, so the error names the variable. It never quotes the value, which may hold a password.
 */
import { proxyFor, proxyVariable, type Environment } from './proxy-settings.ts'

/** The codes of failures that the target or the node itself has certainly caused. */
const notOfProxy = /ALTNAME_INVALID|CERT_HAS_EXPIRED|_ALERT_|ADDRESS_REFUSED|EXCEEDED_MAX_SIZE|EMFILE/

/** The end of the message for a request that got no response. Empty unless a proxy may be the cause. */
export function proxyAdvice(target: string, env: Environment, error?: unknown): string {
  if (proxyFor(target, env) === null || notOfProxy.test(String((error as NodeJS.ErrnoException | undefined)?.code)))
    return ''
  const name = target.startsWith('https:') && proxyVariable(env, 'https_proxy') ? 'https_proxy' : 'http_proxy'
  const exceptions = env['no_proxy'] ? 'no_proxy, which overrides NO_PROXY' : 'NO_PROXY'
  return `; the connection uses the proxy in ${env[name] ? name : name.toUpperCase()}, so check that proxy, or add the host to ${exceptions}`
}

/** Plain HTTP is forwarded, not tunnelled, so a proxy's refusal arrives as if it were the target's response. */
export function proxyAdviceForStatus(target: string, env: Environment, status: number): string {
  return target.startsWith('http:') && [403, 407, 502, 503, 504].includes(status) ? proxyAdvice(target, env) : ''
}

/** undici reports a proxy's refusal only in the text of an error. */
export function proxyRefusal(error: unknown): string | undefined {
  const status = error instanceof Error ? /^Proxy [\w ]+ \((\d{3})\)/.exec(error.message)?.[1] : undefined
  return status && `the proxy returned HTTP status ${status}`
}
