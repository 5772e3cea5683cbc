import { X509Certificate } from 'node:crypto'

/**
 * TLS options that trust `ca` instead of the default authorities. It may be a root, an intermediate or the server's own
 * certificate.
 */
export function trusting(ca: string | undefined): { ca?: string; allowPartialTrustChain?: boolean } {
  return ca === undefined ? {} : { ca, allowPartialTrustChain: true }
}

/** PEM texts: a client certificate with its key, and the authorities to trust instead of the default ones. */
export type ClientTls = Readonly<Partial<Record<'cert' | 'key' | 'ca', string | undefined>>>

export function presenting({ cert, key, ca }: ClientTls = {}): ReturnType<typeof trusting> & {
  cert?: string
  key?: string
} {
  return { ...trusting(ca), ...(cert !== undefined && key !== undefined && { cert, key }) }
}

export const isUntrusted = (code: string): boolean => /SELF_SIGNED|^UNABLE_TO_|CERT_SIGNATURE/.test(code)

/** Advice for a connection that failed in the TLS handshake. */
export function tlsHint(
  { code = '' }: Partial<NodeJS.ErrnoException>,
  { ca, trustHint }: { readonly ca?: string | undefined; readonly trustHint?: string | undefined } = {},
): string | undefined {
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'use a host name that its certificate lists'
  if (code === 'CERT_HAS_EXPIRED') return expiryHint(ca ?? '')
  if (code === 'CERT_NOT_YET_VALID') return futureHint(ca ?? '')
  if (/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(code)) return 'it does not serve TLS, so use an http:// URL'
  if (isUntrusted(code))
    return trustHint ?? 'to trust a private CA, set QUORATE_CA_FILE to its certificate (in the library, pass "ca")'
  return undefined
}

/** The CA certificates in a PEM text. */
export function authoritiesIn(ca: string): X509Certificate[] {
  const trusted = (ca.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).flatMap((block) => {
    try {
      return [new X509Certificate(block)]
    } catch {
      return []
    }
  })
  return trusted.filter((each) => each.ca)
}

const nameOf = ({ subject }: X509Certificate): string => /^CN=(.*)$/m.exec(subject)?.[1] ?? subject

/** Either clock may have been wrong: this machine's now, or that of the machine which made the certificate. */
function futureHint(ca: string): string {
  const ownClock = `this machine's clock says ${new Date().toISOString()}`
  const future = authoritiesIn(ca).find(({ validFrom }) => Date.parse(validFrom) > Date.now())
  if (future === undefined)
    return `its certificate is not valid yet, and ${ownClock}; correct the clock of this machine or of the node`
  return `the CA "${nameOf(future)}" is not valid until ${new Date(future.validFrom).toISOString()}, and ${ownClock}; if this clock is right, an admin must replace the CA, which keeps the data: on a node's machine, run "quorate secret rotate NEW-FILE --new-ca", with sudo for a service; for a cluster from "init", run "quorate init DIR --renew --new-ca"`
}

/** OpenSSL has one code for every expired certificate of a chain, so the trusted ones are examined here. */
function expiryHint(ca: string): string {
  const authorities = authoritiesIn(ca)
  const expired = authorities.filter(({ validTo }) => Date.parse(validTo) < Date.now())
  const [first] = expired
  if (first === undefined) return 'renew its certificate, or an intermediate CA in its chain'
  const day = new Date(first.validTo).toISOString().slice(0, 10)
  const fact = `the CA "${nameOf(first)}" expired on ${day}`
  return expired.length === authorities.length
    ? `${fact}; an admin must replace the CA ("quorate init DIR --renew --new-ca"), and every client must trust the new one`
    : `${fact}; if the node's certificate is from that CA, replace the CA, and otherwise renew the certificate`
}
