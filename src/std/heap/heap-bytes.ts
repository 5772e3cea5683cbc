import { valuesOf } from '../values-of.ts'

/** Estimates the heap that a JSON value takes. It depends only on the content, so equal values have equal sizes. */
export function heapBytes(value: unknown): number {
  // One character beyond Latin-1 doubles the size of a whole string.
  if (typeof value === 'string') return 16 + (wide.test(value) ? 2 * value.length : value.length)
  if (typeof value !== 'object' || value === null) return 0
  let bytes = 32
  for (const part of valuesOf(value)) bytes += partBytes + heapBytes(part)
  return bytes
}

/** `heapBytes(after) - heapBytes(before)`, without reading the parts that both have in the same place. */
export function heapGrowth(before: unknown, after: unknown): number {
  if (before === after) return 0
  if (typeof before !== 'object' || typeof after !== 'object' || before === null || after === null)
    return heapBytes(after) - heapBytes(before)
  const old = valuesOf(before)
  const parts = valuesOf(after)
  let bytes = partBytes * (parts.length - old.length)
  for (let at = 0; at < parts.length || at < old.length; at += 1) bytes += heapGrowth(old[at], parts[at])
  return bytes
}

const partBytes = 24
const wide = /[\u0100-\uFFFF]/
