import type { Transform } from 'node:stream'
import { constants, createBrotliDecompress, createGunzip, createInflate, createInflateRaw } from 'node:zlib'

/** Decodes a compressed response body as it arrives. Accepts the encodings that `fetch` accepts. */
export class Decompressor {
  readonly #encodings: readonly string[]
  readonly #events: DecompressorEvents
  #stages: Transform[] = []

  /** Returns null if the body is to be read as it is. Like `fetch`, that includes unknown encodings such as `utf-8`. */
  static of(header: string | readonly string[], events: DecompressorEvents): Decompressor | null {
    const encodings = String(header)
      .toLowerCase()
      .split(',')
      .map((name) => name.trim())
    const isSupported = encodings.length <= encodingsMax && encodings.every((name) => supported.has(name))
    return isSupported ? new Decompressor(encodings.toReversed(), events) : null
  }

  private constructor(encodings: readonly string[], events: DecompressorEvents) {
    this.#encodings = encodings
    this.#events = events
  }

  /** Returns false if the caller should wait for `drained`. */
  write(chunk: Buffer): boolean {
    if (chunk.length === 0) return true
    if (this.#stages.length === 0) this.#open(chunk)
    return this.#stages[0]?.write(chunk) ?? true
  }

  /** Calls `done` after the last decoded byte, unless decoding fails. */
  end(done: () => void): void {
    const last = this.#stages.at(-1)
    if (last === undefined || last.readableEnded) return done()
    last.once('end', done)
    this.#stages[0]?.end()
  }

  destroy(): void {
    for (const stage of this.#stages) stage.destroy()
  }

  #open(first: Buffer): void {
    this.#stages = this.#encodings.map((name, at) => {
      if (name === 'br') return createBrotliDecompress({ finishFlush: constants.BROTLI_OPERATION_FLUSH })
      const lenient = { finishFlush: constants.Z_SYNC_FLUSH }
      if (name !== 'deflate') return createGunzip(lenient)
      // Some servers omit the zlib header.
      return at === 0 && (first.readUInt8(0) & 0x0f) !== 8 ? createInflateRaw(lenient) : createInflate(lenient)
    })
    for (const stage of this.#stages) stage.on('error', () => this.#events.failed())
    this.#stages[0]?.on('drain', () => this.#events.drained())
    this.#stages.reduce((from, to) => from.pipe(to)).on('data', (chunk: Buffer) => this.#events.data(chunk))
  }
}

type DecompressorEvents = { data(chunk: Buffer): void; drained(): void; failed(): void }

const supported: ReadonlySet<string> = new Set(['gzip', 'x-gzip', 'deflate', 'br'])
const encodingsMax = 3
