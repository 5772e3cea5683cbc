/**
 * Hashes the chunks of files. A small change to a large file leaves most of it as it was, so each span of chunks first
 * gets a fingerprint, which is several times faster, and only an unknown span is hashed. The fingerprint is a GMAC
 * under a random key. Neither ever leaves this process, so no content can be chosen to collide.
 */
import { createCipheriv, randomBytes } from 'node:crypto'
import { chunkBytes, spanBytes } from './core/image.ts'
import { chunkHash } from './layers.ts'

const nonce = Buffer.alloc(12)

export class ChunkHashes {
  readonly #key = randomBytes(16)
  /** By fingerprint, least recently used first. */
  readonly #spans = new Map<string, readonly string[]>()

  /** `bytesMax` bounds how much data the remembered spans stand for. */
  of(span: Uint8Array, bytesMax: number): readonly string[] {
    if (span.length < spanBytes) return hashesOf(span)
    const cipher = createCipheriv('aes-128-gcm', this.#key, nonce).setAAD(span)
    cipher.final()
    const fingerprint = cipher.getAuthTag().toString('latin1')
    const hashes = this.#spans.get(fingerprint) ?? hashesOf(span)
    this.#spans.delete(fingerprint)
    this.#spans.set(fingerprint, hashes)
    for (const oldest of this.#spans.keys()) {
      if (this.#spans.size <= 2 * Math.ceil(bytesMax / spanBytes)) break
      this.#spans.delete(oldest)
    }
    return hashes
  }
}

function hashesOf(span: Uint8Array): string[] {
  return Array.from({ length: Math.ceil(span.length / chunkBytes) }, (_, at) =>
    chunkHash(span.subarray(at * chunkBytes, (at + 1) * chunkBytes)),
  )
}
