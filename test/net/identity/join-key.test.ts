import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { ExchangeKey, exchangeKeyBytes, JoinKey } from '../../../src/net/identity/join-key.ts'

const key = new JoinKey(new Uint8Array(32).fill(7))
const otherKey = new JoinKey(new Uint8Array(32).fill(8))
const context = new Uint8Array(32).fill(1)
const plain = new Uint8Array(Buffer.from('the secret of the cluster, and what else a node needs'))

/** Sealed by `there` for `here`. */
const [here, there] = [new ExchangeKey(), new ExchangeKey()]
function sealed(): Uint8Array {
  const box = key.seal(plain, { own: there, theirs: here.publicBytes, context })
  if (box === null) throw new Error('it was not sealed')
  return box
}

describe('a sealed join grant', () => {
  it('opens at the other end with the same token, and differs each time', () => {
    const box = sealed()
    expect(key.open(box, { own: here, theirs: there.publicBytes, context })).toEqual(plain)
    expect(Buffer.from(box).includes('secret')).toBe(false)
    expect(sealed()).not.toEqual(box)
  })

  it('carries arbitrary bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 2000 }), (bytes) => {
        const box = key.seal(bytes, { own: there, theirs: here.publicBytes, context })
        expect(key.open(box ?? bytes, { own: here, theirs: there.publicBytes, context })).toEqual(bytes)
      }),
      { numRuns: 50 },
    )
  })

  it('does not open with another key pair, token or context', () => {
    const box = sealed()
    const theirs = there.publicBytes
    expect(key.open(box, { own: new ExchangeKey(), theirs, context })).toBe(null)
    expect(key.open(box, { own: here, theirs: new ExchangeKey().publicBytes, context })).toBe(null)
    expect(key.open(box, { own: here, theirs, context: new Uint8Array(32) })).toBe(null)
    expect(otherKey.open(box, { own: here, theirs, context })).toBe(null)
  })

  it('does not open when modified, truncated or extended', () => {
    const box = sealed()
    const open = (changed: Uint8Array): unknown => key.open(changed, { own: here, theirs: there.publicBytes, context })
    for (let at = 0; at < box.length; at += 1) {
      const changed = new Uint8Array(box)
      changed[at] = (changed[at] ?? 0) ^ (1 << (at % 8))
      expect(open(changed)).toBe(null)
      expect(open(box.subarray(0, at))).toBe(null)
    }
    expect(open(new Uint8Array([...box, 0]))).toBe(null)
    expect(open(box)).toEqual(plain)
  })

  // These points give every key pair the same all-zero secret (RFC 7748, section 6.1).
  it.each([
    ['0', '00'.repeat(32)],
    ['1', `01${'00'.repeat(31)}`],
    ['a point of order 8', 'e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800'],
    ['another point of order 8', '5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157'],
    ['p - 1', `ec${'ff'.repeat(30)}7f`],
    ['p', `ed${'ff'.repeat(30)}7f`],
    ['p + 1', `ee${'ff'.repeat(30)}7f`],
    ['31 bytes', '09'.repeat(31)],
    ['33 bytes', '09'.repeat(33)],
    ['nothing', ''],
  ])('is neither sealed nor opened for an invalid key: %s', (_, hex) => {
    const theirs = new Uint8Array(Buffer.from(hex, 'hex'))
    expect(key.seal(plain, { own: there, theirs, context })).toBe(null)
    expect(key.open(sealed(), { own: here, theirs, context })).toBe(null)
  })
})

describe('an exchange key', () => {
  it('is unique, has 32 bytes, and does not reveal its private part when printed', () => {
    expect(here.publicBytes).toHaveLength(exchangeKeyBytes)
    expect(here.publicBytes).not.toEqual(there.publicBytes)
    const { d = '' } = here.privateKey.export({ format: 'jwk' })
    expect(d.length).toBeGreaterThan(40)
    expect(JSON.stringify(here)).not.toContain(d)
  })
})

describe('a token proof', () => {
  const parts = [Uint8Array.of(1, 2), Uint8Array.of(3)]

  it('verifies only with the same label, parts and token', () => {
    const proof = key.prove('label', parts)
    expect(key.verify(proof, 'label', parts)).toBe(true)
    expect(otherKey.verify(proof, 'label', parts)).toBe(false)
    expect(key.verify(proof, 'labe', [Uint8Array.of(0x6c), ...parts])).toBe(false)
    for (const others of [
      [Uint8Array.of(1), Uint8Array.of(2, 3)],
      [Uint8Array.of(1, 2, 3)],
      [...parts, new Uint8Array(0)],
      parts.toReversed(),
      [],
    ])
      expect(key.verify(proof, 'label', others)).toBe(false)
  })

  it('fails when any bit or the length is changed', () => {
    const proof = key.prove('label', parts)
    for (let bit = 0; bit < proof.length * 8; bit += 1) {
      const changed = new Uint8Array(proof)
      const at = bit >> 3
      changed[at] = (changed[at] ?? 0) ^ (1 << (bit % 8))
      expect(key.verify(changed, 'label', parts)).toBe(false)
    }
    for (const length of [0, 1, 31]) expect(key.verify(proof.subarray(0, length), 'label', parts)).toBe(false)
    expect(key.verify(new Uint8Array([...proof, 0]), 'label', parts)).toBe(false)
  })
})
