import type { HttpListener } from '../api/http/http-listener.ts'
import type { ServerCertificate } from '../config/certificates.ts'
import { CertificateWatcher } from '../features/security/tls/certificate-watcher.ts'
import { certificateEndsKey, type CertificateEnd, type NodeCertificates } from '../features/security/tls/expiry.ts'
import { memberIds } from './history.ts'
import type { Parts } from './parts.ts'

/** Reloads the HTTP listener's certificate and reports when it expires. */
export function watchCertificate(
  base: Parts<'reloader' | 'events' | 'metrics' | 'peers'>,
  http: HttpListener,
  certificate: ServerCertificate,
): CertificateWatcher {
  const { config, node, events, reloader, metrics, stops, clock, log } = base
  const watcher = new CertificateWatcher(config.tls, certificate, {
    apply: (next) => http.setCertificate(next),
    announce: (ends) => base.peers.gossip.setState(certificateEndsKey, JSON.stringify(ends)),
    publish: (kind, data) => events.publish(kind, { node, ...data }),
    files: base.disk.files,
    clock,
    log,
  })
  stops.add('certificate', () => watcher.stop())
  reloader.handle(
    ['tls'],
    (next) => watcher.prepare(next.tls),
    (next) => next.tls.certFile !== null,
  )
  metrics.gauge(
    'quorate_tls_certificate_expiry_timestamp_seconds',
    "Expiry of the HTTP listener's certificate, in Unix seconds.",
    () => watcher.expiresAt / 1000,
  )
  return watcher
}

/** When the certificates of all members end, as they have announced it. */
export function memberCertificates(parts: Parts<'consensus' | 'peers'>): NodeCertificates[] {
  return memberIds(parts).map((node) => ({
    node,
    ends: JSON.parse(parts.peers.gossip.published(node).state.get(certificateEndsKey) ?? '[]') as CertificateEnd[],
  }))
}
