/**
 * A CA that was made while the clock was ahead is not valid yet once the clock is corrected, so every client rejects the
 * node, including the command that would replace that CA. That command therefore ignores the start date, but only on a
 * connection that never leaves the machine. The signature, the name and the expiry are still checked.
 *
 * Node.js cannot leave out one check. So the connection is made with `rejectUnauthorized: false`, and must pass this
 * function before anything is sent.
 */
import { checkServerIdentity, type TLSSocket } from 'node:tls'
import { isLoopbackHost } from '../../model/addresses.ts'
import { authoritiesIn } from './trust.ts'

/** Null if the connection may be used. `name` is the host for which the certificate must be valid. */
export function refusalExceptForStart(socket: TLSSocket, name: string, ca: string): Error | null {
  if (socket.authorized) return null
  const code = String(socket.authorizationError)
  const { remoteAddress = '', localAddress } = socket
  const isOnThisMachine = isLoopbackHost(remoteAddress) || remoteAddress === localAddress
  if (code === 'CERT_NOT_YET_VALID' && isOnThisMachine && isSignedFor(socket, name, ca)) return null
  return Object.assign(new Error(`its certificate was rejected (${code})`), { code })
}

/** OpenSSL reports only one of a chain's faults, so its code says nothing about the others. */
function isSignedFor(socket: TLSSocket, name: string, ca: string): boolean {
  const leaf = socket.getPeerX509Certificate()
  if (leaf === undefined || checkServerIdentity(name, leaf.toLegacyObject()) !== undefined) return false
  const issuer = authoritiesIn(ca).find((each) => leaf.checkIssued(each) && leaf.verify(each.publicKey))
  return issuer !== undefined && [leaf, issuer].every(({ validTo }) => Date.parse(validTo) > Date.now())
}
