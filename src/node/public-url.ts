/** The addresses that a node puts into links. */
import type { Parts } from './parts.ts'

/** Has no trailing slash. */
export function publicUrlOf({ config, peers }: Parts<'peers'>): string {
  const scheme = config.tls.certFile === null ? 'http' : 'https'
  return config.http.publicUrl?.replace(/\/+$/, '') ?? `${scheme}://${peers.addresses.http}`
}

/** The liveness probe may have taken the root path. */
export function dashboardUrlOf(parts: Parts<'peers'>): string {
  return `${publicUrlOf(parts)}/${parts.config.http.health.path === '/' ? 'index.html' : ''}`
}
