import type { HttpListener } from '../../api/http/http-listener.ts'
import type { ServerCertificate } from '../../config/certificates.ts'
import { CertificateWatcher } from '../../features/security/tls/certificate-watcher.ts'
import { clientCertificateEnds, hasClientCertificate } from '../../features/security/tls/client-certificates.ts'
import {
  certificateEndsKey,
  clientEndsKey,
  type CertificateEnd,
  type NodeCertificates,
} from '../../features/security/tls/expiry.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import { memberIds } from '../observability/history.ts'
import type { Parts } from '../parts.ts'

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

const settleMs = 1000
const rereadMs = 60_000

/** Announces when the client certificates of servers end. Files are read again, because they are renewed in place. */
export function watchClientCertificates(parts: Parts<'peers' | 'servers'>): void {
  const { registry } = parts.servers
  let announced = '[]'
  const loop: ReconcileLoop = new ReconcileLoop(async () => {
    const servers = [...registry.entries.values()]
      .filter(({ disabled, policy }) => !disabled && policy.transport === 'http')
      .map((entry) => entry.resolve())
      .flatMap((resolved) => (resolved instanceof OperatingError ? [] : [resolved.server]))
      .filter(hasClientCertificate)
    const ends = JSON.stringify(clientCertificateEnds(servers))
    if (ends !== announced) parts.peers.gossip.setState(clientEndsKey, ends)
    announced = ends
    if (servers.length > 0) loop.trigger(rereadMs)
  }, parts)
  registry.onChange(() => loop.trigger(settleMs))
  loop.trigger(settleMs)
  parts.stops.add('client-certificates', () => loop.stop())
}

/** When the certificates of all members end, as they have announced it. */
export function memberCertificates(parts: Parts<'consensus' | 'peers'>): NodeCertificates[] {
  return memberIds(parts).map((node) => ({
    node,
    ends: [clientEndsKey, certificateEndsKey].flatMap(
      (key) => JSON.parse(parts.peers.gossip.published(node).state.get(key) ?? '[]') as CertificateEnd[],
    ),
  }))
}
