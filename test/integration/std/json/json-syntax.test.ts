import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { scaled } from '../../../scale.ts'
import { isJson } from '../../../../src/std/json/json-syntax.ts'
import { collectionsOf } from '../../../std/collections.ts'

function isParsed(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

const tokens = [
  ['{', '}', '[', ']', ',', ':', '"', ' ', '\n', '\t', '\r', '\\', '-', '+', '.', '0', '1', '23', 'e', 'E'],
  ['""', '"a"', '"a":', '"\\n"', '"\\u00e9"', '"\\u00g9"', '"\\x"', '"\\', '"\u001f"', '"\u2028"', '"\ud800"'],
  ['true', 'false', 'null', 'nul', 'NaN', 'Infinity', '1.5e-3', '01', '-0', '.5', '5.', '\ufeff', '\u00a0', "'"],
].flat()

describe('isJson', () => {
  it('agrees with JSON.parse on random token sequences', async () => {
    const texts = fc.array(fc.constantFrom(...tokens), { maxLength: 12 }).map((parts) => parts.join(''))
    await fc.assert(
      fc.property(texts, (text) => {
        expect(isJson(text)).toBe(isParsed(text))
      }),
      { numRuns: scaled(4000) },
    )
  })

  it('agrees with JSON.parse on valid JSON with one mutation', async () => {
    const changes = fc.record({
      text: fc.json({ maxDepth: 4 }),
      at: fc.nat(),
      removed: fc.nat({ max: 2 }),
      added: fc.constantFrom('', ...tokens),
    })
    await fc.assert(
      fc.property(changes, ({ text, at, removed, added }) => {
        expect(isJson(text)).toBe(true)
        const from = at % (text.length + 1)
        const changed = text.slice(0, from) + added + text.slice(from + removed)
        expect(isJson(changed)).toBe(isParsed(changed))
      }),
      { numRuns: scaled(2000) },
    )
  })

  it.each([
    ['maximal nesting', '['.repeat(1_000_000) + ']'.repeat(1_000_000)],
    ['many empty objects', `[${'{},'.repeat(1_000_000)}{}]`],
  ])('validates without building the value: %s', async (_, text) => {
    expect([isJson(text), isJson(text.slice(0, -1))]).toEqual([true, false])
    expect(2 * (await collectionsOf(() => isJson(text)))).toBeLessThan(await collectionsOf(() => JSON.parse(text)))
  })

  // A validator that is not linear would time out.
  it('handles an object with very many distinct names', () => {
    const text = `{${Array.from({ length: 400_000 }, (_, at) => `"${at.toString(36)}x":1`).join(',')}}`
    expect([isJson(text), isJson(text.slice(0, -1))]).toEqual([true, false])
  })
})
