import { BlockList, isIP, type LookupFunction } from 'node:net'
import { EnvHttpProxyAgent, Pool, type Dispatcher } from 'undici'
import { noProxyOf, proxyVariable, type Environment } from './proxy-settings.ts'
import { realClock } from '../../std/clock.ts'
import { proxyGuard } from './proxy-guard.ts'

/** Opens a connection pool for one origin, through the proxy that the environment names for it. `guard` checks a proxied host. */
export function openPool(origin: string, options: Pool.Options, env: Environment, guard?: LookupFunction): Dispatcher {
  const { protocol, hostname } = new URL(origin)
  const named = (protocol === 'https:' && proxyVariable(env, 'https_proxy')) || proxyVariable(env, 'http_proxy')
  const host = hostname.replace(/^\[(.*)\]$/, '$1')
  const noProxy = noProxyOf(env)
  const isExempt = noProxy.some((entry) => entry === '*' || entry === host || isInSubnet(host, entry))
  if (named === '' || isExempt) return new Pool(origin, options)
  const proxy = named.includes('://') ? named : `http://${named}`
  try {
    const agent = new EnvHttpProxyAgent({
      ...options,
      // The tunnel replaces `connect`, so its certificate authorities are passed on separately.
      ...(typeof options.connect === 'object' && { requestTls: options.connect }),
      httpProxy: proxy,
      httpsProxy: proxy,
      noProxy: noProxy.join(','),
      // Proxies commonly allow CONNECT only to port 443, so plain HTTP is forwarded instead of tunnelled.
      proxyTunnel: false,
      factory: (target, own) => new Pool(target, { ...options, ...(own as Pool.Options) }),
    })
    return guard === undefined ? agent : agent.compose(proxyGuard(host, guard, realClock))
  } catch {
    // Bypassing a mistyped proxy would defeat it. The value may hold a password, so it is not quoted.
    const error = Object.assign(new Error('invalid proxy'), { code: 'HTTP_PROXY or HTTPS_PROXY is not a valid URL' })
    return new Pool(origin, { connect: (_, done) => queueMicrotask(() => done(error, null)) })
  }
}

/** undici matches names and ports in NO_PROXY, but not CIDR ranges. */
function isInSubnet(host: string, entry: string): boolean {
  const [, network = '', prefix] = /^(.+)\/(\d+)$/.exec(entry) ?? []
  const version = isIP(network)
  if (version === 0 || version !== isIP(host) || Number(prefix) > (version === 4 ? 32 : 128)) return false
  const family = version === 4 ? 'ipv4' : 'ipv6'
  const subnet = new BlockList()
  subnet.addSubnet(network, Number(prefix), family)
  return subnet.check(host, family)
}
