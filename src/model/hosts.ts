import ipaddr from 'ipaddr.js'

/** Host patterns and address classes, shared by the registry's guards and the sandbox's proxy. */
export type HostAndPort = { readonly name: string; readonly port: string }

/** An IPv6 name keeps its brackets. */
export function hostAndPortOf(url: string): HostAndPort {
  const { hostname, port, protocol } = new URL(url)
  return { name: hostname.replace(/\.$/, ''), port: port || (protocol === 'https:' ? '443' : '80') }
}

/** Without the brackets of an IPv6 address. */
export function bareHost(name: string): string {
  return name.replaceAll(/^\[|\]$/g, '')
}

/**
 * A host as clients compare it with a certificate: in lower case, and an IPv6 address in hexadecimal without brackets.
 * Null if they could not use it, or would read it as another host, as with `10.1` or `010.0.0.1`.
 */
export function certifiableHost(written: string): string | null {
  const host = written.toLowerCase().replace(/^\[(.*)\]$/, '$1')
  const isIpv6 = /^[\da-f.]*:[\da-f:.]+$/.test(host)
  const url = `https://${isIpv6 ? `[${host}]` : host}`
  if (!URL.canParse(url)) return null
  const { hostname } = new URL(url)
  if (isIpv6) return bareHost(hostname)
  return hostname === host && host.length <= 253 && /^[\w-]{1,63}(?:\.[\w-]{1,63})*$/.test(host) ? host : null
}

/** A pattern is `host`, `host:port` or `*.domain`. */
export function matchesHost(written: string, { name, port }: HostAndPort): boolean {
  const pattern = written.toLowerCase()
  const forms = [name, `${name}:${port}`]
  if (pattern.startsWith('*.')) return forms.some((form) => form.endsWith(pattern.slice(1)))
  return forms.includes(pattern) || name === `[${pattern}]`
}

/** Splits a pattern such as `*.example.org:8443`. The port is empty if the pattern has none. */
export function splitHostPattern(pattern: string): HostAndPort {
  const [, name = pattern, port = ''] = /^(\[.*\]|[^:]*):(\d+)$/.exec(pattern) ?? []
  return { name: name.toLowerCase(), port }
}

/** Null for a host name. An IPv4 address that is embedded in IPv6 is returned as IPv4. */
export function parseIp(host: string): ipaddr.IPv4 | ipaddr.IPv6 | null {
  const text = host.replaceAll(/^\[|\]$|%.*$/g, '')
  // The library rejects a name by throwing, which is slow. Every form of an address starts with a digit or has a colon.
  if (!/^\d|:/.test(text) || !ipaddr.isValid(text)) return null
  const address = ipaddr.process(text)
  return address.range() === 'rfc6052' ? ipaddr.fromByteArray(address.toByteArray().slice(12)) : address
}

/** Also covers the IPv6 address of the EC2 metadata service. */
export function isLinkLocal(host: string): boolean {
  const address = parseIp(host)
  return address?.range() === 'linkLocal' || address?.toString() === 'fd00:ec2::254'
}

/**
 * Whether the host is written as this machine: `localhost`, a loopback address, or an unspecified one such as 0.0.0.0.
 */
export function namesLoopback(host: string): boolean {
  const range = parseIp(host)?.range()
  return range === 'loopback' || range === 'unspecified' || /(?:^|\.)localhost$/.test(host)
}
