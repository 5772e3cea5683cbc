import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { pageOf } from '../../src/operations/paging.ts'

it('pages through every item once, even when the item at the cursor is deleted', async () => {
  const property = fc.property(
    fc.uniqueArray(fc.string()),
    fc.integer({ min: 1, max: 4 }),
    fc.boolean(),
    (all, limit, descending) => {
      const [items, seen] = [new Set(all), []]
      let after
      do {
        const page = pageOf(items, { limit, after }, { key: String, descending })
        expect(page.items).toHaveLength(Math.min(limit, all.length - seen.length))
        seen.push(...page.items)
        after = page.next
        if (limit % 2 === 0) items.delete(after)
      } while (after !== undefined)
      expect(descending ? seen.toReversed() : seen).toEqual(all.toSorted())
    },
  )
  await fc.assert(property)
})
