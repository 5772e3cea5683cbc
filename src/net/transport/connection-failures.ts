/** Reports a transport's refused and failed connections, and decides whether a refusal is fatal to this node. */
import { wrongSecret } from '../identity/handshake.ts'
import type { HandshakeEnd } from '../identity/handshake.ts'
import type { PeerHello } from '../../model/cluster/handshake.ts'
import { DuplicateRefusals } from './duplicates.ts'
import type { LaneConnection } from './lane-connection.ts'
import { RefusalReports } from './refusal-reports.ts'
import type { TransportEvents } from './transport.ts'
import type { WebSocketTransportOptions } from './websocket-transport.ts'

type Options = Pick<WebSocketTransportOptions, 'hello' | 'log' | 'clock' | 'backoff' | 'handshakeTimeoutMs'>

export class ConnectionFailures {
  readonly #options: Options
  readonly #events: () => TransportEvents | null
  readonly #duplicateRefusals: DuplicateRefusals
  readonly #refusals = new RefusalReports()

  constructor(options: Options, events: () => TransportEvents | null) {
    this.#options = options
    this.#events = events
    // If this process has had a link and is then refused as a duplicate, it gets the time for one more dial.
    this.#duplicateRefusals = new DuplicateRefusals(options.clock, options.backoff.maxMs + options.handshakeTimeoutMs)
  }

  refused({ address, role }: Pick<LaneConnection, 'address' | 'role'>, end: Refused): void {
    const peer = end.node
    const { code } = end.error
    if (end.by === 'peer' && peer !== null && (code === 'denied' || code === 'removed'))
      this.#events()?.denied?.(peer, end.clusterId, code === 'removed')
    if (code === 'history-diverged' && end.hello !== undefined) this.#events()?.otherHistory?.(end.hello)
    // An incoming connection's port changes with every attempt, so identify it by node id or host.
    const from = role === 'dialer' ? address : (peer ?? address.slice(0, address.lastIndexOf(':')))
    const emit = (fatal: boolean): void => {
      const report = this.#refusals.report({ from, address, role, peer, error: end.error, fatal })
      if (report !== null) this.#events()?.refused(report)
    }
    // Two processes with one id that meet each other agree on which of them stops.
    const isByThirdNode = peer !== null && peer !== this.#options.hello().node
    const isCalledDuplicate = end.fatal && end.error.code === 'duplicate-node' && isByThirdNode
    emit(isCalledDuplicate ? !this.#duplicateRefusals.tolerates(peer, () => emit(true)) : end.fatal)
  }

  /** Logs a failure once until it changes. */
  failed(connection: LaneConnection, failure: Error): void {
    const { address, lane } = connection
    if (this.#refusals.isNew(`${address} ${lane}`, `${failure.name} ${failure.message}`)) {
      this.#options.log.info('connection-failed', { address, lane, error: failure })
    }
  }

  /** The listener has closed an unauthenticated connection to free capacity for another. */
  evicted(limit: number): void {
    if (this.#refusals.isNew(unauthenticated, 'too many')) this.#options.log.warn('strangers-turned-away', { limit })
  }

  /** After a success, the next failure is reported again. */
  opened(connection: LaneConnection, peer: PeerHello): void {
    this.#refusals.forget(connection.role === 'dialer' ? connection.address : peer.node)
    this.#refusals.forget(`${connection.address} ${connection.lane}`)
    this.#refusals.forget(unauthenticated)
    this.#duplicateRefusals.admitted(peer.node)
  }

  forget(address: string): void {
    this.#refusals.forget(address)
  }

  stop(): void {
    this.#duplicateRefusals.stop()
  }
}

type Refused = HandshakeEnd & { why: 'refused' }

export function keyRefusal(by: Refused['by']): Refused {
  return { why: 'refused', by, error: wrongSecret(), node: null, clusterId: null, fatal: false }
}

/** The RefusalReports key for all unauthenticated connections. */
const unauthenticated = 'strangers'
