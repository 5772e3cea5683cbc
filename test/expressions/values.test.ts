import { expect, it } from 'vitest'
import { compileExpression } from '../../src/expressions/expression.ts'
import { parseExact } from '../../src/std/json/exact-json.ts'

const x = parseExact('{"options": {"force": true, "constructor": 1}, "port": 22, "id": 9007199254740993, "none": null}')
const evaluate = (source) => compileExpression(source).evaluate({ x })

it.each([
  ['has(x.?options.force)', true],
  ['has(x[?"options"].force)', true],
  ['has([x][?0].options.constructor)', true],
  ['cel.bind(o, x.?options, has(o.force))', true],
  ['has(x.?options.other) || has(x.?other.force) || has(x.?none.force) || has(x.id.text)', false],
  ['[x.?port in [22], x.?port in [23], x.?other in [22], 22 in [x.?port].map(p, dyn(p))]', [true, false, false, true]],
  ['[dyn(x.?port) == 22, dyn(x.?port) != 22, dyn(x.?other) == null]', [true, false, true]],
  ['{"a": {22: "ssh"}}.?a[x.port].orValue("?")', 'ssh'],
  ['timestamp(0) in {timestamp(0): 1}', true],
  ['[timestamp(0)].groupBy(t, t)[?timestamp(0)].hasValue()', true],
  ['[7, 8][?dyn(1u)]', 8],
  ['[sqlQuote(x.?port), sqlQuote(x.?other)]', ['22', 'NULL']],
  ['[int("+12"), int("-007"), int(-1.9), int(x.id) == x.id]', [12, -7, -1, true]],
  ['string(int(1e20))', '100000000000000000000'],
  ['"%.2f %.0f".format([x.id, x.id])', '9007199254740993.00 9007199254740993'],
  [String.raw`string(b"é€😀\x21")`, 'é€😀!'],
  [String.raw`size(string(b"\xef\xbb\xbf\xef\xbf\xbd"))`, 2],
  [String.raw`decodeText(b"caf\xe9 \x80", "windows-1252")`, 'café €'],
  [String.raw`decodeText(b"\x82\xa0", "Shift_JIS")`, 'あ'],
  [String.raw`decodeText(b"\xff\xfea\x00", "utf-16")`, 'a'],
])('evaluates %s', (source, expected) => {
  expect(evaluate(source)).toEqual(expected)
})

it.each([
  ['int("")', 'the text is empty'],
  ['uint("")', 'the text is empty'],
  ['int("1.5")', 'double()'],
  ['int(1e99)', 'too large'],
  ['{"a": 1, "a": 2}', 'two values'],
  ['pathEncode("a/b")', 'another path'],
  ['pathEncode("")', 'another path'],
  ['urlEncode(x.?other)', 'takes a text'],
  ['timestamp("9999-12-31") + duration("24h")', 'years 1 to 9999'],
  ['duration("-9000h") + timestamp("0001-01-01")', 'years 1 to 9999'],
  ['base64.decode("aGVsb")', 'not base64'],
  ['string(base64.decode("Y2Fm6Q=="))', 'decodeText'],
  ['base64.decode("Y2Fm6Q==").string()', 'decodeText'],
  [String.raw`b'{"a": "\xe9"}'.json()`, 'decodeText'],
  [String.raw`decodeText(b"a\xc3", "utf-8")`, 'not valid utf-8'],
  [String.raw`decodeText(b"\xfe\xff\x00a", "utf-16")`, 'byte order mark of utf-16be'],
  ['decodeText(b"a", "klingon")', 'unknown charset'],
])('refuses %s', (source, message) => {
  expect(() => evaluate(source)).toThrow(message)
})
