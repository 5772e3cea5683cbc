import { frameHeaderBytes } from './frame.ts'

/** The limits of one lane. Sizes are in bytes of whole frames. */
export type LaneLimits = {
  /** `send` refuses a larger frame, and a receiver closes the connection on one. */
  readonly frameBytesMax: number
  /** `send` returns false while the socket's send buffer holds more than this. */
  readonly sendBufferBytesMax: number
  /** While this lane is unused, the named lane's traffic shows that the peer is alive. */
  readonly livenessLane?: string
}

const MiB = 1024 * 1024

/** Maximum size of a snapshot chunk, and of a whole snapshot. */
export const snapshotChunkBytesMax = 1 * MiB
export const snapshotBytesMax = 1024 * MiB

/**
 * - `ctl` carries latency-sensitive messages: votes, heartbeats, acknowledgements, reads and bootstrap.
 * - `log` carries append requests and proposals. A frame holds up to 1 MiB of entries plus one entry of up to 2 MiB.
 * - `bulk` carries snapshots, one chunk per frame. Its send buffer fits the widest window (`flow/delay-window.ts`).
 */
export const raftLanes = {
  ctl: { frameBytesMax: 4 * MiB, sendBufferBytesMax: 4 * MiB },
  log: { frameBytesMax: 4 * MiB, sendBufferBytesMax: 4 * MiB, livenessLane: 'ctl' },
  bulk: { frameBytesMax: snapshotChunkBytesMax + 64 * 1024, sendBufferBytesMax: 8 * MiB, livenessLane: 'ctl' },
} as const satisfies Record<string, LaneLimits>

/**
 * `calls` carries forwarded calls and their responses. `gossip` has a small send buffer, because a delayed message is
 * worth less than the next one.
 */
export const peerLanes = {
  calls: { frameBytesMax: 16 * MiB, sendBufferBytesMax: 32 * MiB },
  gossip: { frameBytesMax: 64 * 1024, sendBufferBytesMax: 256 * 1024, livenessLane: 'calls' },
} as const satisfies Record<string, LaneLimits>

/**
 * Flow control window: the characters of one call's events that may be unacknowledged. The receiver acknowledges every
 * half window, so changing this needs a new wire version.
 */
export const callWindowChars = MiB

export function payloadBytesMax(limits: LaneLimits): number {
  return limits.frameBytesMax - frameHeaderBytes
}
