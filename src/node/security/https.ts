import type { HttpListener } from '../../api/http/http-listener.ts'
import type { ServerCertificate } from '../../config/certificates.ts'
import type { CertificateRenewal } from '../../features/cluster/enrolment/certificate-renewal.ts'
import {
  certificateFacts,
  certificateFinding,
  type CertificateFacts,
} from '../../features/security/tls/certificate-check.ts'
import { CertificateWatcher } from '../../features/security/tls/certificate-watcher.ts'
import { clientCertificateEnds, hasClientCertificate } from '../../features/security/tls/client-certificates.ts'
import {
  certificateEndsKey,
  clientEndsKey,
  type CertificateEnd,
  type NodeCertificates,
} from '../../features/security/tls/expiry.ts'
import { parseAddress } from '../../model/addresses.ts'
import { certifiableHost } from '../../model/hosts.ts'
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

/** The host at which clients reach this node, as they compare it with a certificate. */
export function advertisedHost({ peers }: Parts<'peers'>): string {
  const host = parseAddress(peers.addresses.http)?.host ?? ''
  return certifiableHost(host) ?? host
}

/** Tells the verdict when clients must reject the listener's certificate. `renewal` is null if the operator renews it. */
export function checkCertificate(
  parts: Parts<'peers' | 'selfChecks' | 'certificates'>,
  renewal: CertificateRenewal | null,
): void {
  const { node, config, certificates, selfChecks, clock } = parts
  if (certificates === null) return
  const host = advertisedHost(parts)
  const { publicUrl, allowedHosts } = config.http
  const setting = { node, host, hasPublicUrl: publicUrl !== null, hasAliases: allowedHosts.length > 0, renewal }
  let parsed: { readonly cert: string; readonly facts: CertificateFacts } | undefined
  let lastMessage: string | undefined
  selfChecks.add('certificate', () => {
    const { cert, leaf } = certificates.current
    if (parsed?.cert !== cert) parsed = { cert, facts: certificateFacts(cert, leaf, host) }
    const finding = certificateFinding(parsed.facts, setting, clock.now())
    // A corrected clock makes a certificate invalid at once, long before the renewal would look at it again.
    if (finding !== null && finding.message !== lastMessage) renewal?.trigger()
    lastMessage = finding?.message
    return finding
  })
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
