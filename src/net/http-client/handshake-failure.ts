/** Explains why TLS with an MCP server failed, and names the key of its entry that mends it. */
import { X509Certificate } from 'node:crypto'
import { tlsKeyOf, type TlsSettings } from '../../model/server/server-tls.ts'
import { isUntrusted, tlsHint, type ClientTls } from './trust.ts'

export type TlsUse = {
  readonly settings: TlsSettings | undefined
  readonly pem: ClientTls | undefined
  /** Why the files that should have replaced `pem` cannot be used. */
  readonly problem?: string | null | undefined
}

/**
 * Alerts that a server sends only in a handshake. With TLS 1.3, they arrive after the client has written its request.
 */
const refusingAlerts = /ALERT_(?:\w*CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE|ACCESS_DENIED|DECRYPT_ERROR)/

/** Undefined unless the handshake has certainly failed, so that the server has read no request. */
export function handshakeFailure(error: Error, use: TlsUse): string | undefined {
  const code = codeOf(error)
  const advice = adviceFor(code, use)
  return advice === undefined ? undefined : `${code}: ${advice}`
}

/**
 * Some servers refuse a client certificate by closing the connection. Ask this only for HTTPS, while the server has
 * never responded.
 */
export function silentRefusal(error: Error, use: TlsUse): string | undefined {
  const code = codeOf(error)
  if (!/^(?:ECONNRESET|EPIPE|UND_ERR_SOCKET)$/.test(code)) return undefined
  if (use.pem?.cert === undefined) return `${code}: it may be that ${certificateAdvice(use)}`
  return `${code}: ${expiry(use) ?? `it may not accept the client certificate in ${tlsKeyOf(use.settings, 'cert')}`}`
}

/** For a server that has refused the client certificate, or the lack of one. */
export function certificateAdvice(use: TlsUse): string {
  const { settings, pem } = use
  if (pem?.cert !== undefined)
    return (
      expiry(use) ??
      `it does not accept the client certificate in ${tlsKeyOf(settings, 'cert')}; use one from a CA that it trusts, followed by its issuers`
    )
  const keys = settings
    ? `${tlsKeyOf(settings, 'cert')} and ${tlsKeyOf(settings, 'key')}`
    : "tls.cert and tls.key (in a node's file, tls.certFile and tls.keyFile)"
  return `it demands a client certificate; set ${keys}`
}

function adviceFor(code: string, use: TlsUse): string | undefined {
  const ca = tlsKeyOf(use.settings, 'ca')
  if (isUntrusted(code))
    return use.pem?.ca === undefined
      ? `its certificate is not from a CA that the node trusts; for a private CA, set ${ca}`
      : `its certificate is not from a CA in ${ca}, or it does not send its intermediate certificates`
  if (code === 'CERT_HAS_EXPIRED') return 'its certificate, or that of its CA, has expired'
  if (code === 'CERT_NOT_YET_VALID') return "its certificate is not valid yet; check the node's clock"
  // TLS 1.2 has the same alert for a missing certificate as for a missing cipher.
  if (code.endsWith('ALERT_HANDSHAKE_FAILURE'))
    return `unless it has no cipher in common with the node, ${certificateAdvice(use)}`
  return refusingAlerts.test(code) ? certificateAdvice(use) : tlsHint({ code })
}

function expiry({ settings, pem, problem }: TlsUse): string | undefined {
  const endsAt = pem?.cert === undefined ? Infinity : Date.parse(new X509Certificate(pem.cert).validTo)
  if (endsAt >= Date.now()) return undefined
  const day = new Date(endsAt).toISOString().slice(0, 10)
  return problem
    ? `the client certificate expired on ${day}, and the node cannot use the new files: ${problem}`
    : `the client certificate in ${tlsKeyOf(settings, 'cert')} expired on ${day}; renew it`
}

/** undici wraps some errors of a tunnel, and an alert that interrupts a write is named only in the message. */
export function codeOf(error: Error): string {
  const { code = '', cause, message } = error as NodeJS.ErrnoException
  // A DOMException has a numeric code.
  if (typeof code !== 'string') return ''
  if (code === 'UND_ERR_PRX_TLS' && cause instanceof Error) return codeOf(cause)
  const alert = code === 'EPROTO' ? /:(\w+ alert [a-z ]+)/.exec(message.replace('ssl/tls', 'tls'))?.[1] : undefined
  return alert === undefined ? code : `ERR_SSL_${alert.toUpperCase().replaceAll(' ', '_')}`
}
