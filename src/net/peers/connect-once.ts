import { connect } from 'node:net'
import type { Address } from '../../model/addresses.ts'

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

/** Whether a node listens there for other nodes. Every release answers a plain request with "426 Upgrade Required". */
export function isPeerListener({ host, port }: Address, timeoutMs: number): Promise<boolean> {
  const socket = connect({ host, port, timeout: timeoutMs })
  socket.write('GET / HTTP/1.0\r\n\r\n')
  return new Promise<boolean>((resolve) => {
    socket.once('data', (data: Buffer) => resolve(data.toString('latin1').startsWith('HTTP/1.1 426 ')))
    for (const event of ['timeout', 'error', 'close']) socket.once(event, () => resolve(false))
  }).finally(() => socket.destroy())
}
