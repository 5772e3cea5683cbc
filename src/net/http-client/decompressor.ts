import type { Transform } from 'node:stream'
import {
  constants,
  createBrotliDecompress,
  createGunzip,
  createInflate,
  createInflateRaw,
  createZstdDecompress,
} from 'node:zlib'

/** Decodes a compressed response body as it arrives. Accepts the encodings that `fetch` accepts. */
export class Decompressor {
  readonly #encodings: readonly string[]
  readonly #events: DecompressorEvents
  readonly #needsEnd: boolean
  #stages: Transform[] = []

  /** Returns null if the body is to be read as it is. Like `fetch`, that includes unknown encodings such as `utf-8`. */
  static of(header: string | readonly string[], events: DecompressorEvents, needsEnd = false): Decompressor | null {
    const encodings = namesIn(header)
    return isSupported(encodings) ? new Decompressor(encodings.toReversed(), events, needsEnd) : null
  }

  private constructor(encodings: readonly string[], events: DecompressorEvents, needsEnd: boolean) {
    this.#needsEnd = needsEnd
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

  setPaused(isPaused: boolean): void {
    this.#stages.at(-1)?.[isPaused ? 'pause' : 'resume']()
  }

  destroy(): void {
    for (const stage of this.#stages) stage.destroy()
  }

  #open(first: Buffer): void {
    this.#stages = this.#encodings.map((name, at) => {
      // zstd yields nothing of a block that is cut, so without its end a body could look empty.
      if (name === 'zstd') return createZstdDecompress({ params: zstdParams })
      const finishFlush = name === 'br' ? constants.BROTLI_OPERATION_FLUSH : constants.Z_SYNC_FLUSH
      const options = this.#needsEnd ? {} : { finishFlush }
      if (name === 'br') return createBrotliDecompress(options)
      if (name !== 'deflate') return createGunzip(options)
      // Some servers omit the zlib header.
      return at === 0 && (first.readUInt8(0) & 0x0f) !== 8 ? createInflateRaw(options) : createInflate(options)
    })
    for (const stage of this.#stages) stage.on('error', () => this.#events.failed())
    this.#stages[0]?.on('drain', () => this.#events.drained())
    this.#stages.reduce((from, to) => from.pipe(to)).on('data', (chunk: Buffer) => this.#events.data(chunk))
  }
}

/** A compression that the header names, and that stays in the body. */
export function undecodedEncoding(header: string | readonly string[]): string | undefined {
  const encodings = namesIn(header)
  return isSupported(encodings) ? undefined : encodings.find((name) => supported.has(name) || others.test(name))
}

function namesIn(header: string | readonly string[]): string[] {
  const names = String(header).toLowerCase().split(',')
  return names.map((name) => name.trim()).filter((name) => name !== 'identity')
}

function isSupported(encodings: readonly string[]): boolean {
  return encodings.length > 0 && encodings.length <= encodingsMax && encodings.every((name) => supported.has(name))
}

type DecompressorEvents = { data(chunk: Buffer): void; drained(): void; failed(): void }

const supported: ReadonlySet<string> = new Set(['gzip', 'x-gzip', 'deflate', 'br', 'zstd'])
const others = /^(?:x-)?(?:zstd|compress|dc[bz]|bzip2|xz|lzma|lz4|snappy|exi|aes128gcm)$/
const encodingsMax = 3
/** HTTP limits the window to 8 MiB (RFC 9659). By default, a response of a few bytes could claim 128 MiB. */
const zstdParams = { [constants.ZSTD_d_windowLogMax]: 23 }
