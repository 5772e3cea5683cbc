import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  checkValue,
  exceededLimit,
  jsonBudget,
  measureJson,
  stringifyJson,
} from '../../../../src/std/json/json-budget.ts'
import { jsonIdentity } from '../../../../src/std/json/json-identity.ts'
import { jsonWidth } from '../../../../src/std/json/json-text.ts'
import { shapes } from '../../../fixtures/json-shapes.mjs'
import { scaled } from '../../../scale.ts'
import { seedOr } from '../../../seeds.ts'

const seeded = { seed: seedOr(32), numRuns: scaled(500) }
const json = fc.jsonValue({ maxDepth: 4, stringUnit: 'binary' }).map((value) => JSON.parse(JSON.stringify(value)))
const partsOf = (value) => (typeof value === 'object' && value !== null ? Object.values(value) : null)
const countOf = (value) => 1 + (partsOf(value) ?? []).reduce((sum, part) => sum + countOf(part), 0)
const depthOf = (value) => (partsOf(value) === null ? 0 : 1 + Math.max(0, ...partsOf(value).map(depthOf)))
const withoutObjects = (value) => partsOf(value)?.map(withoutObjects) ?? value

describe('the JSON budget', () => {
  it('counts values, levels and bytes exactly, whatever the white space', async () => {
    await fc.assert(
      fc.property(json, fc.nat(2), (value, indent) => {
        const text = JSON.stringify(value, null, indent)
        const exact = { bytes: Buffer.byteLength(text), depth: depthOf(value), values: measureJson(text) }
        expect(exact.values).toBeGreaterThanOrEqual(countOf(value))
        expect(measureJson(JSON.stringify(withoutObjects(value), null, indent))).toBe(countOf(value))
        expect(jsonWidth(text, 0, Infinity)).toBe(partsOf(value)?.length ?? 0)
        expect(exceededLimit(text, exact)).toBeNull()
        for (const limit of ['bytes', 'values', 'depth'].filter((each) => exact[each] > 0))
          expect(exceededLimit(text, { ...exact, [limit]: exact[limit] - 1 })?.limit).toBe(limit)
      }),
      seeded,
    )
  })

  it('prints every value that it would parse', async () => {
    await fc.assert(
      fc.property(json, (value) => {
        const text = JSON.stringify(value)
        const exact = { bytes: Buffer.byteLength(text), depth: depthOf(value), values: measureJson(text) }
        expect(stringifyJson(value, exact)).toBe(text)
        expect(() => stringifyJson(value, { ...exact, bytes: exact.bytes - 1 })).toThrow(/bytes/)
      }),
      seeded,
    )
  })

  it('stops early in a value whose parts are shared or grow when escaped', () => {
    let shared = ['x']
    for (let level = 0; level < 100; level++) shared = [shared, shared]
    expect(() => checkValue(shared)).toThrow('1000000 values')
    expect(() => checkValue('\0'.repeat(6_000_000))).toThrow('33554432 bytes')
  })

  it.each(Object.keys(shapes).filter((name) => name !== 'long keys'))(
    'weighs %s by what they cost to build',
    (name) => {
      const budget = { ...jsonBudget, values: 50_000 }
      expect(exceededLimit(shapes[name](50_000), budget)).toBeNull()
      expect(exceededLimit(shapes[name](55_000), budget)?.limit).toBe('values')
    },
  )

  it('takes a table of 40,000 rows with optional columns', () => {
    const columns = Array.from({ length: 20 }, (_, at) => at)
    const row = (id) =>
      Object.fromEntries(columns.filter((at) => at >= 10 || (id >> at) & 1).map((at) => [`c${at}`, id]))
    expect(exceededLimit(JSON.stringify(Array.from({ length: 40_000 }, (_, id) => row(id))))).toBeNull()
  })
})

it('gives two values one identity exactly if they are equal', async () => {
  const reversed = (value) =>
    Array.isArray(value) || partsOf(value) === null
      ? (partsOf(value)?.map(reversed) ?? value)
      : Object.fromEntries(
          Object.entries(value)
            .map(([key, part]) => [key, reversed(part)])
            .toReversed(),
        )
  const identity = (value) => jsonIdentity(value, () => undefined)
  await fc.assert(
    fc.property(json, fc.nat(2000), (value, length) => {
      const padded = [value, 'x'.repeat(length)]
      expect(identity(reversed(padded))).toBe(identity(padded))
      expect(identity([JSON.stringify(value), padded[1]])).not.toBe(identity(padded))
    }),
    seeded,
  )
})
