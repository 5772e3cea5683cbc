import { parse } from 'csv-parse/sync'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { CostBudget } from '../../src/expressions/budget.ts'
import { readRows } from '../../src/expressions/functions/csv-rows.ts'
import { scaled } from '../scale.ts'
import { seedOr } from '../seeds.ts'

it('splits CSV as csv-parse does', async () => {
  const texts = fc.string({
    unit: fc.constantFrom('a', 'é', ',', ',', '"', '""', '"b,\n"', ' ', '\n', '\r'),
    maxLength: 12,
  })
  await fc.assert(
    fc.property(texts, (text) => {
      const options = { record_delimiter: ['\r\n', '\n', '\r'], relax_column_count: true }
      let expected
      try {
        expected = parse(text, { ...options, relax_quotes: true })
        // A stray quote may not hide a line break.
        if (expected.flat().some((cell) => /^".*[\r\n]/.test(cell))) expected = parse(text, options)
      } catch {
        fc.pre(false)
      }
      const rows = readRows(new CostBudget(), text, ',').map(({ cells }) => cells)
      expect(rows).toEqual(expected.filter((cells) => cells.join('').trim() !== ''))
    }),
    { seed: seedOr(8), numRuns: scaled(500) },
  )
})
