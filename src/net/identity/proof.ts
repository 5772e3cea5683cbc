import { createHmac, timingSafeEqual } from 'node:crypto'

/** Proofs of possession of a shared key. */

/** HMAC-SHA-256 over the label and parts. Each is prefixed with its length, so that the encoding is unambiguous. */
export function proofBy(key: Uint8Array, label: string, parts: readonly Uint8Array[]): Uint8Array {
  const hmac = createHmac('sha256', key)
  const length = Buffer.alloc(4)
  for (const part of [Buffer.from(label, 'utf8'), ...parts]) {
    length.writeUInt32BE(part.length)
    hmac.update(length)
    hmac.update(part)
  }
  return new Uint8Array(hmac.digest())
}

/** Compares in constant time. */
export function isSameProof(proof: Uint8Array, expected: Uint8Array): boolean {
  return proof.length === expected.length && timingSafeEqual(proof, expected)
}
