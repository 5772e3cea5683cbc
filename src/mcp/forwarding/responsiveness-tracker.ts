/**
 * Tracks which peers are not responding (see `LinkResponsiveness`). Calls and workflow steps for such a peer wait here
 * unsent, and continue in their order of arrival. This class never closes a link. If the link closes, the wait goes on
 * for as long as a call in flight would wait for a new link. So a peer is never given up sooner than `LinkTimeouts`
 * says.
 */
import type { NodeId } from '../../model/ids.ts'
import { callsLane } from '../../net/peers/lane-sender.ts'
import { LinkResponsiveness } from '../../net/flow/link-responsiveness.ts'
import type { Transport } from '../../net/transport/transport.ts'
import type { Clock } from '../../std/clock.ts'
import type { PeerResponsiveness, PeerWait, PeerWaitEnd } from '../calls/peer-responsiveness.ts'
import { LinkWaits, type LinkWaitsOptions } from './link-waits.ts'

export type ResponsivenessTrackerOptions = LinkWaitsOptions & {
  readonly transport: Pick<Transport, 'probe'>
  readonly clock: Clock
  /** The peer has answered a ping in this time. */
  readonly measured?: (peer: NodeId, roundTripMs: number) => void
  /** Whether the peer is so far away that `ask` should call `keepWarm` on its link. Default: no peer is. */
  readonly isFar?: (peer: NodeId) => boolean
}

type Waiter = PeerWait & { readonly peer: NodeId; readonly ended: AbortController; end(how: PeerWaitEnd): void }

const allowanceMinMs = 25
const remeasureMs = 1000
/** Bounds a ping and a wait. A silent link is given up much sooner, so only a clogged one takes this long. */
const waitMaxMs = 60_000

export class ResponsivenessTracker implements PeerResponsiveness {
  readonly #options: ResponsivenessTrackerOptions
  readonly #links = new Map<NodeId, LinkResponsiveness>()
  readonly #waiters = new Set<Waiter>()
  /** All who ask a peer share one ping and its answer. */
  readonly #asks = new Map<NodeId, PromiseWithResolvers<boolean>>()
  readonly #reconnects: LinkWaits

  constructor(options: ResponsivenessTrackerOptions) {
    this.#options = options
    this.#reconnects = new LinkWaits(options)
  }

  isUnresponsive(peer: NodeId): boolean {
    return this.#links.get(peer)?.isUnresponsive === true
  }

  expectAnswer(peer: NodeId): void {
    this.#links.get(peer)?.expectAnswer()
  }

  heard(peer: NodeId): void {
    this.#links.get(peer)?.heard()
  }

  ask(peer: NodeId): Promise<boolean> | null {
    const link = this.#links.get(peer)
    if (this.#options.isFar?.(peer) === true) link?.keepWarm()
    if (link?.isQuiet !== true) return null
    if (link.isUnresponsive) return Promise.resolve(false)
    const answer = this.#asks.get(peer) ?? Promise.withResolvers<boolean>()
    this.#asks.set(peer, answer)
    link.ask()
    return answer.promise
  }

  wait(peer: NodeId, wait: PeerWait): Promise<PeerWaitEnd> {
    const { signal, limitMs } = wait
    if (signal?.aborted === true) return Promise.resolve('cancelled')
    return new Promise((resolve) => {
      const end = (how: PeerWaitEnd): void => {
        if (!this.#waiters.delete(waiter)) return
        timer.cancel()
        signal?.removeEventListener('abort', cancel)
        waiter.ended.abort()
        resolve(how)
      }
      const cancel = (): void => end('cancelled')
      const waiter: Waiter = { ...wait, peer, ended: new AbortController(), end }
      const timer = this.#options.clock.after(Math.max(0, Math.min(limitMs, waitMaxMs)), () => end('timed-out'))
      signal?.addEventListener('abort', cancel)
      this.#waiters.add(waiter)
    })
  }

  peerOpened(peer: NodeId): void {
    const { transport, clock } = this.#options
    const link = new LinkResponsiveness({
      clock,
      allowanceMinMs,
      remeasureMs,
      ping: (ended) => (transport.probe ? transport.probe(peer, callsLane, waitMaxMs, ended) : ended(false)),
      cleared: () => this.#release(peer),
      measured: (ms) => this.#options.measured?.(peer, ms),
      unresponsive: () => this.#endAsk(peer, false),
    })
    this.#links.get(peer)?.stop()
    this.#links.set(peer, link)
    link.calibrate()
    this.#release(peer)
  }

  peerClosed(peer: NodeId): void {
    this.#links.get(peer)?.stop()
    this.#links.delete(peer)
    this.#endAsk(peer, false)
    for (const waiter of this.#waiters) if (waiter.peer === peer) void this.#awaitReconnect(waiter)
  }

  stop(): void {
    for (const link of this.#links.values()) link.stop()
    for (const peer of this.#asks.keys()) this.#endAsk(peer, false)
    for (const waiter of this.#waiters) waiter.end('given-up')
  }

  async #awaitReconnect(waiter: Waiter): Promise<void> {
    const { peer, ended, reconnectMs } = waiter
    const limitMs = (): number => reconnectMs ?? this.#options.linkWaitMs(peer)
    await this.#reconnects.wait(peer, { cancelled: ended.signal, left: null }, limitMs)
    waiter.end('given-up')
  }

  #endAsk(peer: NodeId, isAnswered: boolean): void {
    this.#asks.get(peer)?.resolve(isAnswered)
    this.#asks.delete(peer)
  }

  #release(peer: NodeId): void {
    this.#endAsk(peer, true)
    for (const waiter of this.#waiters)
      if (waiter.peer === peer || waiter.alternatives?.includes(peer) === true) waiter.end('answered')
  }
}
