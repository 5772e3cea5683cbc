/**
 * Tells the two kinds of URL server apart. Every replica of `https://search.example.org` reaches the same service, so
 * forwarding a call to another node gains nothing. `http://localhost:8000` is a different process on every machine, so
 * its replicas share the work like those of a stdio server.
 */
import { isLoopbackHost, isWildcardHost } from '../addresses.ts'
import type { ConfiguredServer } from './configured-server.ts'

const known = new WeakMap<ConfiguredServer, boolean>()

/** Whether none of the server's URLs names the node's own machine. It reads the address, and resolves no name. */
export function callsOtherHost(server: ConfiguredServer | undefined): boolean {
  if (server?.link.kind !== 'http') return false
  let isOther = known.get(server)
  if (isOther === undefined) {
    isOther = [server.link, ...server.endpoints].every(({ url }) => isOtherHost(url))
    known.set(server, isOther)
  }
  return isOther
}

function isOtherHost(url: string): boolean {
  if (!URL.canParse(url)) return false
  const host = new URL(url).hostname.replaceAll(/^\[|\]$/g, '')
  return !isLoopbackHost(host) && !isWildcardHost(host) && !host.endsWith('.localhost')
}
