/**
 * A machine behind NAT knows only its private address, so it advertises one that the other nodes cannot dial. To them,
 * that looks like a closed firewall, except that its connections come from another address than it advertises.
 */
import { parseAddress } from '../addresses.ts'
import { certifiableHost, parseIp } from '../hosts.ts'

/** The IP address in the remote `HOST:PORT` of a connection. A listener on `::` sees IPv4 in a form that this undoes. */
export function sourceHostOf(address: string): string | undefined {
  const host = parseAddress(address)?.host.replace(/^::ffff:(?=\d+\.)/i, '') ?? ''
  return parseIp(host) ? (certifiableHost(host) ?? undefined) : undefined
}

/** False if `advertised` is a name, which may well stand for the source. */
export function comesFromElsewhere(advertised: string, source: string | undefined): source is string {
  return source !== undefined && Boolean(parseIp(advertised)) && certifiableHost(advertised) !== source
}

export function howToAdvertise(host: string, file: string): string {
  return `put ${host} in advertise.http, advertise.peer and advertise.raft in ${file}, and restart the node`
}
