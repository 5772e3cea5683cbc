import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  asJsonText,
  editJson,
  jsonAt,
  jsonElements,
  jsonLine,
  jsonMember,
  jsonMembers,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  withJsonMember,
  withoutJsonMember,
} from '../../../../src/std/json/json-text.ts'
import { collectionsOf } from '../../../std/collections.ts'
import { recordDuration } from '../../../durations.ts'

describe('JSON text', () => {
  it('finds every member of any object, with any values and whitespace', async () => {
    await fc.assert(
      fc.property(fc.dictionary(fc.string(), fc.jsonValue()), fc.constantFrom(undefined, 1, '\t'), (object, space) => {
        const text = JSON.stringify(object, null, space)
        const members = jsonMembers(text)
        const parsed = JSON.parse(text) as Record<string, unknown>
        expect([...members.keys()].sort()).toEqual(Object.keys(parsed).sort())
        for (const [name, range] of members) {
          expect(JSON.parse(sliceJson(text, range))).toEqual(parsed[name])
          expect(jsonMember(text, name)).toEqual(range)
        }
      }),
    )
  })

  it('preserves big numbers, escapes and order', () => {
    const text = '{"b":12345678901234567890,"a":"\\u00e9\\"\\\\","c":{"x":1.0}}'
    const members = jsonMembers(text)
    expect([...members].map(([name, range]) => [name, sliceJson(text, range)])).toEqual([
      ['b', '12345678901234567890'],
      ['a', '"\\u00e9\\"\\\\"'],
      ['c', '{"x":1.0}'],
    ])
  })

  it('reads a scalar at a path without building anything else', () => {
    const text = '{"a":{"b":{"c":"\\u00e9"},"b":{"c":1.50}},"d":[1],"e":null}'
    expect(jsonScalarAt(text, 'a', 'b', 'c')).toBe(1.5)
    expect(jsonScalarAt(text, 'e')).toBe(null)
    expect([jsonScalarAt(text, 'a'), jsonScalarAt(text, 'd')]).toEqual([null, null])
    expect([jsonScalarAt(text, 'x'), jsonScalarAt(text, 'x', 'a'), jsonScalarAt(text, 'd', 'a')]).toEqual([
      undefined,
      undefined,
      undefined,
    ])
  })

  it('finds only the requested members, and at most the requested elements', () => {
    expect([...jsonMembers('{"a":1,"b":2,"c":3}', new Set(['c', 'a', 'd'])).keys()]).toEqual(['a', 'c'])
    expect(jsonElements('[1,[2],3]', 0, 2)).toEqual([
      { start: 1, end: 2 },
      { start: 3, end: 6 },
    ])
  })

  it('uses the last of duplicate names, as JSON.parse does', () => {
    const text = '{"id":1,"id":2}'
    for (const range of [jsonMembers(text).get('id'), jsonMember(text, 'id')])
      expect(range && sliceJson(text, range)).toBe('2')
  })

  it('finds one member among very many without indexing the others', async () => {
    const text = `{${'"x":1,'.repeat(1_500_000)}"name":2}`
    const found = jsonMember(text, 'name')
    expect(found && sliceJson(text, found)).toBe('2')
    const collections = await collectionsOf(() => jsonMember(text, 'name'))
    expect(2 * collections).toBeLessThan(await collectionsOf(() => jsonMembers(text)))
  })

  it('removes a member and keeps the other values', () => {
    const without = (text: string): string => withoutJsonMember(asJsonText(text), 'b')
    expect(without('{ "a" : 1.0, "b": [2], "\\u0063":12345678901234567890 }')).toBe(
      '{"a":1.0,"c":12345678901234567890}',
    )
    expect([without('{"b":1}'), without('{"a":1e400}')]).toEqual(['{}', '{"a":1e400}'])
  })

  it('puts any text on one line, quickly even with millions of line breaks', () => {
    expect(jsonLine('{\r\n  "ä": "\\n€"\r}\n')).toBe('{   "ä": "\\n€" } ')
    const began = performance.now()
    expect(jsonLine('\n '.repeat(2_000_000)).trim()).toBe('')
    recordDuration(performance.now() - began, 500)
  })

  it('finds no members in a non-object', () => {
    for (const text of ['[]', '"{}"', '7', 'null', '{}']) expect(jsonMembers(text).size).toBe(0)
  })

  it('splices edits and leaves everything else byte for byte', () => {
    const text = '{ "name" : "files__read" , "n": 1e400, "_meta":{"progressToken":"7"} }'
    const name = jsonMembers(text).get('name')
    const token = jsonAt(text, ['_meta', 'progressToken'])
    if (name === undefined || token === undefined) throw new Error('members not found')
    expect(
      editJson(text, [
        { ...token, text: '41' },
        { ...name, text: toJsonText('read') },
      ]),
    ).toBe('{ "name" : "read" , "n": 1e400, "_meta":{"progressToken":41} }')
  })
})

describe('withJsonMember', () => {
  it.each([
    ['{}', '{"b":7}'],
    [' { } ', ' { "b":7} '],
    ['{"a":1.0}', '{"a":1.0,"b":7}'],
    ['{"a":{"b":1}, "b" : [2] ,"c":"}"}', '{"a":{"b":1}, "b" : 7 ,"c":"}"}'],
    ['{"\\u0062":1}', '{"\\u0062":7}'],
  ])('sets a member in %s', (given, expected) => {
    expect(withJsonMember(asJsonText(given), 'b', asJsonText('7'))).toBe(expected)
  })
})
