import type { Clock } from '../../std/clock.ts'
import type { LogStore } from '../storage/log-store.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { AdmitPeer, PeerHello, Transport } from '../../net/transport/transport.ts'
import type { ClusterId } from '../../model/ids.ts'
import type { RelayPolicy } from '../../net/transport/relay/ports.ts'

/** The loop's external dependencies: disk, network, time and randomness. */
export type ConsensusPorts = {
  readonly store: LogStore
  readonly snapshots: SnapshotStore
  readonly makeTransport: (link: {
    hello: () => PeerHello
    admit: AdmitPeer
    checkHistory: AdmitPeer
    relayPolicy: RelayPolicy
    frameRejected: () => void
  }) => Transport
  readonly clock: Clock
  /** Runs the callback after pending I/O has been read, like `setImmediate`. */
  readonly afterIo: (run: () => void) => void
  /** Seeds Raft's random numbers. */
  readonly seed: number
  /** Random id of this process. */
  readonly boot: string
  /** The cluster id to use if this node proposes the bootstrap. */
  readonly newClusterId: ClusterId
  /** Free space on the data directory's disk. */
  readonly freeBytes: () => Promise<number>
}
