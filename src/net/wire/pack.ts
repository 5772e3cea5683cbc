import { Packr } from 'msgpackr'
import { unpackArray } from '../../std/message-pack.ts'
import type { Malformed } from './frame.ts'

/**
 * Payloads are MessagePack arrays of positional fields. New fields are appended, and a reader ignores those that it
 * does not know.
 */
export type PackedValue = null | boolean | number | string | Uint8Array | readonly PackedValue[]

const packr = new Packr({ useRecords: false })

const depthMax = 4
/** Maximum values per payload, at all levels. */
const valuesMax = 262_144

export function pack(fields: readonly PackedValue[]): Uint8Array {
  return packr.pack(fields)
}

/** Byte fields are views of `payload`. Use `copyBytes` to retain one. */
export function unpack(payload: Uint8Array): readonly unknown[] | Malformed {
  const unpacked = unpackArray(payload, { depthMax, valuesMax })
  return 'flaw' in unpacked ? { malformed: `payload ${unpacked.flaw}` } : unpacked.values
}

/** A copy that does not keep the receive buffer alive. */
export function copyBytes(view: Uint8Array): Uint8Array {
  return new Uint8Array(view)
}

/**
 * Truncates text for a bounded field. A split surrogate pair is replaced here, because it could decode as three
 * characters.
 */
export function cutText(text: string, charsMax: number): string {
  return Buffer.from(text.slice(0, charsMax)).toString()
}

export function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export function isText(value: unknown, charsMax: number): value is string {
  return typeof value === 'string' && value.length <= charsMax
}

export function isDuration(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0
}
