import { describe, expect, it } from 'vitest'
import { ChunkBuffer } from '../../src/std/chunk-buffer.ts'
import { collectGarbage } from '../collect-garbage.ts'
import { waitFor } from '../wait.ts'

describe('buffered chunks', () => {
  it('concatenate correctly for any count, and reset when taken', () => {
    const buffer = new ChunkBuffer()
    for (const count of [0, 1, 2, 255, 256, 257, 1000]) {
      const bytes = Buffer.from(Array.from({ length: count }, (_, at) => at % 251))
      for (let at = 0; at < count; at += 1) buffer.add(bytes.subarray(at, at + 1))
      expect(buffer.length).toBe(count)
      expect(buffer.take().equals(bytes)).toBe(true)
      expect(buffer.length).toBe(0)
    }
  })

  it('do not keep their source blocks alive', async () => {
    const [count, blockBytes] = [4000, 64 * 1024]
    const buffer = new ChunkBuffer()
    collectGarbage()
    const before = process.memoryUsage().arrayBuffers
    for (let at = 0; at < count; at += 1) buffer.add(Buffer.alloc(blockBytes, at).subarray(0, 1))
    // The blocks total 250 MiB, and are freed asynchronously after a collection.
    await waitFor('the blocks to be given back', () => {
      collectGarbage()
      return process.memoryUsage().arrayBuffers - before < (count * blockBytes) / 8
    })
    expect(buffer.take().length).toBe(count)
  })
})
