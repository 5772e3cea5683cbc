/** Damages valid input at random. Each parser must give a result or its own kind of refusal. */
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { stringify as toYaml } from 'yaml'
import { parseDocument } from '../../../src/config/document/parse.ts'
import { CostBudget, ValueError } from '../../../src/expressions/budget.ts'
import { parseDuration } from '../../../src/expressions/duration.ts'
import { compileExpression } from '../../../src/expressions/expression.ts'
import { compileRegExp } from '../../../src/expressions/regexp.ts'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { readBody } from '../../../src/mcp/protocol/client-messages.ts'
import { readServerMessages } from '../../../src/mcp/protocol/server-messages.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { exceededLimit } from '../../../src/std/json/json-budget.ts'
import { normalizedJson } from '../../../src/std/json/json-normalize.ts'
import { isJson } from '../../../src/std/json/json-syntax.ts'
import { Random } from '../../../src/std/random.ts'
import { scaled } from '../../scale.ts'
import { seedOr } from '../../seeds.ts'

const rounds = scaled(300)
const fragments = [
  ...Array.from('{}[]()"\'\\,:.-+*?&!|#%0 \n\t\0é😀'),
  '${{',
  '}}',
  '\\u00',
  'null',
  '1e999',
  '{900}',
  '__proto__',
  '<<',
  '(?i)',
]

function* damaged(samples: string[]) {
  const random = new Random(32)
  for (let round = 0; round < rounds; round++) {
    let text = samples[round % samples.length]
    for (let edits = 1 + random.below(4); edits > 0; edits--) {
      const [at, length] = [random.below(text.length + 1), random.below(8)]
      const inserts = [
        '',
        fragments[random.below(fragments.length)],
        text.slice(at, at + length).repeat(random.below(200)),
      ]
      text = text.slice(0, at) + inserts[random.below(3)] + text.slice(at + (random.below(2) === 0 ? length : 0))
    }
    yield text
  }
}

/** The inputs on which the parser threw anything but a refusal. */
function crashes(samples: string[], parse: (text: string) => unknown, Refusal?) {
  return [...damaged(samples)].flatMap((text) => {
    try {
      parse(text)
      return []
    } catch (error) {
      return Refusal !== undefined && error instanceof Refusal ? [] : [[text, String(error)]]
    }
  })
}

const messages = [
  '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a","arguments":{"b":[10,-2.5e3,"\\u00e9\\\\",null]},"_meta":{}}}',
  '[{"jsonrpc":"2.0","id":"7","result":{"content":[{"type":"text","text":"x"}]}},{"id":2,"error":{"code":1,"message":""}}]',
]
const workflow = `name: w
inputs: { type: object, properties: { a: { $ref: '#/$defs/a' } }, $defs: { a: { pattern: '^a+$', uniqueItems: true } } }
steps:
  a: &a { tool: t, arguments: { x: '\${{ inputs.a.split("/").last() }} y' }, retry: { maxAttempts: 2 } }
  b: { <<: *a, when: steps.a.output.n > 1, forEach: '[1, 2]' }
`

describe('damaged input', { timeout: 600_000 }, () => {
  it('is JSON to the scanners exactly if it is to JSON.parse', () => {
    const parses = (text) => {
      try {
        return JSON.parse(text) !== undefined
      } catch {
        return false
      }
    }
    expect([...damaged(messages)].filter((text) => isJson(text) !== parses(text))).toEqual([])
  })

  it.each([
    ['the budget', messages, exceededLimit],
    ['the normalizer', messages, (text) => isJson(text) && normalizedJson(text)],
    ['client messages', messages, (text) => readBody(Buffer.from(text))],
    ['server messages', messages, readServerMessages],
    ['YAML', [workflow], parseDocument],
    [
      'JSON with comments',
      ['{ // a\n"a": [1, 2,], /* b */ "b": {"c": "d"} }'],
      (text) => parseDocument(text, { format: 'json' }),
    ],
    [
      'TOML',
      ['a = 1\n[b.c]\nd = ["e", { f = 1979-05-27 }]\n[[g]]\n'],
      (text) => parseDocument(text, { format: 'toml' }),
    ],
    ['workflows', [workflow], parseWorkflow, OperatingError],
    ['durations', ['-1.5h30m10.25s3ms'], parseDuration, ValueError],
    [
      'expressions',
      [
        'x.map(a, {"k": a * 2}).sortBy(a, -a.k).first().?k.orValue(0)',
        '"%.2f".format([timestamp("2026-07-01T12:00:00+02:00").getHours("UTC")])',
      ],
      (text) => compileExpression(text).evaluate({ x: [1, 2] }),
      ValueError,
    ],
  ])('never crashes the parser of %s', (_, samples, parse, Refusal?) => {
    expect(crashes(samples, parse, Refusal)).toEqual([])
  })

  it('never makes a pattern larger than it was charged for', () => {
    const compile = (pattern) => {
      const budget = new CostBudget()
      if (compileRegExp(pattern, budget).programSize() * 15 > budget.spent) throw new Error('undercharged')
    }
    expect(crashes(['^(?:a{2,30}|[)(\\]b]{9}){3}\\Q(\\E(x(?i)y*){20}\\x{41}{7}$'], compile, ValueError)).toEqual([])
  })
})

it('reads any value back from YAML and JSON', async () => {
  const text = fc.string().filter((each) => each !== '__proto__')
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      text,
      fc.integer(),
      fc.boolean(),
      fc.array(tie('value')),
      fc.dictionary(text, tie('value')),
    ),
  }))
  await fc.assert(
    fc.property(value, (inner) => {
      for (const written of [toYaml({ inner }, { defaultStringType: 'QUOTE_DOUBLE' }), JSON.stringify({ inner })])
        expect(parseDocument(written)).toMatchObject({ value: { inner }, problems: [] })
    }),
    { seed: seedOr(32), numRuns: scaled(100) },
  )
})
