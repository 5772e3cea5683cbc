/** Reads the dates and names of a certificate chain. */
import type { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { certificatesIn } from '../invitations/certificates.ts'
import type { CertificateEnd } from './expiry.ts'

/** The name of a CA from `quorate init` starts with this. */
export const authorityPrefix = 'Quorate CA '
/** Likewise for the CA that a cluster from `quorate create` stores. */
export const clusterAuthorityPrefix = 'Quorate cluster CA '

/** Keeps the dates of a chain within one gossiped value. */
const chainLengthMax = 6
const nameLengthMax = 64

/**
 * The server certificate and its issuers, as far as the text has them. Other certificates in it do not matter to a
 * client.
 */
export function chainOf(pem: string): X509Certificate[] {
  const [leaf, ...others] = certificatesIn(pem)
  if (leaf === undefined) return []
  // If a CA has been issued again, clients can use the later certificate.
  const candidates = others.sort((a, b) => endOf(b) - endOf(a))
  const chain = [leaf]
  for (let last = leaf; chain.length < chainLengthMax && !isRoot(last);) {
    const issued = last
    const issuer = candidates.find((each) => !chain.includes(each) && issued.checkIssued(each))
    if (issuer === undefined) break
    chain.push(issuer)
    last = issuer
  }
  return chain
}

export function chainEnds(pem: string): CertificateEnd[] {
  const chain = chainOf(pem)
  const [leaf] = chain
  if (leaf === undefined) return []
  return chain.map((each) => ({
    kind: each === leaf ? 'node' : isRoot(each) ? 'ca' : 'intermediate',
    name: each === leaf ? '' : commonName(each),
    expiresAt: endOf(each),
    isFromInit: isFromInit(leaf),
    ...(isFromCluster(leaf) && { isFromCluster: true }),
  }))
}

export function isFromInit(leaf: X509Certificate): boolean {
  return isIssuedBy(leaf, authorityPrefix)
}

export function isFromCluster(certificate: X509Certificate): boolean {
  return isIssuedBy(certificate, clusterAuthorityPrefix)
}

export function isValidFor(leaf: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? leaf.checkHost(host.replace(/\.$/, '')) : leaf.checkIP(host)) !== undefined
}

function isIssuedBy({ issuer }: X509Certificate, prefix: string): boolean {
  // An empty name is undefined, despite its type.
  return (issuer as string | undefined)?.startsWith(`CN=${prefix}`) === true
}

export function startOf({ validFrom }: X509Certificate): number {
  return Date.parse(validFrom)
}

export function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo)
}

function isRoot({ subject, issuer }: X509Certificate): boolean {
  return subject === issuer
}

function commonName({ subject }: X509Certificate): string {
  const name = /^CN=(.*)$/m.exec(subject)?.[1] ?? 'unnamed'
  return name.replaceAll(/[^ -~]|["\\]/g, '?').slice(0, nameLengthMax)
}
