/** TLS options that trust `ca` instead of the default authorities. It may be a root, an intermediate or the server's own certificate. */
export function trusting(ca: string | undefined): { ca?: string; allowPartialTrustChain?: boolean } {
  return ca === undefined ? {} : { ca, allowPartialTrustChain: true }
}

/** Advice for a connection that failed in the TLS handshake. */
export function tlsHint({ code = '' }: Partial<NodeJS.ErrnoException>, trustHint?: string): string | undefined {
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'use a host name that its certificate lists'
  if (code === 'CERT_HAS_EXPIRED') return 'renew its certificate'
  if (/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(code)) return 'it does not serve TLS, so use an http:// URL'
  if (/SELF_SIGNED|^UNABLE_TO_|CERT_SIGNATURE/.test(code))
    return trustHint ?? 'to trust a private CA, set QUORATE_CA_FILE to its certificate (in the library, pass "ca")'
  return undefined
}
