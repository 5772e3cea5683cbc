import type { Clock, Timer } from '../../std/clock.ts'
import type { MemberProgress, SnapshotMeta } from '../raft/effects.ts'
import type { Term } from '../raft/entry.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { NodeId } from '../../model/ids.ts'
import { DelayWindow, type SentPart } from '../../net/flow/delay-window.ts'
import type { SnapshotMessage } from './snapshot-codec.ts'
import type { ConsensusEvents } from './consensus.ts'
import type { MutableCounters } from './status-report.ts'
import { snapshotBytesPerSecond, snapshotChunkBytes, snapshotFailTimeouts, snapshotOfferTimeouts } from './limits.ts'

/**
 * Sends snapshots, at most one per peer. The receiver acknowledges each chunk, and a window of them may be in
 * flight. All transfers share one rate limit. After a lost message or a broken connection the offer is repeated, and
 * the receiver replies with its offset. A transfer that stalls for too long is reported to Raft as failed.
 */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions
  readonly #outbound = new Map<NodeId, Outbound>()
  #transfers = 0
  #ticks = 0
  /** Monotonic time at which the rate limit allows the next chunk. */
  #freeAtMs = -Infinity

  constructor(options: SnapshotSenderOptions) {
    this.#options = options
  }

  /** The snapshots that are being sent. */
  get snapshots(): readonly SnapshotMeta[] {
    return [...this.#outbound.values()].map(({ snapshot }) => snapshot)
  }

  send(peer: NodeId, term: Term, snapshot: SnapshotMeta, termId?: number): void {
    this.#drop(peer)
    const outbound: Outbound = {
      peer,
      term,
      termId,
      snapshot,
      size: 0,
      transfer: 0,
      state: 'offered',
      progressAtTick: this.#ticks,
      messageAtTick: this.#ticks,
      flow: null,
    }
    this.#outbound.set(peer, outbound)
    void this.#reading(outbound, async () => {
      const { size } = await this.#options.store.readChunk(snapshot, 0, 0)
      outbound.size = size
      if (this.#isCurrent(outbound)) this.#offer(outbound)
    })
  }

  received(peer: NodeId, message: Exclude<SnapshotMessage, { kind: 'snapshot-offer' | 'snapshot-chunk' }>): void {
    const outbound = this.#outbound.get(peer)
    if (outbound === undefined || outbound.transfer !== message.transfer || outbound.state === 'failed') return
    outbound.messageAtTick = this.#ticks
    switch (message.kind) {
      case 'snapshot-resume':
        if (outbound.state !== 'offered' || message.offset >= outbound.size) return undefined
        outbound.progressAtTick = this.#ticks
        return this.#resume(outbound, message.offset)
      case 'snapshot-end':
        this.#endFlow(outbound)
        outbound.state = 'delivered'
        outbound.progressAtTick = this.#ticks
        this.#options.counters.snapshotsSent += 1
        this.#options.counters.snapshotBytesSent += outbound.size
        this.#options.log('info', 'snapshot-sent', { peer, index: outbound.snapshot.index, bytes: outbound.size })
        return undefined
      case 'snapshot-refuse':
        return this.#fail(outbound, message.why)
    }
  }

  /** Resumes a transfer on the new connection. */
  laneOpened(peer: NodeId): void {
    const outbound = this.#outbound.get(peer)
    if (outbound?.state === 'offered') this.#offerAgain(outbound)
  }

  tick(): void {
    this.#ticks += 1
    const { electionTicks, progressOf, failed } = this.#options
    for (const outbound of this.#outbound.values()) {
      const { peer, snapshot, state } = outbound
      const silentTicks = this.#ticks - outbound.messageAtTick
      if (progressOf(peer)?.state !== 'snapshot') this.#drop(peer)
      else if (state === 'failed' && this.#ticks - outbound.progressAtTick > electionTicks) {
        this.#drop(peer)
        failed(peer)
      } else if (state !== 'failed' && this.#ticks - outbound.progressAtTick > snapshotFailTimeouts * electionTicks)
        this.#fail(
          outbound,
          `the transfer of snapshot ${snapshot.index} stalled for ${snapshotFailTimeouts} election timeouts`,
        )
      else if (this.#awaitsReceiver(outbound) && silentTicks > snapshotOfferTimeouts * electionTicks)
        this.#offerAgain(outbound)
    }
  }

  end(): void {
    for (const peer of this.#outbound.keys()) this.#drop(peer)
  }

  #awaitsReceiver({ state, flow }: Outbound): boolean {
    return state === 'offered' && (flow?.reading ?? null) === null
  }

  /** Does nothing until the snapshot's size has been read. */
  #offerAgain(outbound: Outbound): void {
    if (outbound.size > 0) this.#offer(outbound)
  }

  #offer(outbound: Outbound): void {
    const { peer, term, termId, snapshot, size } = outbound
    this.#endFlow(outbound)
    outbound.transfer = this.#transfers += 1
    outbound.messageAtTick = this.#ticks
    this.#options.send(peer, { kind: 'snapshot-offer', transfer: outbound.transfer, term, termId, snapshot, size })
  }

  #resume(outbound: Outbound, offset: number): void {
    const { clock } = this.#options
    const flow = (outbound.flow ??= {
      window: new DelayWindow(clock),
      inFlight: [],
      firstOffset: offset,
      nextOffset: offset,
      reading: null,
    })
    for (let first = flow.inFlight[0]; first !== undefined && first.end <= offset; first = flow.inFlight[0]) {
      flow.inFlight.shift()
      flow.window.acknowledged(first.part)
    }
    this.#sendChunk(outbound, flow)
  }

  /** Sends the next chunk if there is space for it, and then goes on. */
  #sendChunk(outbound: Outbound, flow: Flow): void {
    const { store, clock, send } = this.#options
    const { peer, snapshot, size, transfer } = outbound
    const { window, inFlight, nextOffset: offset } = flow
    const hasCapacity = inFlight.length === 0 || window.isOpen
    if (!hasCapacity || flow.reading !== null || offset >= size) return
    const now = clock.monotonic()
    const waitMs = Math.max(0, this.#freeAtMs - now)
    const bytesToCome = Math.min(snapshotChunkBytes, size - offset)
    this.#freeAtMs = Math.max(now, this.#freeAtMs) + (bytesToCome * 1000) / snapshotBytesPerSecond
    flow.reading = clock.after(waitMs, () => {
      void this.#reading(outbound, async () => {
        const { bytes } = await store.readChunk(snapshot, offset, snapshotChunkBytes)
        if (outbound.flow !== flow) return
        flow.reading = null
        flow.nextOffset = offset + bytes.length
        inFlight.push({ end: flow.nextOffset, part: window.sent(bytes.length) })
        // If the chunk is lost, the receiver's response to the next offer restores the offset.
        outbound.messageAtTick = this.#ticks
        send(peer, { kind: 'snapshot-chunk', transfer, offset, bytes })
        // The first chunk goes alone. On a very slow link, two would look like a stall.
        if (offset > flow.firstOffset) this.#sendChunk(outbound, flow)
      })
    })
  }

  async #reading(outbound: Outbound, work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (this.#isCurrent(outbound)) this.#fail(outbound, error)
    }
  }

  /** Raft is notified after a delay, because it may retry immediately. */
  #fail(outbound: Outbound, why: unknown): void {
    const { peer, snapshot } = outbound
    this.#endFlow(outbound)
    outbound.state = 'failed'
    outbound.progressAtTick = this.#ticks
    this.#options.log('warn', 'snapshot-not-sent', { peer, index: snapshot.index, why })
  }

  #endFlow(outbound: Outbound): void {
    outbound.flow?.reading?.cancel()
    outbound.flow = null
  }

  #isCurrent(outbound: Outbound): boolean {
    return this.#outbound.get(outbound.peer) === outbound
  }

  #drop(peer: NodeId): void {
    const outbound = this.#outbound.get(peer)
    if (outbound !== undefined) this.#endFlow(outbound)
    this.#outbound.delete(peer)
  }
}

export type SnapshotSenderOptions = {
  readonly store: SnapshotStore
  readonly clock: Clock
  readonly electionTicks: number
  readonly send: (to: NodeId, message: SnapshotMessage) => void
  /** The leader's replication progress for the member. */
  readonly progressOf: (peer: NodeId) => MemberProgress | undefined
  readonly failed: (peer: NodeId) => void
  readonly counters: MutableCounters
  readonly log: ConsensusEvents['log']
}

type Outbound = {
  readonly peer: NodeId
  readonly term: Term
  readonly termId: number | undefined
  readonly snapshot: SnapshotMeta
  /** Size of the stored snapshot, or 0 until it has been read. */
  size: number
  /** The id of the latest offer. */
  transfer: number
  /** `offered` awaits the receiver, and `delivered` awaits Raft. `failed` is about to be reported to Raft. */
  state: 'offered' | 'delivered' | 'failed'
  /** Ticks of the last progress, and of the last message in either direction. */
  progressAtTick: number
  messageAtTick: number
  /** Set once the receiver has answered the latest offer. */
  flow: Flow | null
}

type Flow = {
  readonly window: DelayWindow
  /** Oldest first, each with the offset that acknowledges it. */
  readonly inFlight: { readonly end: number; readonly part: SentPart }[]
  readonly firstOffset: number
  nextOffset: number
  /** Set while a chunk waits for the rate limit or the disk. */
  reading: Timer | null
}
