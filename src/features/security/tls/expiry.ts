/**
 * What the status and the alert `certificate_expiring` say about certificates that end soon.
 *
 * Each node gossips the end dates of its chain, and every node checks all dates against its own clock and threshold. So
 * the alert needs no leader.
 */
import type { NodeId } from '../../../model/ids.ts'
import { plural } from '../../../std/text/plural.ts'

export type CertificateEnd = {
  readonly kind: 'node' | 'intermediate' | 'ca' | 'client'
  /** The common name of a CA, or the server that a client certificate is for. */
  readonly name: string
  readonly expiresAt: number
  /** The chain is from `quorate init`, which can therefore renew it. */
  readonly isFromInit: boolean
  /** The chain is from the CA that the cluster stores. */
  readonly isFromCluster?: boolean
}

export type NodeCertificates = { readonly node: NodeId; readonly ends: readonly CertificateEnd[] }
export type ExpiryWindow = { readonly now: number; readonly thresholdMs: number }
type Expiring = { readonly rule: 'certificate_expiring'; readonly subject: NodeId; readonly message: string }

/** Its value is a JSON list of `CertificateEnd`. */
export const certificateEndsKey = 'tls.ends'
/** Likewise, for the kind `client`. */
export const clientEndsKey = 'tls.clientEnds'

export function expiringCertificates(nodes: readonly NodeCertificates[], window: ExpiryWindow): Expiring[] {
  return nodes.flatMap(({ node, ends }) => {
    const messages = endingSoon(ends, window).map((end) => describeEnd(end, [node], window.now))
    return messages.length === 0 ? [] : [{ rule: 'certificate_expiring', subject: node, message: messages.join('. ') }]
  })
}

/** `init` gives all nodes the same dates, so nodes with the same message share one warning. */
export function certificateWarnings(nodes: readonly NodeCertificates[], window: ExpiryWindow): string[] {
  const groups = new Map<string, { readonly end: CertificateEnd; readonly nodes: NodeId[] }>()
  for (const { node, ends } of nodes)
    for (const end of endingSoon(ends, window)) {
      const key = describeEnd(end, [], window.now)
      groups.set(key, { end, nodes: [...(groups.get(key)?.nodes ?? []), node] })
    }
  return Array.from(groups.values(), (group) => describeEnd(group.end, group.nodes, window.now))
}

/** Issuers come first, because a renewal under an expiring CA does not help. */
function endingSoon(ends: readonly CertificateEnd[], { now, thresholdMs }: ExpiryWindow): CertificateEnd[] {
  return ends.filter(({ expiresAt }) => expiresAt - now <= thresholdMs).toReversed()
}

function describeEnd(end: CertificateEnd, nodes: readonly NodeId[], now: number): string {
  const { kind, name, expiresAt, isFromInit } = end
  const holders = `${plural(nodes.length, 'node')} ${nodes.join(', ')}`
  const subject = { node: 'the certificate', intermediate: `the intermediate CA "${name}"`, ca: `the CA "${name}"` }
  const when = expiresAt < now ? `expired on ${dayOf(expiresAt)}` : `expires on ${dayOf(expiresAt)}`
  if (kind === 'client')
    return `the client certificate for server ${name} on ${holders} ${when}; renew the server's tls.cert or tls.certFile`
  if (end.isFromCluster === true) {
    const way =
      kind === 'node'
        ? 'a node renews it by itself, so look for "certificate-renewal-failed" in its log'
        : 'run "quorate secret rotate FILE --new-ca"'
    return `${subject[kind]} of ${holders} ${when}; ${way}`
  }
  const advice = isFromInit
    ? `run "quorate init DIR --renew${kind === 'node' ? '' : ' --new-ca'}"`
    : `put ${kind === 'node' ? 'a renewed one' : 'a chain from a CA that lasts longer'} in tls.certFile`
  return `${subject[kind]} of ${holders} ${when}; ${advice}`
}

/** In UTC. */
export function dayOf(time: number): string {
  return new Date(time).toISOString().slice(0, 10)
}
