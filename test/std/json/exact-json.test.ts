import { expect, it } from 'vitest'
import { ExactNumber, parseExact } from '../../../src/std/json/exact-json.ts'

it.each(['0.1000000000000000055511', '9007199254740992', '-9007199254740992', '1e400'])(
  'finds %s after very many ordinary numbers',
  (last) => {
    const ordinary = Array.from({ length: 20_000 }, (_, index) => index / 7)
    const list = parseExact(`[${ordinary.join()},${last}]`)
    expect([list.slice(0, -1), list.at(-1)]).toStrictEqual([ordinary, new ExactNumber(last)])
    expect(parseExact(JSON.stringify(ordinary))).toEqual(ordinary)
  },
)
