/** The sockets of a node's main thread. Consensus has its own, and servers are reached through `programs`. */
import { createServer } from 'node:http'
import type { HttpListenerOptions } from '../api/http/http-listener.ts'
import { machineInterfaces } from '../features/cluster/address/interfaces.ts'
import { connectOnce } from '../net/peers/connect-once.ts'
import { postJoin } from '../net/peers/join-post.ts'
import type { FetchJson } from '../features/security/access/issuer-metadata.ts'
import type { Transport } from '../net/transport/transport.ts'
import type { WebSocketTransport, WebSocketTransportOptions } from '../net/transport/websocket-transport.ts'

export type Network = {
  readonly createServer: HttpListenerOptions['createServer']
  readonly postJoin: typeof postJoin
  /** Whether a joining machine accepts a connection on this port. */
  readonly canConnect: (host: string, port: number) => Promise<boolean>
  /** The machine's network interfaces. Null if the system does not tell. */
  readonly interfaces: typeof machineInterfaces
  /** Fetches a document of a token issuer. */
  readonly fetchJson: FetchJson
  readonly peerTransport: (
    options: WebSocketTransportOptions,
  ) => Promise<Transport & Pick<WebSocketTransport, 'counters' | 'isDialing' | 'setSecrets'>>
}

/** Covers one lost SYN, which TCP repeats after a second. */
const connectMs = 2000

export const realNetwork: Network = {
  createServer,
  postJoin,
  interfaces: machineInterfaces,
  canConnect: async (host, port) => 'from' in (await connectOnce(host, port, connectMs)),
  fetchJson: async (...request) =>
    (await import('../features/security/access/issuer-metadata.ts')).fetchJson(...request),
  // The transport loads with the node's services, while consensus starts.
  peerTransport: async (options) => new (await import('./services.ts')).WebSocketTransport(options),
}
