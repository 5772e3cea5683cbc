/**
 * A CA that was made while the clock was ahead is not valid yet once the clock is corrected, so every client rejects the
 * node, including the command that would replace that CA. That command therefore ignores the start date, but only on a
 * connection that never leaves the machine. The signature, the name and the expiry are still checked.
 *
 * Node.js cannot leave out one check. So the connection is made with `rejectUnauthorized: false`, and is destroyed
 * before anything is sent unless it passes the checks here.
 */
import { networkInterfaces } from 'node:os'
import { checkServerIdentity, type TLSSocket } from 'node:tls'
import { buildConnector } from 'undici'
import { isLoopbackHost } from '../../model/addresses.ts'
import type { Connector } from './direct-connection.ts'
import { authoritiesIn } from './trust.ts'

const notYetValid = 'CERT_NOT_YET_VALID'

/** Whether a request of the API client has failed because a certificate is not valid yet. */
export function isFutureCertificateError(error: unknown): error is Error {
  return error instanceof Error && (error.cause as NodeJS.ErrnoException | undefined)?.code === notYetValid
}

/**
 * Connects to the target's port on this machine, whatever its host is, because a node behind NAT does not have the address
 * that it advertises. The certificate must still be valid for `name`.
 */
export function connectorForThisMachine(options: buildConnector.BuildOptions, name: string, ca: string): Connector {
  const connect = buildConnector({
    ...options,
    // A resumed session shows no certificate.
    maxCachedSessions: 0,
    rejectUnauthorized: false,
    checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
  }) as Connector
  return (target, done) =>
    connect({ ...target, hostname: isOwnAddress(target.hostname) ? target.hostname : '127.0.0.1' }, (error, socket) => {
      if (error !== null) return done(error, null)
      const rejection = rejectionOf(socket as TLSSocket, name, ca)
      if (rejection === null) return done(null, socket)
      socket.destroy()
      return done(rejection, null)
    })
}

function rejectionOf(socket: TLSSocket, name: string, ca: string): Error | null {
  if (socket.authorized) return null
  const code = String(socket.authorizationError)
  const { remoteAddress = '', localAddress } = socket
  const isOnThisMachine = isLoopbackHost(remoteAddress) || remoteAddress === localAddress
  if (code === notYetValid && isOnThisMachine && isSignedFor(socket, name, ca)) return null
  return Object.assign(new Error(`its certificate was rejected (${code})`), { code })
}

function isOwnAddress(host: string): boolean {
  if (isLoopbackHost(host)) return true
  return Object.values(networkInterfaces()).some((each = []) => each.some(({ address }) => address === host))
}

/** OpenSSL reports only one of a chain's faults, so its code says nothing about the others. */
function isSignedFor(socket: TLSSocket, name: string, ca: string): boolean {
  const leaf = socket.getPeerX509Certificate()
  if (leaf === undefined || checkServerIdentity(name, leaf.toLegacyObject()) !== undefined) return false
  const issuer = authoritiesIn(ca).find((each) => leaf.checkIssued(each) && leaf.verify(each.publicKey))
  return issuer !== undefined && [leaf, issuer].every(({ validTo }) => Date.parse(validTo) > Date.now())
}
