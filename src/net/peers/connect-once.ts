import { connect } from 'node:net'

/** Opens a TCP connection and closes it at once. Resolves to this machine's address on it, or to why it failed. */
export function connectOnce(
  host: string,
  port: number,
  timeoutMs: number,
): Promise<{ from: string } | { failure: string }> {
  const socket = connect({ host, port, timeout: timeoutMs })
  return new Promise<{ from: string } | { failure: string }>((resolve) => {
    socket.once('connect', () => resolve({ from: socket.localAddress ?? '' }))
    socket.once('timeout', () => resolve({ failure: 'no answer' }))
    socket.once('error', (error: NodeJS.ErrnoException) => resolve({ failure: error.code ?? error.message }))
  }).finally(() => socket.destroy())
}
