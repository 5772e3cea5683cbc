import { expect, it } from 'vitest'
import { sameValue } from '../../src/std/same-value.ts'

it.each([
  [{ a: 1, b: [{ c: null }] }, { b: [{ c: null }], a: 1 }, true],
  [{ a: 1 }, { a: 2 }, false],
  [{ a: 1 }, { a: 1, b: 1 }, false],
  [{ a: undefined }, { b: undefined }, false],
  [['a'], ['a', 'b'], false],
  [['a', 'b'], ['b', 'a'], false],
  [undefined, {}, false],
  [null, {}, false],
])('%j equals %j: %s', (a, b, isSame) => {
  expect([sameValue(a, b), sameValue(b, a)]).toEqual([isSame, isSame])
})
