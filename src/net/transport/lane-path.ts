/** How a connection reaches its peer. The dialer says so in the headers of its WebSocket upgrade, inside TLS. */
import type { IncomingHttpHeaders } from 'node:http'
import { isNodeId, type NodeId } from '../../model/ids.ts'

export type LanePath = {
  /** Null for a direct connection. */
  readonly relay: NodeId | null
  /** It takes over an open lane from a relayed connection. */
  readonly isMove: boolean
}

export const directPath: LanePath = { relay: null, isMove: false }

const relayHeader = 'quorate-relay'
const moveHeader = 'quorate-move'

export function headersOfPath({ relay, isMove }: LanePath): Record<string, string> {
  return { ...(relay !== null && { [relayHeader]: relay }), ...(isMove && { [moveHeader]: '1' }) }
}

export function pathOfHeaders(headers: IncomingHttpHeaders): LanePath {
  const relay = headers[relayHeader]
  if (typeof relay === 'string' && isNodeId(relay)) return { relay, isMove: false }
  return { relay: null, isMove: moveHeader in headers }
}
