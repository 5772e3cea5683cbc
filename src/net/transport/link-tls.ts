/**
 * TLS 1.3 with a pre-shared key and an ephemeral key exchange (psk_dhe_ke). Both ends prove the key, no certificate is
 * involved, and recorded traffic stays private if the key leaks later.
 */
import { constants } from 'node:crypto'
import type { Socket } from 'node:net'
import { connect, createSecureContext, createServer } from 'node:tls'
import type { SecureContextOptions, Server, TLSSocket } from 'node:tls'
import { parseAddress } from '../../model/addresses.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import type { Credential, findKey, LinkKey } from '../identity/link-keys.ts'
import { asNewTlsSocket } from '../../std/new-tls-socket.ts'

const settings: SecureContextOptions = {
  minVersion: 'TLSv1.3',
  // Node's pre-shared keys work only with the SHA-256 suites.
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  ecdhCurve: 'X25519:P-256',
  ca: [],
  // A resumed session would outlive its secret.
  secureOptions: constants.SSL_OP_NO_TICKET,
}
/** Holds no key, so all outgoing links can share it. */
const secureContext = createSecureContext(settings)

const unprovenKey = 'the server did not prove the pre-shared key'

/** `to` is an address, or a tunnel to a listener. */
export function connectLink(to: string | Socket, key: LinkKey): TLSSocket {
  const socket = connect({
    secureContext,
    ...(typeof to === 'string' ? parseAddress(to) : { socket: to }),
    lookup: sharedLookup,
    pskCallback: () => key,
    rejectUnauthorized: true,
    // Called only if the server ignored the key and sent a certificate.
    checkServerIdentity: () => new Error(unprovenKey),
  })
  return asNewTlsSocket(socket).setNoDelay(true)
}

/** The server does not listen: emit `connection` with an accepted socket. */
export function createLinkServer(
  keyOf: (identity: string, socket: TLSSocket) => ReturnType<typeof findKey>,
  secured: (socket: TLSSocket, credential: Credential) => void,
): Server {
  const claimed = new WeakMap<TLSSocket, Credential>()
  const pskCallback = (socket: TLSSocket, identity: string): Buffer | null => {
    const key = keyOf(identity, socket)
    if (key !== null) claimed.set(socket, key.credential)
    return key?.psk ?? null
  }
  return createServer({ ...settings, pskCallback }, (socket) => {
    const credential = claimed.get(socket)
    if (credential === undefined) socket.destroy()
    else secured(socket, credential)
  }).on('tlsClientError', (_, socket) => socket.destroy())
}

/** Why a TLS handshake failed. `no-tls` includes a reset, which is how 0.1.0 answers TLS. */
export function tlsFailureOf(error: unknown): 'wrong-key' | 'no-tls' | 'other' {
  if (!(error instanceof Error)) return 'other'
  const text = `${(error as NodeJS.ErrnoException).code} ${error.message}`
  if (text.includes('SSL alert number')) return 'wrong-key'
  return /^(?:ECONNRESET|EPIPE|EPROTO|ERR_SSL_)/.test(text) ? 'no-tls' : 'other'
}

/** Whether the server has answered with a certificate, as the listener for clients does. */
export function hasSentCertificate(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  return (
    error.message === unprovenKey || /SELF_SIGNED|^UNABLE_TO_|^CERT_/.test((error as NodeJS.ErrnoException).code ?? '')
  )
}
