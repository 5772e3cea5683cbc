import { describe, expect, it } from 'vitest'
import { entryKey, indexOfKey } from '../../../../src/cluster/storage/log-record.ts'

describe('an entry key', () => {
  const indexes = [0, 1, 255, 256, 65_535, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 40 + 7, Number.MAX_SAFE_INTEGER]

  it('encodes its index, and sorts by it', () => {
    const keys = indexes.map((index) => entryKey(index))
    expect(keys.map(indexOfKey)).toEqual(indexes)
    expect(keys.toSorted((a, b) => Buffer.compare(a, b))).toEqual(keys)
  })
})
