import { backslash, closeBrace, closeBracket, openBrace, openBracket, quote } from '../../std/json/json-syntax.ts'

/**
 * Reduces a message that is too large to buffer to its top level, in constant memory: nested values are emptied and
 * long strings are shortened. The outline still has the id, which many SDKs write after the result.
 */
export class MessageOutline {
  readonly #kept: number[] = []
  #depth = 0
  /** Bytes read of the current string, or -1 outside strings. */
  #stringBytes = -1
  #stringStart = 0
  #isEscaped = false

  push(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length && this.#kept.length < outlineBytesMax; at += 1) {
      const byte = chunk[at] ?? 0
      if (this.#stringBytes >= 0) this.#inString(byte)
      else this.#outsideString(byte)
    }
  }

  get text(): string {
    return Buffer.from(this.#kept).toString()
  }

  #outsideString(byte: number): void {
    if (byte === closeBrace || byte === closeBracket) this.#depth -= 1
    if (this.#depth <= 1 && byte > 0x20) this.#kept.push(byte)
    if (byte === openBrace || byte === openBracket) this.#depth += 1
    if (byte !== quote) return
    this.#stringBytes = 0
    this.#stringStart = this.#kept.length
  }

  #inString(byte: number): void {
    const isEnd = byte === quote && !this.#isEscaped
    this.#isEscaped = byte === backslash && !this.#isEscaped
    this.#stringBytes = isEnd ? -1 : this.#stringBytes + 1
    if (this.#depth > 1) return
    if (this.#stringBytes < stringBytesMax) this.#kept.push(byte)
    else if (this.#stringBytes === stringBytesMax) this.#kept.length = this.#stringStart
  }
}

const outlineBytesMax = 8192
const stringBytesMax = 512
