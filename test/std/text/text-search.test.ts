import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { TextSearch } from '../../../src/std/text/text-search.ts'

it('finds what a search for each string finds', async () => {
  const strings = fc.array(fc.stringMatching(/^[abc]{2,10}$/), { maxLength: 6 })
  await fc.assert(
    fc.property(strings, fc.stringMatching(/^[abc]{0,30}$/), (given, text) => {
      const search = new TextSearch(new Set(given))
      const places = Array.from({ length: text.length }, (_, at) => at)
      const isCovered = (at) =>
        given.some((each) =>
          places.some((start) => start <= at && at < start + each.length && text.startsWith(each, start)),
        )
      const spans = search.find(text)
      expect(places.filter((at) => spans.some(({ start, end }) => start <= at && at < end))).toEqual(
        places.filter(isCovered),
      )
      const isUnfinished = (at) =>
        given.some((each) => each.length > text.length - at && each.startsWith(text.slice(at)))
      expect(search.unfinishedStart(text)).toBe(places.find(isUnfinished) ?? text.length)
    }),
    { numRuns: 1000 },
  )
})

it('gives up on a text that resembles the strings everywhere, and reports the rest as found', () => {
  const strings = Array.from({ length: 200 }, (_, at) => `${'a'.repeat(at + 8)}ba`)
  const text = 'a'.repeat(100_000)
  expect(new TextSearch(new Set(strings)).find(text)).toEqual([{ start: expect.any(Number), end: text.length }])
})
