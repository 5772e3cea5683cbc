import { describe, expect, it } from 'vitest'
import { CostBudget } from '../../src/expressions/budget.ts'
import { compileExpression } from '../../src/expressions/expression.ts'
import { expressionProblem } from '../../src/expressions/for-config.ts'

const evaluate = (source, x = null, host = {}) =>
  compileExpression(source).evaluate({ x }, new CostBudget(undefined, host))

it.each([
  ['regex.extractAll(x, "PROJ-[0-9]+")', 'PROJ-1, PROJ-22', ['PROJ-1', 'PROJ-22']],
  ['regex.extractAll(x, "a|id=([0-9])")', 'a id=1 😀 id=2', ['1', '2']],
  ['regex.extract(x, "id=([0-9]+)")', 'id=12 id=3', '12'],
  ['regex.extract(x, "z").orValue("none")', 'a', 'none'],
  [String.raw`regex.replace(x, r"(\w)=(\w)", r"\2$1\\\1")`, 'a=b c=d', String.raw`b$1\a d$1\c`],
  ['[regex.replace(x, "a", "", 1), regex.replace(x, "a*", "-")]', 'baac', ['bac', '-b-c-']],
  ['regex.replace(x, "", "-")', '😀a', '-😀-a-'],
  ['x.map(regex, regex.replace("a", "b"))', ['a'], ['b']],
  ['x.groupBy(n, n % 2)', [1, 2, 3], { 1: [1, 3], 0: [2] }],
  ['x.indexBy(row, row.id)[2].id', [{ id: 1 }, { id: 2 }], 2],
  ['x.chunk(2)', [1, 2, 3], [[1, 2], [3]]],
  ['[x.keys(), x.values(), {"b": 1}.keys()]', { a: 1 }, [['a'], [1], ['b']]],
  [
    'fromPython(x)',
    String.raw`[{'a': None, 1: (True,), "it's": '\xe9\n\''}, -1.5e3, set(), {}]`,
    [{ a: null, 1: [true], "it's": "é\n'" }, -1500, [], {}],
  ],
  ['string(fromPython(x))', '9007199254740993', '9007199254740993'],
  ['fromYaml(x)', 'a: &a {n: 1, c: no}\r\nb: {n: 2, <<: *a}', { a: { n: 1, c: 'no' }, b: { n: 2, c: 'no' } }],
  ['fromMarkdownTable(x)', 'Hi\n\n| a | b |\n|:--|--:|\n| 1 \\| 2 | |\n\nBye', [{ a: '1 | 2', b: '' }]],
  ['fromMarkdownTable(x)', '| | |\n|-|-|\na | b\n1 | 2', [{ a: '1', b: '2' }]],
  ['fromMarkdownTable(x).map(r, r.b)', '| a | b |\n|-|-|\n| 1 | x\n\ny |\n| 2 | z\n| 3 | w\nBye', ['x\n\ny', 'z', 'w']],
  ['fromCsv(x).map(r, r.b)', 'a,b\n1,"""Hi""\nthere"', ['"Hi"\nthere']],
  ['fromCsv(x).map(r, r.b)', 'a,b\n1,5" nail\n2,"x\ny"', ['5" nail', 'x\ny']],
  [
    'toCsv(x)',
    [
      { a: '=1+1', b: -2 },
      { a: 'x,"y"', c: null },
    ],
    `a,b,c\r\n'=1+1,-2,\r\n"x,""y""",,\r\n`,
  ],
  ['fromCsv(x)', 'name;sum, net\nAda;1,5', [{ name: 'Ada', 'sum, net': '1,5' }]],
  [
    'fromCsv(x, {"header": false})',
    'a,\nb,',
    [
      { column1: 'a', column2: '' },
      { column1: 'b', column2: '' },
    ],
  ],
  ['fromCsv(x, {"header": ["name", "sum"], "delimiter": ";"})', 'Ada;1,5', [{ name: 'Ada', sum: '1,5' }]],
  ['toCsv([], ["b", "a"])', null, 'b,a\r\n'],
  ['x.map(v, sqlQuote(v))', ["Can't", 1.5, -1, null, true], ["'Can''t'", '1.5', ' -1', 'NULL', 'TRUE']],
  ['sqlQuote(x, "mysql")', "a\\'b", "'a\\\\''b'"],
  ['pathEncode(x)', 'R&D #1; 5% é?', 'R&D %231%3B 5%25 é%3F'],
  ['urlEncode(x)', "R&D #1 é'", 'R%26D%20%231%20%C3%A9%27'],
  [
    'formatTime(x, "%a %-d %b %F %T%:z %G-W%V", "Europe/Oslo")',
    '2026-12-31T23:30:00Z',
    'Fri 1 Jan 2027-01-01 00:30:00+01:00 2026-W53',
  ],
])('evaluates %s', (source, x, expected) => {
  expect(evaluate(source, x)).toEqual(expected)
})

it.each([
  'name,sum\nAda,"1,5"',
  '\uFEFFname;sum\r\nAda;1,5\r\n;\r\n',
  'sep=|\nname|sum\rAda|1,5',
  'name\tsum\t\nAda\t1,5\t\n',
  'name, sum\nAda, "1,5"',
  '```csv\nname;sum\nAda;1,5\n```\n',
  'Report\n\nname;sum\nAda;1,5',
  'Report\nOf May\n\nname,sum\nAda,"1,5"',
  '# exported\nname;sum\nAda;1,5',
  'Report;\n;\nname;sum\n\nAda;1,5',
])('reads the CSV %j', (text) => {
  expect(evaluate('fromCsv(x)', text)).toEqual([{ name: 'Ada', sum: '1,5' }])
})

it.each([
  ['fromCsv(x)', 'a,b\n1,2\n1,2,3', 'line 3 has 3 cells'],
  ['fromCsv(x)', 'name\nDoe, Jane\nRoe, Max', 'line 2 has 2 cells'],
  ['fromCsv(x)', 'a,b\n1,"2\n3,4', 'quote from line 2'],
  ['fromCsv(x)', 'a,b\n1,"open\n2,"x"\n3,y', 'quote from line 2'],
  ['fromCsv(x)', 'id,tags,note\n1,a;b;c\n2,d;e;f', 'name the delimiter'],
  ['fromCsv(x)', 'address\nMain St, Springfield, IL\nOak Rd, Salem, OR', 'line 2 has 3 cells'],
  ['fromCsv(x)', 'name\nAda\nBob\n\nDoe, Jane\nRoe, Max', 'line 5 has 2 cells'],
  ['fromCsv(x)', 'amount\n950\n1,234,567\n2,345,678', 'line 3 has 3 cells'],
  ['fromCsv(x, ",")', 'tags\na,b,c\nd,e,f', 'line 2 has 3 cells'],
  ['fromCsv(x)', 'tags\n\na,b\n\nc,d', 'line 3 has 2 cells'],
  ['fromCsv(x)', 'tags\n#a\nb,c\nd,e', 'line 3 has 2 cells'],
  ['fromCsv(x)', 'id,tags;\n1,a;', 'name the delimiter'],
  ['fromCsv(x)', 'id,tags;;\n1,a;;', 'name the delimiter'],
  ['fromCsv(x)', 'id,tags;more\n1,a;b', 'name the delimiter'],
  ['fromCsv(x)', 'a,b\r\n1,"x\r\ny"\r\n1,2,3', 'line 4 (row 3) has 3 cells'],
  ['fromCsv(x, {"header": false})', 'Ada;1,5\nBob;2,5', 'name the delimiter'],
  ['fromCsv(x, {"header": ["a"]})', '1,2', 'line 1 has 2 cells'],
  ['fromCsv(x, {"header": ["a", "b"]})', '1 2', 'no row has more than 1'],
  ['fromCsv(x, {"headers": false})', '1,2', 'knows the options'],
  ['fromCsv(x)', 'a,a\n1,2', 'names a column twice'],
  ['toCsv(x, ["a", "nmae"])', [{ a: 1, name: 2 }], 'no row has column 2'],
  ['fromYaml(x)', 'a: 1\na: 2', 'line 2: the key occurs twice'],
  ['fromPython(x)', '[open("f")]', 'expected a literal at character 2'],
  ['fromMarkdownTable(x)', 'nothing', 'no Markdown table'],
  ['x.indexBy(n, n)', [1, 1], 'use groupBy()'],
  ['regex.extract(x, "(a)(b)")', 'ab', 'more than one capturing group'],
  ['regex.extract(x, "z")', 'ab', 'found no match'],
  ['formatTime(x, "yyyy")', '2026-01-01', 'a pattern such as'],
  ['x ? fail("no rows") : 1', true, /^no rows$/],
])('refuses %s of %j', (source, x, message) => {
  expect(() => evaluate(source, x)).toThrow(message)
})

it('reads, joins and writes 5,000 rows a side within the cost limit', () => {
  const rows = Array.from({ length: 5000 }, (_, id) => `${id},A title of PROJ-${id},open,2026-01-01`)
  const text = ['id,title,status,day', ...rows, ''].join('\r\n')
  const join = 'cel.bind(byId, fromCsv(x).indexBy(r, r.id), toCsv(fromCsv(x).map(r, r.merge(byId[r.id]))))'
  expect(evaluate(join, text)).toBe(text)
  expect(evaluate('regex.extractAll(x, "PROJ-([0-9]+)")', text)).toHaveLength(5000)
})

describe('an error', () => {
  it.each(['x.split(",")', 'x.missing.deeper', 'x + 1'])(
    'of %s shows the value only if the host allows it',
    (source) => {
      expect(() => evaluate(source, { a: 'b' }, { reveal: (text) => text })).toThrow('it met the map {"a": "b"}')
      expect(() => evaluate(source, { a: 'b' })).toThrow(/it met a map[^{]*$/)
    },
  )

  it.each([
    ...['timestamp(x)', 'duration(x)', 'timestamp(0).getHours(x)', 'int(x)', 'double(x)', 'bool(x)', 'fromJson(x)'].map(
      (source) => [source, 'pay4711'],
    ),
    ['{"a": 1}[x]', 'pay4711'],
    ['"a".matches(x)', '(pay4711'],
    ['"%d".format([x])', 4711.5],
    ['[1].chunk(x)', 4711.5],
    ['[1][x]', 4711],
    ['x * 1000000000000000000', 4711],
  ])('of %s does not quote a value that the host hides', (source, x) => {
    expect(() => evaluate(source, x, { reveal: (text) => text })).toThrow('4711')
    expect(() => evaluate(source, x, { reveal: () => null })).toThrow(/^(?!.*4711)/)
  })

  it('says that a policy cannot use a function of workflows', () => {
    expect(expressionProblem('addDays(x, 1) > now()', ['x'])).toContain('only in workflows')
    expect(expressionProblem('x.keys() == []', ['x'])).toBe('the function "keys" is available only in workflows')
  })
})
