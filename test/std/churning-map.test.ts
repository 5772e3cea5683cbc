import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { ChurningMap } from '../../src/std/churning-map.ts'
import { collectGarbage } from '../collect-garbage.ts'
import { waitFor } from '../wait.ts'

describe('ChurningMap', () => {
  it('behaves like a Map for any operations', async () => {
    const change = fc.record({
      kind: fc.constantFrom('set', 'set', 'delete', 'clear'),
      key: fc.nat(8),
      value: fc.nat(),
    })
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 60 }), (changes) => {
        const [churning, plain] = [new ChurningMap<number, number>(), new Map<number, number>()]
        for (const { kind, key, value } of changes) {
          const apply = (map: ChurningMap<number, number> | Map<number, number>): unknown => {
            if (kind === 'delete') return map.delete(key)
            if (kind === 'clear') map.clear()
            else map.set(key, value)
            return undefined
          }
          expect(apply(churning)).toBe(apply(plain))
          expect([...churning.entries()]).toEqual([...plain])
          expect([...churning.values()]).toEqual([...plain.values()])
          expect([churning.size, churning.has(key), churning.get(key)]).toEqual([
            plain.size,
            plain.has(key),
            plain.get(key),
          ])
        }
      }),
    )
  })

  it('iterates correctly while entries are added and deleted', () => {
    const map = new ChurningMap<string, number>()
    for (const [at, key] of ['a', 'b', 'c'].entries()) map.set(key, at)
    const seen: string[] = []
    for (const [key] of map.entries()) {
      seen.push(key)
      map.delete('b')
      if (key === 'a') map.set('d', 3)
    }
    expect(seen).toEqual(['a', 'c', 'd'])
  })

  it('releases deleted values even while an old table is still referenced', async () => {
    const map = new ChurningMap<number, object>()
    map.set(0, {})
    // A paused iterator keeps the current table alive.
    const reading = map.entries()
    reading.next()
    const gone = comeAndGo(map)
    await waitFor('what has gone to be collected', async () => {
      await new Promise(setImmediate)
      collectGarbage()
      return gone.every((ref) => ref.deref() === undefined)
    })
    expect(reading.next().done).toBe(true)
  })
})

/** Adds and deletes enough entries to make the map grow its table. */
function comeAndGo(map: ChurningMap<number, object>): readonly WeakRef<object>[] {
  const ids = Array.from({ length: 100 }, (_, at) => at + 1)
  const refs = ids.map((id) => {
    const value = {}
    map.set(id, value)
    return new WeakRef(value)
  })
  for (const id of ids) map.delete(id)
  return refs
}
