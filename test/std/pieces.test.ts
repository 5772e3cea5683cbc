import { describe, expect, it } from 'vitest'
import { Pieces } from '../../src/std/pieces.ts'
import { collectGarbage } from '../collect-garbage.ts'
import { waitFor } from '../wait.ts'

describe('buffered chunks', () => {
  it('concatenate correctly for any count, and reset when taken', () => {
    const pieces = new Pieces()
    for (const count of [0, 1, 2, 255, 256, 257, 1000]) {
      const bytes = Buffer.from(Array.from({ length: count }, (_, at) => at % 251))
      for (let at = 0; at < count; at += 1) pieces.add(bytes.subarray(at, at + 1))
      expect(pieces.length).toBe(count)
      expect(pieces.take().equals(bytes)).toBe(true)
      expect(pieces.length).toBe(0)
    }
  })

  it('do not keep their source blocks alive', async () => {
    const [count, blockBytes] = [4000, 64 * 1024]
    const pieces = new Pieces()
    collectGarbage()
    const before = process.memoryUsage().arrayBuffers
    for (let at = 0; at < count; at += 1) pieces.add(Buffer.alloc(blockBytes, at).subarray(0, 1))
    // The blocks total 250 MiB, and are freed asynchronously after a collection.
    await waitFor('the blocks to be given back', () => {
      collectGarbage()
      return process.memoryUsage().arrayBuffers - before < (count * blockBytes) / 8
    })
    expect(pieces.take().length).toBe(count)
  })
})
