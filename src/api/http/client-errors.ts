/**
 * Answers requests that break a limit of the HTTP parser, as Node.js would. The one difference is that an upload may outlast the
 * request timeout, for as long as it makes progress.
 */
import { STATUS_CODES, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'

const uploads = new WeakMap<Duplex, IncomingMessage>()

/** What an upload must advance in each further period of the timeout. */
const progressBytesMin = 64 * 1024

const timedOut = 'ERR_HTTP_REQUEST_TIMEOUT'
const statuses: Readonly<Record<string, number>> = {
  [timedOut]: 408,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: 413,
  HPE_HEADER_OVERFLOW: 431,
}

/** Call it only for a caller that may use the route. */
export function markUpload(incoming: IncomingMessage): void {
  uploads.set(incoming.socket, incoming)
}

export function onClientError(error: NodeJS.ErrnoException, socket: Duplex, requestTimeoutMs: number): void {
  const upload = error.code === timedOut ? uploads.get(socket) : undefined
  if (upload === undefined || upload.complete) return refuse(error, socket)
  // Node.js reports each request only once.
  const check = (readBefore: number): void => {
    if (upload.complete || socket.destroyed) return
    const { bytesRead } = socket as Socket
    if (bytesRead - readBefore < progressBytesMin) refuse(error, socket)
    else setTimeout(check, requestTimeoutMs, bytesRead).unref()
  }
  check(0)
}

function refuse(error: NodeJS.ErrnoException, socket: Duplex): void {
  const status = statuses[error.code ?? ''] ?? 400
  // No public property leads from a socket to the response that is being written to it.
  const response = Reflect.get(socket, '_httpMessage') as ServerResponse | null | undefined
  if (socket.writable && response?.headersSent !== true)
    socket.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\n\r\n`)
  socket.destroy(error)
}
