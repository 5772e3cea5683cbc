import { setImmediate as afterIo } from 'node:timers/promises'
import type { Clock } from '../std/clock.ts'
import { crc32 } from '../std/hash.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Sum } from './machine/content-sum.ts'
import type { MachineImage } from './machine/snapshot-codec.ts'
import { checkedFrom, encodeBeginning, setChecksum } from '../cluster/storage/snapshot-record.ts'
import type { Log } from '../std/log/log.ts'
import type { LogPosition } from './replicated-state.ts'
import { TimeSlice } from '../std/time-slice.ts'

/**
 * Takes snapshots without pausing the state. The state is captured by reference in one step, then encoded in slices of
 * a few milliseconds while entries continue to be applied. At most one snapshot for consensus and one export for an
 * operator run at a time. An export is streamed and never held in memory as a whole.
 */
export class Snapshots<Image extends MachineImage = MachineImage> {
  readonly #options: SnapshotsOptions<Image>
  readonly #stats = { taken: 0, takenMs: 0, lastBytes: 0, longestSliceMs: 0 }
  #inProgress: Promise<void> | null = null
  #isExporting = false
  #stopped = false

  constructor(options: SnapshotsOptions<Image>) {
    this.#options = options
  }

  get stats(): SnapshotStats {
    return this.#stats
  }

  /** Called by consensus to snapshot the current state. Ignored while a snapshot is in progress. */
  request(): void {
    if (this.#stopped || this.#inProgress !== null) return
    this.#inProgress = this.#take().finally(() => (this.#inProgress = null))
  }

  /** Abandons a snapshot in progress, and resolves once it has stopped. */
  async stop(): Promise<void> {
    this.#stopped = true
    await this.#inProgress
  }

  /**
   * Exports the current state as a snapshot file (cluster/storage/snapshot-record.ts). The header holds the length and
   * checksum of the whole file, so the image is encoded three times: to measure, to checksum and to stream it. Encoding
   * is deterministic, and no pass keeps its bytes. The caller must call `close`.
   *
   * Errors: `overloaded` (another export is running), `not-found` (no state yet), `stopped`, `cancelled`.
   */
  async export(signal: AbortSignal): Promise<SnapshotExport> {
    const position = this.#options.position()
    if (position === null)
      throw new OperatingError(
        'not-found',
        'take a snapshot: this node has no state yet; retry later or use another node',
      )
    if (this.#isExporting)
      throw new OperatingError('overloaded', 'take a snapshot: another download is in progress on this node', {
        retry: 'elsewhere',
      })
    const image = this.#options.capture()
    this.#isExporting = true
    try {
      let length = 0
      await this.#encode(image, { signal, onPart: (part) => (length += part.length) })
      const { appliedIndex: index, time } = image
      const header = encodeBeginning({ ...position, index, time }, length)
      let checksum = crc32(header.subarray(checkedFrom))
      await this.#encode(image, { signal, onPart: (part) => (checksum = crc32(part, checksum)) })
      setChecksum(header, checksum)
      const parts = this.#exported(header, { image, signal })
      return { bytes: header.length + length, parts, close: () => (this.#isExporting = false) }
    } catch (error) {
      this.#isExporting = false
      throw error
    }
  }

  async *#exported(
    header: Uint8Array,
    { image, signal }: { readonly image: Image; readonly signal: AbortSignal },
  ): AsyncGenerator<Uint8Array, void, void> {
    yield header
    for (const part of this.#parts(image)) {
      yield part
      await afterIo()
      this.#throwIfAborted(signal)
    }
  }

  async #encode(
    image: Image,
    { signal, onPart }: { readonly signal: AbortSignal; readonly onPart: (part: Uint8Array) => void },
  ): Promise<void> {
    const slice = new TimeSlice(this.#options.clock)
    for (const part of this.#parts(image)) {
      onPart(part)
      await slice.yieldIfDue()
      this.#throwIfAborted(signal)
    }
    this.#recordSlice(slice)
  }

  /**
   * If a record changed in memory after it was applied, reports the corruption and throws `state-diverged` at the end.
   */
  *#parts(image: Image): Generator<Uint8Array, void, void> {
    const sum = yield* this.#options.encode(image)
    if (sum.low === image.sum.low && sum.high === image.sum.high) return
    const error = new OperatingError(
      'state-diverged',
      `take a snapshot at ${image.appliedIndex}: the in-memory state fails its checksum; this machine may have faulty memory`,
    )
    this.#options.damaged(error)
    throw error
  }

  #recordSlice({ longestMs }: TimeSlice): void {
    this.#stats.longestSliceMs = Math.max(this.#stats.longestSliceMs, longestMs)
  }

  #throwIfAborted(signal: AbortSignal): void {
    if (this.#stopped) throw new OperatingError('stopped', 'take a snapshot: this node is stopping')
    if (signal.aborted) throw new OperatingError('cancelled', 'take a snapshot: the client disconnected')
  }

  /** Waits for a restore in progress before it captures the state. */
  async #take(): Promise<void> {
    const { settled, capture, save, clock, log } = this.#options
    await settled()
    if (this.#stopped) return
    const startedAt = clock.monotonic()
    const image = capture()
    const bytes = await this.#serialize(image)
    if (bytes === null) return
    const durationMs = clock.monotonic() - startedAt
    this.#stats.taken += 1
    this.#stats.takenMs += durationMs
    this.#stats.lastBytes = bytes.length
    log.info('snapshot-taken', { index: image.appliedIndex, bytes: bytes.length, durationMs: Math.round(durationMs) })
    save({ index: image.appliedIndex, bytes })
  }

  /** Returns null if the node is stopping or the in-memory state is corrupt. */
  async #serialize(image: Image): Promise<Uint8Array<ArrayBuffer> | null> {
    const slice = new TimeSlice(this.#options.clock)
    const parts: Uint8Array[] = []
    let length = 0
    try {
      for (const part of this.#parts(image)) {
        parts.push(part)
        length += part.length
        await slice.yieldIfDue()
        if (this.#stopped) return null
      }
    } catch (error) {
      if (error instanceof OperatingError) return null
      throw error
    }
    const bytes = new Uint8Array(length)
    let at = 0
    for (const part of parts) {
      bytes.set(part, at)
      at += part.length
      await slice.yieldIfDue()
      if (this.#stopped) return null
    }
    this.#recordSlice(slice)
    return bytes
  }
}

export type SnapshotsOptions<Image> = {
  /** Resolves once the state has applied everything that it received. */
  readonly settled: () => Promise<void>
  readonly capture: () => Image
  encode(image: Image): Generator<Uint8Array, Sum, void>
  /** The position of the current state, or null if there is none yet. */
  readonly position: () => LogPosition | null
  readonly save: (snapshot: { readonly index: number; readonly bytes: Uint8Array }) => void
  /** Called when the in-memory state fails its checksum. */
  readonly damaged: (why: OperatingError) => void
  readonly clock: Clock
  readonly log: Log
}

export type SnapshotExport = {
  /** Total size of all parts. */
  readonly bytes: number
  readonly parts: AsyncIterable<Uint8Array>
  /** Releases the export, so that another can start. */
  close(): void
}

export type SnapshotStats = {
  /** Snapshots taken since process start. `takenMs` is their total duration. */
  readonly taken: number
  readonly takenMs: number
  readonly lastBytes: number
  /** The longest time that a snapshot blocked the event loop. */
  readonly longestSliceMs: number
}
