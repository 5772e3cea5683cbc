import { hash } from 'node:crypto'
import { crc32 as zlibCrc32 } from 'node:zlib'

/** Deterministic hash functions, so that the pure modules need not import `node:crypto`. */

/** CRC-32 (IEEE). It detects corruption, not tampering. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return zlibCrc32(bytes, seed)
}

export function sha256Hex(text: string | Uint8Array): string {
  return hash('sha256', text)
}

/**
 * A non-cryptographic 64-bit hash of a sequence of values, identical on every machine. An instance is reusable: call
 * `begin`, `add` and `end`, then read `low` and `high`.
 */
export class SequenceHash {
  /** Both halves are signed 32-bit values, so that V8 stores them as small integers. */
  low = 0
  high = 0

  begin(seed: number): void {
    this.low = Math.imul(seed, 0x9e3779b1) ^ 0x2545f491
    this.high = Math.imul(seed, 0x85ebca77) ^ 0x6c078965
  }

  /** Accepts strings, integers (-0 hashes as 0), null and arrays of these. */
  add(value: SequenceValue): void {
    if (typeof value === 'string') this.#addText(value)
    else if (typeof value === 'number') this.#addInteger(value)
    else if (value === null) this.#mix(tags.null)
    else {
      this.#mix(tags.list)
      this.#mix(value.length)
      for (let at = 0; at < value.length; at += 1) this.add(value[at] ?? null)
    }
  }

  end(): void {
    const low = avalanche(this.low ^ Math.imul(this.high, 0xc2b2ae35))
    this.high = avalanche(this.high ^ Math.imul(low, 0x27d4eb2f))
    this.low = low
  }

  #addText(text: string): void {
    const { length } = text
    this.#mix(tags.text)
    this.#mix(length)
    if (length > shortTextMax) {
      const hex = hash('sha256', text)
      for (let at = 0; at < 16; at += 8) this.#mix(Number.parseInt(hex.slice(at, at + 8), 16))
      return
    }
    // #mix is inlined here, because a call per code unit would dominate the cost.
    let { low, high } = this
    const isCopied = length >= copiedTextMin
    if (isCopied) copiedText.write(text, 'utf16le')
    for (let at = 0; at < length; at += 1) {
      const unit = isCopied ? copiedUnits.getUint16(2 * at, true) : text.charCodeAt(at)
      low = Math.imul(low ^ unit, 0x9e3779b1)
      low = (low << 13) | (low >>> 19)
      high = Math.imul(high ^ unit, 0x85ebca77)
      high = (high << 17) | (high >>> 15)
    }
    this.low = low
    this.high = high
  }

  #addInteger(value: number): void {
    this.#mix(tags.whole)
    this.#mix(value)
    this.#mix(Math.floor(value / 2 ** 32))
  }

  #mix(word: number): void {
    const low = Math.imul(this.low ^ word, 0x9e3779b1)
    this.low = (low << 13) | (low >>> 19)
    const high = Math.imul(this.high ^ word, 0x85ebca77)
    this.high = (high << 17) | (high >>> 15)
  }
}

export type SequenceValue = string | number | null | readonly SequenceValue[]

const tags = { text: 1, whole: 2, null: 3, list: 4 } as const
/** Above this length in UTF-16 units, the native hash is faster. */
const shortTextMax = 512
/** From this length, a copy is faster to read than a string that V8 has built from pieces, such as JSON text. */
const copiedTextMin = 64
const copiedUnits = new DataView(new ArrayBuffer(2 * shortTextMax))
const copiedText = Buffer.from(copiedUnits.buffer)

/** Finalizer: every output bit depends on every input bit. */
function avalanche(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return mixed ^ (mixed >>> 16)
}
