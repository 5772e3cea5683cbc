/** Reads the proxy settings of an environment. */
import { BlockList, isIP } from 'node:net'

export type Environment = Readonly<Record<string, string | undefined>>

/** The lower-case spelling wins, as in curl. Returns '' if neither is set. */
export function proxyVariable(env: Environment, name: string): string {
  return (env[name] || env[name.toUpperCase()] || '').trim()
}

/** The hosts that bypass the proxy. Loopback always does. */
export function noProxyOf(env: Environment): readonly string[] {
  const hosts = proxyVariable(env, 'no_proxy')
    .split(/[,\s]+/)
    .filter(Boolean)
  return hosts.includes('*') ? ['*'] : [...new Set([...hosts, 'localhost', '127.0.0.1', '::1'])]
}

export const invalidProxy = 'HTTP_PROXY or HTTPS_PROXY is not a valid URL'

/** The URL of the proxy for a target, which may be invalid. Null if the target is reached directly. */
export function proxyFor(target: string, env: Environment): string | null {
  const { protocol, hostname, port } = new URL(target)
  const named = (protocol === 'https:' && proxyVariable(env, 'https_proxy')) || proxyVariable(env, 'http_proxy')
  const host = hostname.replace(/^\[(.*)\]$/, '$1')
  const names = [host, hostname, `${hostname}:${port || (protocol === 'https:' ? 443 : 80)}`]
  const exempts = (entry: string): boolean => {
    const domain = entry.replace(/^\*?\./, '').toLowerCase()
    return entry === '*' || isInSubnet(host, entry) || names.some((name) => `.${name}`.endsWith(`.${domain}`))
  }
  if (named === '' || noProxyOf(env).some(exempts)) return null
  return named.includes('://') ? named : `http://${named}`
}

function isInSubnet(host: string, entry: string): boolean {
  const [, network = '', prefix] = /^(.+)\/(\d+)$/.exec(entry) ?? []
  const version = isIP(network)
  if (version === 0 || version !== isIP(host) || Number(prefix) > (version === 4 ? 32 : 128)) return false
  const family = version === 4 ? 'ipv4' : 'ipv6'
  const subnet = new BlockList()
  subnet.addSubnet(network, Number(prefix), family)
  return subnet.check(host, family)
}
