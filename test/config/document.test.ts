import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { parseDocument } from '../../src/config/document/parse.ts'
import { decodeText } from '../../src/std/text/decode-text.ts'

describe.each([
  ['yaml', '# comment\nargs:\n  - café\n  # comment\n  - --safe\n'],
  ['json', '{ /* comment */\n"args": ["café",\n// comment\n"--safe",],}'],
  ['yaml', '{\n"args": ["café",\n// comment\n"--safe"]}'],
  ['toml', '# comment\nargs = ["café", "--safe"]\n'],
])('%s %j', (format, text) => {
  it.each(['\n', '\r\n', '\r'])('is the same in every encoding with line end %j', (end) => {
    for (const mark of ['', '\uFEFF']) {
      const saved = mark + text.replaceAll('\n', end)
      const utf16 = [Buffer.from(saved, 'utf16le'), Buffer.from(saved, 'utf16le').swap16()]
      for (const bytes of [Buffer.from(saved), ...(mark === '' ? [] : utf16)]) {
        const parsed = parseDocument(decodeText(bytes), { format })
        expect(parsed).toMatchObject({ value: { args: ['café', '--safe'] }, problems: [], warnings: [] })
        expect(parsed.lines.get('args')).toBe(2)
      }
    }
  })

  it('names the encoding if UTF-16 has no byte order mark', () => {
    for (const bytes of [Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
      expect(() => decodeText(bytes)).toThrow('save it as UTF-8')
  })

  it('names the encoding if a value is not UTF-8', () => {
    expect(parseDocument(decodeText(Buffer.from(text, 'latin1')), { format }).problems[0].text).toContain(
      'not valid UTF-8',
    )
  })
})

it.each([
  ['yaml', 'a: &risky [x]\ndeny: *riksy', 'did you mean *risky?'],
  ['yaml', 'a:\n  tools: *_all', 'unknown YAML alias'],
  ['yaml', 'a:\n  b: {disabled:true}', 'space after the colon'],
  ['yaml', 'a:\n  name:\u00A0x', 'no-break space'],
  ['yaml', 'a:\n\u00A0\u00A0name: x', 'no-break space'],
  ['yaml', 'a: 1\nb:\u00A0\n  # one\n  # \u201Ctwo\u201D\n\n  c: 1', 'no-break space (U+00A0)'],
  ['yaml', 'a:\n  b:\u200B\n    # one\n    # two\n    c: 1\n    d: 1', 'invisible character'],
  ['yaml', 'a: "10\u00A0kg"\nb: c: d', 'Nested mappings'],
  ['yaml', 'a:\n  b: !drop', 'starts with "!"'],
  ['yaml', 'a:\n  b: &drop', 'starts with "&"'],
  ['yaml', 'a: 1\n---\nb: 2', 'one document'],
  ['yaml', '\na: &a [*a]', 'too deep'],
  ['json', '{\n"a": [\u201Cx\u201D]}', 'curly quote'],
  ['json', '{\n"a": [1\n', 'invalid JSON: unexpected end'],
  ['json', '{"a": 1,\n"a": 2}', 'duplicate key'],
  ['json', '{\n"a": [x, // comment\n"y"]}', 'invalid JSON'],
  ['toml', 'a = 1\nb = \u201Cx\u201D', 'curly quote'],
])('rejects %s %j with its line', (format, text, cause) => {
  expect(parseDocument(text, { format }).problems).toMatchObject([{ line: 2, text: expect.stringContaining(cause) }])
})

it('reads YAML in a JSON file, with a warning', () => {
  expect(parseDocument('url: http://localhost', { format: 'json' })).toMatchObject({
    value: { url: 'http://localhost' },
    warnings: [{ text: expect.stringContaining('read as YAML') }],
  })
})

it('resolves thousands of aliases, each to the latest anchor before it', () => {
  expect(parseDocument(`[&a 1, ${'*a,'.repeat(9000)} &a 2, *a]`).value).toEqual([...Array(9001).fill(1), 2, 2])
})

it.each(['yaml', 'json'])('rejects deeply nested %s', (format) => {
  expect(parseDocument('['.repeat(10_000) + ']'.repeat(10_000), { format }).problems).toHaveLength(1)
})

it('agrees with JSON.parse', async () => {
  const texts = fc.json({ maxDepth: 5 }).filter((text) => !text.includes('__proto__'))
  await fc.assert(
    fc.property(texts, (text) => {
      expect(parseDocument(text, { format: 'json' }).value).toEqual(JSON.parse(text))
    }),
    { seed: 1 },
  )
})
