/**
 * Asks other nodes to store this node's blobs, and waits for as long as data flows to them. Data of any blob counts as
 * progress, because a copy may be queued behind others. If a node dies or freezes, the wait ends when its link closes.
 */
import type { NodeId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../net/peers/rpc.ts'
import type { Clock } from '../std/clock.ts'
import { pause } from '../std/pause.ts'
import { partBytes } from './files.ts'
import type { BlobKey, StoredBlob } from './keys.ts'

/** Asks a node to fetch a blob from the requester. The wire label was released when only workflows had blobs. */
export const copyBlob: RpcMethod<StoredBlob, null> = { name: 'workflows.copy-blob' }
/** The key, a line feed and the content. */
export const storeBlob: RpcMethod<Uint8Array, null> = { name: 'blobs.store' }

/** `readAt` is when the peer last asked for a part beyond all earlier ones. */
type Copy = { readonly peer: NodeId; readonly key: BlobKey; offset: number; readAt: number }

export const copyMsMax = 24 * 3_600_000
const retryMs = 500

export class Uploads {
  readonly #rpc: Rpc
  readonly #clock: Clock
  readonly #progressAt = new Map<NodeId, number>()
  readonly #largeCopies = new Set<Copy>()
  readonly #stopped = new AbortController()

  constructor({ rpc, clock }: { readonly rpc: Rpc; readonly clock: Clock }) {
    this.#rpc = rpc
    this.#clock = clock
  }

  /** Notes that a peer has read a part. Returns whether this node waits for that copy. */
  served(peer: NodeId, key: BlobKey, offset: number): boolean {
    const now = this.#clock.monotonic()
    this.#progressAt.set(peer, now)
    const advanced = [...this.#largeCopies].filter(
      (copy) => copy.peer === peer && copy.key === key && copy.offset < offset,
    )
    for (const copy of advanced) Object.assign(copy, { offset, readAt: now })
    return advanced.length > 0
  }

  send(peer: NodeId, message: Uint8Array, idleMs: number): Promise<void> {
    return this.#request(peer, storeBlob, message, idleMs)
  }

  /** A copy that a broken link interrupts is asked for again, and the peer then continues it. */
  async copy(peer: NodeId, blob: StoredBlob, idleMs: number): Promise<void> {
    const clock = this.#clock
    const { signal } = this.#stopped
    const copy: Copy = { peer, key: blob.key, offset: -1, readAt: -Infinity }
    if (blob.bytes > partBytes) this.#largeCopies.add(copy)
    try {
      for (;;)
        try {
          return await this.#request(peer, copyBlob, blob, idleMs)
        } catch (error) {
          const wasFlowing = clock.monotonic() - copy.readAt < idleMs
          if (!wasFlowing || !isInterruption(error) || signal.aborted) throw error
          await pause(retryMs, { clock, signal })
        }
    } finally {
      this.#largeCopies.delete(copy)
    }
  }

  stop(): void {
    this.#stopped.abort()
  }

  async #request<Input>(peer: NodeId, method: RpcMethod<Input, null>, input: Input, idleMs: number): Promise<void> {
    const clock = this.#clock
    const controller = new AbortController()
    const check = (): void => {
      const leftMs = (this.#progressAt.get(peer) ?? -Infinity) + idleMs - clock.monotonic()
      if (leftMs > 0) timer = clock.after(Math.ceil(leftMs), check)
      else controller.abort()
    }
    let timer = clock.after(idleMs, check)
    try {
      await this.#rpc.request(peer, method, input, { timeoutMs: copyMsMax, signal: controller.signal })
      this.#progressAt.set(peer, clock.monotonic())
    } catch (error) {
      throw controller.signal.aborted
        ? new OperatingError('timeout', `it has taken no data for ${Math.round(idleMs / 1000)} s`)
        : error
    } finally {
      timer.cancel()
    }
  }
}

function isInterruption(error: unknown): boolean {
  return (
    error instanceof OperatingError &&
    ['outcome-unknown', 'server-unavailable', 'no-quorum', 'overloaded'].includes(error.code)
  )
}
