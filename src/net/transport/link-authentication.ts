import { TLSSocket } from 'node:tls'
import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import type { HandshakeRole } from '../identity/handshake.ts'
import type { ClusterSecret } from '../identity/secret.ts'

/**
 * Tracks which secrets the peer of one connection has proven. During a rotation, each end proves the new secret in a
 * ping, so links between members survive while other holders of the old secret are disconnected.
 *
 * A proof covers the sender's role and the TLS session, so it cannot be reflected or relayed.
 */
export class LinkAuthentication {
  readonly #link: Link
  /** Verified later, because the peer may learn a secret before this node does. */
  #proofs: Buffer[] = []

  constructor(link: Link) {
    this.#link = link
    link.socket.on('ping', (data) => {
      if (data.length !== proofBytes && data.length !== 2 * proofBytes) return
      this.#proofs = [Buffer.from(data.subarray(0, proofBytes)), Buffer.from(data.subarray(proofBytes))]
    })
  }

  /** Takes at most two secrets. */
  prove(secrets: readonly ClusterSecret[]): void {
    const { socket, secret: original, role } = this.#link
    if (secrets.every(({ id }) => id === original.id)) return
    const session = this.#session()
    if (session !== null) socket.ping(Buffer.concat(secrets.map((secret) => secret.prove(label(role), [session]))))
  }

  hasProven(secret: ClusterSecret): boolean {
    if (secret.id === this.#link.secret.id) return true
    const session = this.#session()
    const peer = this.#link.role === 'dialer' ? 'acceptor' : 'dialer'
    return session !== null && this.#proofs.some((proof) => secret.verify(proof, label(peer), [session]))
  }

  #session(): Buffer | null {
    const { socket, raw } = this.#link
    if (socket.readyState !== socket.OPEN || !(raw instanceof TLSSocket) || raw.destroyed) return null
    return raw.exportKeyingMaterial(32, 'EXPORTER-Channel-Binding', Buffer.alloc(0))
  }
}

export type Link = {
  readonly role: HandshakeRole
  readonly socket: WebSocket
  /** The socket under the WebSocket. */
  readonly raw: Socket
  /** The secret that the connection was opened with. */
  readonly secret: ClusterSecret
}

const proofBytes = 32

function label(role: HandshakeRole): string {
  return `quorate rotation 1, ${role}`
}
