/** The proxy settings as an agent, for libraries that send their requests with `node:http`. */
import { Agent as HttpAgent } from 'node:http'
import { Agent as HttpsAgent, type AgentOptions } from 'node:https'
import { invalidProxy } from './proxy-settings.ts'

/** `tls` applies to the target. Plain HTTP is forwarded, because proxies commonly allow CONNECT only to port 443. */
export function proxyAgent(proxy: string, target: string, tls: Pick<AgentOptions, 'ca' | 'cert' | 'key'>): HttpAgent {
  // Node.js would bypass a proxy with another scheme, and its error for an invalid one may quote a password.
  if (!/^https?:$/.test(URL.parse(proxy)?.protocol ?? '')) throw new Error(invalidProxy)
  const { href } = new URL(proxy)
  const options = { keepAlive: true, proxyEnv: { HTTP_PROXY: href, HTTPS_PROXY: href } }
  return new URL(target).protocol === 'http:' ? new HttpAgent(options) : new HttpsAgent({ ...options, ...tls })
}
