/** How calls and workflow steps wait, unsent, for a peer that has fallen silent. See `net/flow/link-responsiveness.ts`. */
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'

export type PeerResponsiveness = {
  isUnresponsive(peer: NodeId): boolean
  /**
   * Null if the peer has just been heard, or has no link. Otherwise pings it, and resolves with true when it answers, or
   * with false when it stops responding or its link closes.
   */
  ask(peer: NodeId): Promise<boolean> | null
  /** Only for a peer that is not responding. */
  wait(peer: NodeId, wait: PeerWait): Promise<PeerWaitEnd>
}

export type PeerWait = {
  readonly limitMs: number
  readonly signal?: AbortSignal
  /** Other peers that would do as well. The wait also ends when one of them answers again. */
  readonly alternatives?: readonly NodeId[]
  /** How long to wait for a new link if this one closes. Default: as long as a call in flight. */
  readonly reconnectMs?: number
}

export type PeerWaitEnd = 'answered' | 'given-up' | 'timed-out' | 'cancelled'

export function silentPeerError(peer: NodeId): OperatingError {
  const message = `node ${peer} did not answer in time, so the call was not sent; try again`
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: 1000 })
}
