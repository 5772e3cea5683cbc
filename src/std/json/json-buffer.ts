/**
 * Collects the bytes of one JSON message. A large one is scanned as its chunks arrive, so its end costs little, and its
 * bulk is never decoded. The scan only decides that: whatever it does not accept is passed on as bytes, to be parsed as
 * text.
 */
import { isUtf8 } from 'node:buffer'
import { ChunkBuffer } from '../chunk-buffer.ts'
import { announceLargeMessage, largeMessageBytes } from '../heap/large-messages.ts'
import { JsonScanner, type BulkShape } from './json-scanner.ts'
import { LargeJson } from './large-json.ts'

/** A shorter message is cheaper as text. */
export const largeBytesMin = 64 * 1024

export class JsonBuffer {
  readonly #shape: BulkShape
  readonly #chunks = new ChunkBuffer()
  #scanner: JsonScanner | null = null

  constructor(shape: BulkShape) {
    this.#shape = shape
  }

  get length(): number {
    return this.#chunks.length
  }

  add(chunk: Buffer): void {
    if (this.length < largeMessageBytes && this.length + chunk.length >= largeMessageBytes) announceLargeMessage()
    this.#chunks.add(chunk)
    if (this.#scanner !== null) return this.#scanner.push(chunk)
    if (this.#chunks.length < largeBytesMin) return
    const start = this.#chunks.take()
    this.#chunks.add(start)
    this.#scanner = new JsonScanner(this.#shape)
    this.#scanner.push(start)
  }

  /**
   * Empties the buffer. The outline of a `LargeJson` starts with whatever preceded the object, which its reader must
   * check.
   */
  take(): Buffer | LargeJson {
    const bulk = this.#scanner?.bulk
    const bytes = this.takeBytes()
    if (bulk === undefined || bulk === null) return bytes
    // The values keep all the bytes alive, so they must be most of them.
    const bulkBytes = bulk.reduce((sum, { start, end }) => sum + end - start, 0)
    if (2 * bulkBytes < bytes.length || !isUtf8(bytes)) return bytes
    const bounds = [0, ...bulk.flatMap(({ start, end }) => [start, end])]
    return LargeJson.of(bounds.map((start, at) => bytes.subarray(start, bounds[at + 1])))
  }

  takeBytes(): Buffer {
    this.#scanner = null
    return this.#chunks.take()
  }
}
