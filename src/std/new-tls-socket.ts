import type { Duplex } from 'node:stream'

/**
 * Node.js 26 fails an HTTP request whose socket has unread bytes, because on an idle socket those are a stray response.
 * But if TLS has just begun on an open connection, they are the server's handshake. So this skips the socket's first
 * check, for which Node.js has no option. A later request is checked as usual.
 */
export function asNewTlsSocket<Socket extends Duplex>(socket: Socket): Socket {
  const handle = (socket as { _handle?: { hasPendingRead?: () => boolean } | null })._handle
  if (handle?.hasPendingRead === undefined) return socket
  handle.hasPendingRead = () => {
    delete handle.hasPendingRead
    return false
  }
  return socket
}
