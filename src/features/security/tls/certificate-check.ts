/** Whether clients can accept a node's certificate now, at the address that the node advertises. */
import type { X509Certificate } from 'node:crypto'
import { isLoopbackHost } from '../../../model/addresses.ts'
import type { Finding } from '../../../model/cluster/finding.ts'
import { chainOf, endOf, isFromCluster, isFromInit, isValidFor, startOf } from './chain.ts'
import { dayOf } from './expiry.ts'

/** What the check needs of a chain. Parsing is slow, so this is kept until the chain changes. */
export type CertificateFacts = {
  /** The time in which every certificate of the chain is valid. */
  readonly validFrom: number
  readonly validTo: number
  readonly hasHost: boolean
  readonly isFromInit: boolean
}

export type CertificateSetting = {
  readonly node: string
  /** The host of `advertise.http`. */
  readonly host: string
  /** The cluster gives clients `http.publicUrl` in place of the nodes' addresses. */
  readonly hasPublicUrl: boolean
  /** `http.allowedHosts` lists further names that clients use. */
  readonly hasAliases: boolean
  /** Null unless the node renews its own certificate. `failure` says why the last attempt has failed. */
  readonly renewal: { readonly failure: string | null } | null
}

export function certificateFacts(pem: string, leaf: X509Certificate, host: string): CertificateFacts {
  // Clients may have another path to an issuer that is not Quorate's own, as with a cross-signed root that has expired.
  const chain = isFromInit(leaf) || isFromCluster(leaf) ? chainOf(pem) : [leaf]
  return {
    validFrom: Math.max(...chain.map(startOf)),
    validTo: Math.min(...chain.map(endOf)),
    hasHost: isValidFor(leaf, host),
    isFromInit: isFromInit(leaf),
  }
}

export function certificateFinding(facts: CertificateFacts, setting: CertificateSetting, now: number): Finding | null {
  const { node, host, hasPublicUrl, renewal } = setting
  const subject = `The certificate of ${node}`
  const advice = (ofInit: string, ofOthers: string): string =>
    renewal !== null ? renewalAdvice(node, renewal.failure) : facts.isFromInit ? ofInit : ofOthers
  const renew = advice(
    `Run "quorate init DIR --renew", with --new-ca if the CA is the cause, and copy the new files to ${node}.`,
    'Put a valid certificate in tls.certFile.',
  )
  if (now < facts.validFrom)
    return {
      message: `${subject} is not valid until ${dayOf(facts.validFrom)}, so clients reject it.`,
      advice: `Check the clock of ${node}. ${renew}`,
    }
  if (now > facts.validTo)
    return { message: `${subject} expired on ${dayOf(facts.validTo)}, so clients reject it.`, advice: renew }
  if (!facts.hasHost && needsHost(facts, setting))
    return {
      message: `${subject} is not valid for ${host}, its address in advertise.http, so clients reject it there.`,
      advice: advice(
        `Put the address in DIR/${node}/cluster.yaml, run "quorate init DIR --renew", and copy the new cert.pem to ${node}.`,
        `Put a certificate for ${host} in tls.certFile. If clients use another name, add it to http.allowedHosts.`,
      ),
      ...(hasPublicUrl && { severity: 'warning' }),
    }
  if (renewal === null || renewal.failure === null) return null
  return { severity: 'warning', message: `${subject} is due for renewal.`, advice: renew }
}

/**
 * Behind a load balancer or a proxy, a certificate is often for the public name alone, or the proxy does not check it. But
 * Quorate's own certificates always name the node, so there a missing name shows that the address has changed.
 */
function needsHost(facts: CertificateFacts, { host, hasPublicUrl, hasAliases, renewal }: CertificateSetting): boolean {
  if (renewal !== null) return true
  return !hasPublicUrl && !isLoopbackHost(host) && (facts.isFromInit || !hasAliases)
}

function renewalAdvice(node: string, failure: string | null): string {
  return failure === null
    ? `${node} renews the certificate by itself as soon as it reaches a majority of the voters.`
    : `${node} cannot renew the certificate: ${failure}.`
}
