import { setMaxListeners } from 'node:events'
import { ApiClient } from '../../api/client/client.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { clusterOver } from './cluster.ts'
import type { ConnectOptions, RemoteCluster } from './types.ts'

/**
 * Returns the operations of a remote cluster. It connects on first use, and fails over between the URLs.
 *
 * @example
 * const cluster = connect(['https://10.0.0.1:6270', 'https://10.0.0.2:6270'], {
 *   apiKey: process.env['QUORATE_API_KEY'],
 *   ca: await readFile('ca.pem', 'utf8'),
 * })
 * console.log((await cluster.status()).verdict.summary)
 * await cluster.close()
 */
export function connect(urls: string | readonly string[], options: ConnectOptions = {}): RemoteCluster {
  const closed = new AbortController()
  setMaxListeners(0, closed.signal)
  const client = new ApiClient({ ...options, urls })
  const cluster = clusterOver({
    async call(operation, input, given) {
      if (closed.signal.aborted) throw new OperatingError('stopped', 'the connection is closed')
      // Tools and workflows have timeouts of their own, which may be hours.
      return client.call(operation, input, { ...given, ...(operation.permission === 'use' && { waitMs: 0 }) })
    },
    stream: (operation, input, signal) => client.stream(operation, input, { signal }),
    failed: (error) => process.emitWarning(error),
    closed: closed.signal,
  })
  return {
    ...cluster,
    async close() {
      closed.abort()
      await client.close()
    },
  }
}
