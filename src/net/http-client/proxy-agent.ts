/** The proxy settings as an agent, for libraries that send their requests with `node:http`. */
import type { Agent, AgentOptions } from 'node:https'
import type { Socket } from 'node:net'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { HttpProxyAgent } from 'http-proxy-agent'
import { HttpsProxyAgent } from 'https-proxy-agent'
import { asNewTlsSocket } from '../../std/new-tls-socket.ts'
import { invalidProxy } from './proxy-settings.ts'

/** `tls` applies to the target. Plain HTTP is forwarded, because proxies commonly allow CONNECT only to port 443. */
export function proxyAgent(proxy: string, target: string, tls: Pick<AgentOptions, 'ca' | 'cert' | 'key'>): Agent {
  if (!URL.canParse(proxy)) throw new Error(invalidProxy)
  const { protocol, hostname } = new URL(target)
  if (protocol === 'http:') return new HttpProxyAgent(proxy, { keepAlive: true })
  const agent = new TunnelAgent(proxy, { keepAlive: true })
  // The library drops the host if it is an IP address, and the certificate would then be checked against another name.
  const host = hostname.replaceAll(/[[\]]/g, '')
  Object.assign(agent.options, tls, {
    checkServerIdentity: (_: string, certificate: PeerCertificate) => checkServerIdentity(host, certificate),
  })
  return agent
}

class TunnelAgent extends HttpsProxyAgent<string> {
  override async connect(...request: Parameters<HttpsProxyAgent<string>['connect']>): Promise<Socket> {
    return asNewTlsSocket(await super.connect(...request))
  }
}
