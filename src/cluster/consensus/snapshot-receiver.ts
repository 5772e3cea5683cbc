import type { ReceivedSnapshot } from '../raft/effects.ts'
import type { Index, Term } from '../raft/entry.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { NodeId } from '../../model/ids.ts'
import { windowBytesMax } from '../../net/flow/delay-window.ts'
import type { SnapshotMessage } from './snapshot-codec.ts'
import type { ConsensusEvents } from './consensus.ts'
import type { MutableCounters } from './status-report.ts'

/**
 * Receives a leader's snapshot. It writes and acknowledges one chunk at a time, resuming from what is on disk, and
 * keeps about `windowBytesMax` of further chunks in memory at most. It notifies Raft once the whole snapshot is
 * durable. A new offer replaces the transfer in progress, and discards a different partial snapshot.
 *
 * A snapshot on the disk may be adopted at the next start. So an offer waits until Raft has found that its sender is of
 * this node's history (raft/histories.ts).
 */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions
  #inbound: Inbound | null = null
  /** An offer that waits for the store, or for Raft. */
  #next: { readonly from: NodeId; readonly offer: Offer } | null = null
  #busy: Promise<void> | undefined

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options
  }

  offered(from: NodeId, offer: Offer): void {
    const { send, term, hasCompared } = this.#options
    if (offer.term < term()) {
      send(from, { kind: 'snapshot-refuse', transfer: offer.transfer, why: `term ${offer.term} is over` })
    } else if (this.#busy !== undefined || !hasCompared(offer.termId)) {
      this.#next = { from, offer }
    } else {
      this.#next = null
      this.#begin(from, offer)
    }
  }

  chunk(from: NodeId, { transfer, offset, bytes }: SnapshotMessage & { kind: 'snapshot-chunk' }): void {
    const inbound = this.#inbound
    if (inbound?.from !== from || inbound.offer.transfer !== transfer || inbound.nextOffset !== offset) return
    if (offset - inbound.offset >= windowBytesMax) return
    inbound.nextOffset += bytes.length
    inbound.queued.push(bytes)
    if (this.#busy === undefined) this.#writeNext()
  }

  /** Takes up an offer that has been waiting. */
  resume(): void {
    const next = this.#next
    this.#next = null
    if (next !== null) this.offered(next.from, next.offer)
  }

  async end(): Promise<void> {
    this.#next = null
    this.#inbound = null
    await this.#busy
  }

  #writeNext(): void {
    const inbound = this.#inbound
    const bytes = inbound?.queued.shift()
    if (inbound === null || bytes === undefined) return
    const { store, send, counters, log } = this.#options
    const { from, offset } = inbound
    const { transfer, snapshot, size } = inbound.offer
    this.#work(async () => {
      const answer = await store.receive(snapshot, { offset, size, bytes })
      if (answer === 'more') return this.#requestChunk(inbound, offset + bytes.length)
      if (answer === 'done') {
        counters.snapshotsReceived += 1
        counters.snapshotBytesReceived += size
        return this.#complete(inbound)
      }
      this.#inbound = null
      log('warn', 'snapshot-damaged', { peer: from, index: snapshot.index, bytes: size })
      send(from, { kind: 'snapshot-refuse', transfer, why: 'it is damaged' })
    })
  }

  #begin(from: NodeId, offer: Offer): void {
    const inbound: Inbound = { from, offer, offset: -1, nextOffset: -1, queued: [] }
    this.#inbound = inbound
    if (offer.snapshot.index <= this.#options.commitIndex()) return this.#complete(inbound)
    this.#work(async () => {
      const { store, hasSpaceFor, send } = this.#options
      const { transfer, snapshot, size } = offer
      const offset = await store.receivedOffset(snapshot, size)
      if (offset >= size) return this.#complete(inbound)
      if (hasSpaceFor(size - offset)) return this.#requestChunk(inbound, offset)
      this.#inbound = null
      const why = `not enough disk space for the remaining ${size - offset} bytes`
      return send(from, { kind: 'snapshot-refuse', transfer, why })
    })
  }

  #requestChunk(inbound: Inbound, offset: number): void {
    const { from, offer } = inbound
    inbound.offset = offset
    inbound.nextOffset = Math.max(inbound.nextOffset, offset)
    this.#options.send(from, { kind: 'snapshot-resume', transfer: offer.transfer, offset })
  }

  /** The snapshot is complete and durable, or this node already has everything that it covers. */
  #complete({ from, offer }: Inbound): void {
    const { send, received, log } = this.#options
    this.#inbound = null
    const { transfer, term, termId, snapshot, size } = offer
    log('info', 'snapshot-received', { peer: from, index: snapshot.index, bytes: size })
    send(from, { kind: 'snapshot-end', transfer })
    received({ from, term, termId, snapshot })
  }

  #work(work: () => Promise<void>): void {
    this.#busy = work().then(
      () => {
        this.#busy = undefined
        this.resume()
        if (this.#busy === undefined) this.#writeNext()
      },
      (error: unknown) => this.#options.failed(error),
    )
  }
}

export type SnapshotReceiverOptions = {
  readonly store: SnapshotStore
  readonly send: (to: NodeId, message: SnapshotMessage) => void
  readonly term: () => Term
  readonly commitIndex: () => Index
  readonly hasCompared: (termId: number | undefined) => boolean
  readonly received: (received: ReceivedSnapshot) => void
  /** Whether the disk has space for this many bytes. */
  readonly hasSpaceFor: (bytes: number) => boolean
  readonly failed: (error: unknown) => void
  readonly counters: MutableCounters
  readonly log: ConsensusEvents['log']
}

type Offer = SnapshotMessage & { readonly kind: 'snapshot-offer' }

/** Both offsets are -1 before the first request. */
type Inbound = {
  readonly from: NodeId
  readonly offer: Offer
  /** What lies before it is on disk. */
  offset: number
  /** What lies before it has arrived. */
  nextOffset: number
  /** The chunks that wait for the disk, in order. */
  readonly queued: Uint8Array[]
}
