import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { heapBytes, heapGrowth } from '../../../src/std/heap/heap-bytes.ts'

it('the growth between two values is the difference of their sizes, whatever they share', async () => {
  const value = fc.jsonValue({ stringUnit: 'binary' })
  await fc.assert(
    fc.property(value, value, value, (a, b, shared) => {
      const forms = [a, b, [shared, a], [shared, b, a], { shared, a }, { b, shared }]
      for (const before of forms)
        for (const after of forms) expect(heapGrowth(before, after)).toBe(heapBytes(after) - heapBytes(before))
    }),
  )
})
