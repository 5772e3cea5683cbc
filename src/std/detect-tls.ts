import type { Socket } from 'node:net'

/**
 * Reports whether a new connection starts with a TLS handshake. The socket is left paused, with all its bytes unread.
 */
export function detectTls(socket: Socket, detected: (isTls: boolean) => void): void {
  socket.once('data', (bytes: Buffer) => {
    socket.pause().unshift(bytes)
    detected(bytes[0] === handshakeRecordType)
  })
}

const handshakeRecordType = 22
