import { afterEach, describe, expect, it, vi } from 'vitest'
import { compileExpression } from '../../src/expressions/expression.ts'

const x = {
  numbers: [3, 1.5, 2],
  rows: [
    { name: 'b', n: 2 },
    { name: 'a', n: 10 },
    { n: 2, name: 'b' },
  ],
  config: { debug: false, port: 80, constructor: 1 },
  one: 1,
  none: [],
}
const evaluate = (source) => compileExpression(source).evaluate({ x })

describe('functions', () => {
  it.each([
    ['x.numbers.sum()', 6.5],
    ['[1, 2].sum() / size([1, 2])', 1.5],
    ['x.none.sum()', 0],
    ['[duration("1s"), duration("1m")].sum()', '61s'],
    ['[x.numbers.min(), x.numbers.max(), ["b", "a"].min()]', [1.5, 3, 'a']],
    ['[math.least(x.numbers), math.greatest(1, 2.5, x.one), math.least(2, 1)]', [1.5, 2.5, 1]],
    ['[10, 9, 1.5].sort()', [1.5, 9, 10]],
    ['x.rows.sortBy(row, -row.n).map(row, row.name)', ['a', 'b', 'b']],
    ['x.numbers.reverse()', [2, 1.5, 3]],
    ['x.rows.distinct().size()', 2],
    ['[1, 1.0, "1", [1], [x.one]].distinct()', [1, '1', [1]]],
    ['[[1, [2]], 3].flatten()', [1, [2], 3]],
    ['[[1, [2]], 3].flatten(2)', [1, 2, 3]],
    ['[x.numbers.slice(x.one, 2), x.numbers.slice(0, 10), x.numbers.slice(-1)]', [[1.5], [3, 1.5, 2], [2]]],
    ['lists.range(x.one + 2)', [0, 1, 2]],
    ['"file " + "a/b/c.txt".split("/").last()', 'file c.txt'],
    ['[x.rows.first().name, x.rows.last().value().n, x.none.last().orValue(7), x.none.first().?a]', ['b', 2, 7, null]],
    ['[null].last()', null],
    ['x.config.merge({"debug": true, "__proto__": 2}).map(key, key)', ['debug', 'port', 'constructor', '__proto__']],
    ['x.config.merge({"debug": true})', { debug: true, port: 80, constructor: 1 }],
    ['[math.round(2.5), math.round(-2.5), math.round(1.005, 2), math.round(1250, -2)]', [3, -3, 1.01, 1300]],
    ['[math.floor(-1.5), math.ceil(1.2), math.trunc(-1.7), math.abs(-2), math.sqrt(9)]', [-2, 2, -1, 2, 3]],
    ['"%s: %.2f, %d%%, %x %X %b %o".format(["a", 2, x.one, 255, "k", 5, 8])', 'a: 2.00, 1%, ff 6B 101 10'],
    ['"%e %s %s".format([1234.5, [1], null])', '1.234500e+03 [1] null'],
    ['[base64.encode(b"hi"), base64.encode("é"), string(base64.decode("aGk"))]', ['aGk=', 'w6k=', 'hi']],
    [
      '["a,b,,c".split(","), "a,b,c".split(",", 2), "aaa".split("aa")]',
      [
        ['a', 'b', '', 'c'],
        ['a', 'b,c'],
        ['', 'a'],
      ],
    ],
    ['"a😀".split("")', ['a', '😀']],
    ['[1, 2].map(lists, lists + 1)', [2, 3]],
    ['[{1: "a"}[1], 1 in {1: "a"}, {"a": 1} == {"a": 1.0}, {"a": 1}.?b.orValue(2)]', ['a', true, true, 2]],
    [
      '[has({"a": 1}.a), {"a": {"b": 1}}.a.b, type({}) == map, dyn({}) != null, size({"a": 1})]',
      [true, 1, true, true, 1],
    ],
    ['int(7u)', 7],
    ['"Ab".matches("(?i)^ab$") && !"xab".matches("^ab")', true],
  ])('%s', (source, expected) => {
    expect(evaluate(source)).toEqual(expected)
  })

  it.each([
    ['x.rows.sum()', /list of numbers, but found a map/],
    ['x.none.max()', /empty list/],
    ['x.none.last()', /orValue/],
    ['[1, "a"].sort()', /cannot order a number and a string/],
    ['x.one.sum()', /no matching overload/],
    ['lists.round(1)', /no matching overload/],
    ['"%d".format([1.5])', /whole number/],
    ['"%s %s".format([1])', /needs more/],
    ['"%5d".format([1])', /format\(\) knows/],
    ['base64.decode("a b!")', /not base64/],
    ['"a".matches("*.txt")', /missing argument/],
    ['x.config[x.numbers]', /key must be/],
    ['timestamp("2026-02-30T00:00:00Z")', /invalid timestamp/],
    ['timestamp("2026-07-01T12:00:00 CEST")', /invalid timestamp/],
    ['timestamp(0).getHours("Mars")', /unknown time zone/],
    ['duration("90")', /invalid duration/],
    ['duration("s")', /invalid duration/],
  ])('refuses %s', (source, message) => {
    expect(() => evaluate(source)).toThrow(message)
  })
})

describe.each(['UTC', 'Europe/Oslo', 'America/St_Johns'])('times on a host in %s', (zone) => {
  afterEach(() => void vi.unstubAllEnvs())

  it.each([
    ['timestamp("2026-07-01T12:00:00.123456+00:00")', '2026-07-01T12:00:00.123Z'],
    ['timestamp("2026-07-01T12:00:00.123456789-03:30")', '2026-07-01T15:30:00.123Z'],
    ['timestamp("2026-07-01T12:00:00.123456")', '2026-07-01T12:00:00.123Z'],
    ['timestamp("2026-07-01 12:00:00+02")', '2026-07-01T10:00:00.000Z'],
    ['timestamp("2026-07-01")', '2026-07-01T00:00:00.000Z'],
    ['timestamp("Wed, 01 Jul 2026 12:00:00 GMT")', '2026-07-01T12:00:00.000Z'],
    ['timestamp("Wed, 01 Jul 2026 12:00:00 +0200")', '2026-07-01T10:00:00.000Z'],
    ['timestamp("July 1, 2026 12:00:00")', '2026-07-01T12:00:00.000Z'],
    ['timestamp("2026-07-01T00:00:00Z").getDayOfYear()', 181],
    ['timestamp("2026-12-31T23:30:00Z").getDayOfYear("Europe/Oslo")', 0],
    ['timestamp("2026-03-29T02:30:00Z").getHours("UTC")', 2],
    ['["+02:00", "-03:30", "Europe/Oslo", "Asia/Kolkata"].map(z, timestamp(1782907200).getHours(z))', [14, 8, 14, 17]],
    ['timestamp("2026-01-01T12:00:00Z").getHours("America/New_York")', 7],
    ['int(timestamp("2026-07-01T12:00:00.9Z"))', 1782907200],
    ['[string(duration("2h45m")), string(duration("-1.5s")), duration(".5ms")]', ['9900s', '-1.5s', '0.0005s']],
    ['[duration("-1.5s") + duration("0s"), duration("1s") - duration("1.5s")]', ['-1.5s', '-0.5s']],
    ['timestamp("2027-01-01T00:00:00.001Z") - timestamp("2020-01-01T00:00:00Z")', '220924800.001s'],
    ['timestamp(0) + duration("90m") > timestamp(0) && duration("90m").getHours() == 1', true],
  ])('%s', (source, expected) => {
    vi.stubEnv('TZ', zone)
    expect(evaluate(source)).toEqual(expected)
  })
})
