/**
 * Decodes MessagePack with msgpackr, and accepts only the types that Quorate writes: null, booleans, numbers, strings,
 * bytes and arrays. Decoding can take 40 times the size of the input, so limit that size for an untrusted sender.
 */
import { setExtractor, Unpackr } from 'msgpackr/unpack-no-eval'

export type UnpackLimits = {
  /** Maximum nesting of arrays. */
  readonly depthMax: number
  /** Maximum values at all levels. */
  readonly valuesMax: number
}

/** Byte fields are views of `bytes`. Invalid UTF-8 becomes replacement characters. */
export function unpackArray(
  bytes: Uint8Array,
  { depthMax, valuesMax }: UnpackLimits,
): { readonly values: readonly unknown[] } | { readonly flaw: string } {
  let values: unknown
  try {
    // msgpackr adds a property to its input, and returns byte fields of the input's class.
    values = unpackr.unpack(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length))
  } catch {
    // The library's message may quote the data.
    return { flaw: 'is not valid MessagePack' }
  }
  if (!Array.isArray(values)) return { flaw: 'is no array' }
  const flaw = flawIn(values, depthMax, { left: valuesMax - 1 })
  return flaw === null ? { values } : { flaw }
}

function flawIn(values: readonly unknown[], depth: number, budget: { left: number }): string | null {
  if (depth === 0) return 'is nested too deep'
  if ((budget.left -= values.length) < 0) return 'holds too many values'
  for (const value of values) {
    if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') continue
    if (value === null || value instanceof Uint8Array) continue
    const flaw = Array.isArray(value) ? flawIn(value, depth - 1, budget) : 'holds a type that is never written'
    if (flaw !== null) return flaw
  }
  return null
}

const unpackr = new Unpackr({ useRecords: false, structuredClone: false })

// Without its optional native module, msgpackr drops U+FEFF from the start of a long string, so two nodes could apply
// different keys. Node.js reads strings alike on every platform. `start` is the position of a string's header.
setExtractor((start, end, buffer) => {
  const bytes = Buffer.from(buffer, start, end - start)
  const token = bytes.readUInt8(0)
  // str 8, 16 and 32 have a length of 1, 2 and 4 bytes after the token. A shorter string has it in the token.
  const width = token < 0xd9 ? 0 : 2 ** (token - 0xd9)
  const length = width === 0 ? token & 0x1f : bytes.readUIntBE(1, width)
  return bytes.toString('utf8', 1 + width, 1 + width + length)
})
