/** The names and ports of a node whose files a command writes. */
import { formatAddress, isLoopbackHost } from '../../../model/addresses.ts'

export function certificateNames(host: string, aliases: readonly string[]): string[] {
  return [...new Set([host, ...aliases, 'localhost', '127.0.0.1'])]
}

type Addresses = Record<'http' | 'peer' | 'raft', string>

/** Pass `isIpv6` for a name that has only IPv6 addresses. A listener on `::` accepts IPv4 too. */
export function nodeAddresses(
  host: string,
  firstPort: number,
  isIpv6 = host.includes(':'),
): Record<'listen' | 'advertise', Addresses> {
  const bound = isLoopbackHost(host) ? host : isIpv6 ? '::' : '0.0.0.0'
  return { listen: addresses(bound, firstPort), advertise: addresses(host, firstPort) }
}

function addresses(host: string, port: number): Addresses {
  const at = (offset: number): string => formatAddress({ host, port: port + offset })
  return { http: at(0), peer: at(1), raft: at(2) }
}
