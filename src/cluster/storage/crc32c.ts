/** CRC-32C (Castagnoli), as used in LevelDB's files. */
import zlib from 'node:zlib'

declare module 'node:zlib' {
  /** Node.js has it, and @types/node lacks it. */
  function crc32c(data: Uint8Array): number
}

/** The checksum of `bytes[from, to)`. */
export function crc32c(bytes: Uint8Array, from: number, to: number): number {
  return zlib.crc32c(bytes.subarray(from, to))
}

/** LevelDB masks stored checksums, because a CRC over data that contains CRCs is weak. */
export function unmask(stored: number): number {
  const rotated = (stored - 0xa282ead8) >>> 0
  return ((rotated >>> 17) | (rotated << 15)) >>> 0
}
