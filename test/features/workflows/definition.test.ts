import { describe, expect, it } from 'vitest'
import { outputOf } from '../../../src/features/workflows/core/values.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { planOf } from '../../../src/features/workflows/views/plan.ts'

const inputs = {
  count: 7,
  price: 2.5,
  one: 1,
  list: [1, 2, 3],
  text: 'abc',
  none: null,
  team: { constructor: 'x' },
  rows: [{ a: 1 }],
  others: [{ b: 'x' }],
}
function render(value, given = inputs) {
  const { outputs } = parseWorkflow(JSON.stringify({ name: 'w', steps: { 'a-b': { sleepMs: 1 } }, outputs: { value } }))
  return outputs.render({ inputs: given, steps: new Map([['a-b', { output: { n: 5 } }]]) }).value
}

describe('expressions', () => {
  it.each([
    ['inputs.count + 1', 8],
    ['inputs.price * 2', 5],
    ['inputs.count / 2', 3.5],
    ['inputs.count % 2 == 1', true],
    ['inputs.price * 2 == 5', true],
    ['inputs.count + 0.5 != 7', true],
    ['1 - inputs.count * inputs.price', -16.5],
    ['size(inputs.list) + inputs.count >= 10', true],
    ['inputs.count > 5 ? inputs.price * 1.5 : 0', 3.75],
    ['inputs.count > 9 ? "many" : null', null],
    ['inputs.list[inputs.one]', 2],
    ['inputs.list[inputs.one + 1]', 3],
    ['["a", "b"][inputs.one]', 'b'],
    ['inputs.text.substring(0, inputs.one)', 'a'],
    ['2 in inputs.list && inputs.one in [1, 2]', true],
    ['inputs.list == [1, 2, 3]', true],
    ['inputs.list + [4]', [1, 2, 3, 4]],
    ['inputs.rows + inputs.others', [{ a: 1 }, { b: 'x' }]],
    ['inputs.list.filter(x, x > 1).map(x, x * 2).join("-")', '4-6'],
    ['"n" + string(inputs.count)', 'n7'],
    ['inputs.none == null && inputs.team != null', true],
    ['has(inputs.missing) ? 1 : inputs.?missing.orValue(2)', 2],
    ['{"a": {"b": "}}"}}', { a: { b: '}}' } }],
    ['inputs.text.matches("^a.c$")', true],
    ['inputs.team.constructor', 'x'],
    ['fromJson(toJson(inputs.list))', [1, 2, 3]],
    ['steps.a-b.output.n - 1', 4],
    ['has(steps.a-b.output.n) && !has(inputs.rows[0].b)', true],
    ['"a😀b".substring(0, 2)', 'a😀'],
    [
      '["😀a😀a".indexOf("a"), "😀a😀a".indexOf("a", inputs.one + 1), "😀a😀a".lastIndexOf("a"), "😀".indexOf("a")]',
      [1, 3, 3, -1],
    ],
    ['"a b c".replace(" ", "$&")', 'a$&b$&c'],
    ['toJson({"prototype": 1, "constructor": 2})', '{"prototype":1,"constructor":2}'],
    ['string(timestamp(inputs.price))', '1970-01-01T00:00:02.500Z'],
    ['"${{"', '${{'],
  ])('%s', (source, expected) => {
    expect(render(`\${{ ${source} }}`)).toEqual(expected)
  })

  it('refuses to round an integer', () => {
    expect(render('${{ int("9007199254740993") }}')).toEqual({ text: '9007199254740993' })
    expect(render('${{ string(9007199254740993) }}')).toBe('9007199254740993')
  })

  it('interpolates values into text', () => {
    expect(render('${{ inputs.count }} of ${{ inputs.list }}')).toBe('7 of [1,2,3]')
  })

  const doubling = (step, last) =>
    `cel.bind(v0, inputs.text, ${Array.from({ length: 40 }, (_, at) => `cel.bind(v${at + 1}, ${step(`v${at}`)}, `).join('')}${last}${')'.repeat(41)}`
  it.each([
    ['nested loops', 'inputs.list.all(a, inputs.list.all(b, inputs.list.all(c, true))) || true'],
    ['replacements', doubling((name) => `${name}.replace("a", ${name} + "a")`, 'size(v40)')],
    ['shared lists', doubling((name) => `dyn([${name}, ${name}])`, 'v40')],
  ])('stops %s at the cost limit', (_, source) => {
    expect(() => render(`\${{ ${source} }}`, { text: 'abc', list: Array(1000).fill(0) })).toThrow(/cost limit/)
  })

  it('stops growing text at the size limit, however it is put together', () => {
    const limit = /exceeds the limit of 33554432 bytes/
    expect(() => render(`\${{ ${doubling((name) => `${name} + ${name}`, 'size(v40)')} }}`)).toThrow(limit)
    expect(() => render('${{ inputs }}${{ inputs }}', 'a'.repeat(20_000_000))).toThrow(limit)
  })

  it('matches without backtracking and hides prototypes', () => {
    expect(render('${{ inputs.matches("^(a+)+$") }}', `${'a'.repeat(200)}!`)).toBe(false)
    expect(() => render('${{ inputs["constructor"] }}')).toThrow(/No such key/)
    expect(() => render('${{ inputs.count / 0 }}')).toThrow(/division by zero/)
  })

  it('takes the output from structured content, JSON text or text', () => {
    const text = (value) => ({ content: [{ type: 'text', text: value }] })
    expect(
      [{ ...text('1'), structuredContent: { a: 1 } }, text('[1]'), text('1 apple')].map((result) => outputOf(result)),
    ).toEqual([{ a: 1 }, [1], '1 apple'])
  })
})

describe('definitions', () => {
  it.each([
    [
      '  b: { tool: t, dependsOn: [c] }\n  c: { tool: t, when: steps.b.output }',
      /line 4: steps.b: dependency cycle: b -> c -> b/,
    ],
    ['  b: { tool: t, dependsOn: [frist] }', /line 4: steps.b.dependsOn: unknown step "frist"; did you mean "first"/],
    [
      '  b:\n    tool: t\n    arguments:\n      x: ${{ steps.nope.output }}',
      /line 7: steps.b.arguments.x: unknown step "nope"/,
    ],
    ['  b: { tool: t, when: "1 +" }', /line 4: steps.b.when: invalid expression/],
    ['  b: { tool: t, when: "nope(1)" }', /steps.b.when: invalid expression.*nope/],
    ['  b: { tool: t, when: "${{ true" }', /closing/],
    ['  b: { tool: t, when: item }', /unknown variable "item"/],
    ['  b: { tool: t, when: steps.first.outputs }', /no field "outputs"/],
    ['  b: { tool: t, depends_on: [first] }', /unknown key "depends_on"; did you mean "dependsOn"/],
    ['  b: { tool: t, sleepMs: 1 }', /exactly one of/],
    ['  b: { sleepMs: 1, until: "true" }', /until: cannot be combined/],
    ['  b: { tool: t, resources: { gpu: lots } }', /resources.gpu: expected/],
    ['  b: { tool: t, when: "${{ inputs.n }} > 1" }', /line 4: steps.b.when: .*whole value/],
    ['  b: { tool: t, until: { condition: "${{ true }} && ${{ true }}" } }', /until.condition: .*whole value/],
    ['  b: { tool: t, compensate: { tool: t, arguments: "id=${{ output }}" } }', /compensate.arguments: .*whole value/],
    ['  b:\n    tool: t\n    when: ! inputs.dryRun', /line 6: .*quote a string that starts with "!"/],
    ['  b:\n    sleepMs: ${{ true ? 1 : 2 }}', /line 5: .*put the expression in quotes/],
    ['  b: { tool: t, arguments: { ids: [12345678901234567890] } }', /arguments.ids\[0\]: .*quotes/],
    ['  b: { tool: t, arguments: { max: .inf } }', /arguments.max: .*quotes/],
    ['  b: { tool: t, arguments: { "${{ inputs.k }}": 1 } }', /a key cannot contain an expression/],
    ['inputs: { properties: { year: integer } }', /inputs.properties.year: expected a schema/],
    ['  b c: { tool: t }', /line 4.*step name/],
    ['  __proto__: { tool: t }', /line 4/],
    ['  first: { tool: t }', /line 4/],
    ['finally: { first: { tool: t } }', /already used/],
    ['schedule: every day', /line 4: schedule: invalid schedule/],
    ['schedule: { cron: "* * * * *", timezone: Mars }', /invalid schedule/],
    ['inputs:\n  type: object\u00A0', /line 5: inputs.type: .*found a no-break space/],
    ['inputs: { type: nope }', /line 4: inputs.type: invalid JSON Schema/],
    [
      'inputs:\n  properties:\n    n:\n      type: Integer',
      /line 7: inputs.properties.n.type: .*"Integer"; the types are string, number, integer/,
    ],
    ['inputs:\n  properties:\n    n: { type: [string, null] }', /line 6: .*put "null" in quotes/],
    ['inputs:\n  properties:\n    n: { required: true }', /line 6: inputs.properties.n.required: .*expected a list/],
    ['inputs:\n  properties:\n    n: { items: { minimum: "1" } }', /line 6: .*n.items.minimum: .*expected a number/],
    ['inputs:\n  properties:\n    n: { pattern: "(" }', /line 6: inputs.properties.n.pattern: /],
    ['inputs:\n  properties:\n    n: { $ref: "#/$defs/x" }', /line 6: .*no such schema/],
    ['inputs: { year: { type: integer } }', /under "properties"/],
  ])('refuses %j', (rest, message) => {
    expect(() => parseWorkflow(`name: w\nsteps:\n  first: { tool: t }\n${rest}\n`)).toThrow(message)
  })

  it.each(['http://json-schema.org/draft-07/schema#', 'https://json-schema.org/draft/2020-12/schema'])(
    'checks inputs by %s',
    ($schema) => {
      const schema = {
        $schema,
        title: 'T',
        type: 'object',
        properties: { n: { default: 1 }, a: { pattern: '^a' }, b: { pattern: '^b' } },
      }
      const { checkInputs } = parseWorkflow(JSON.stringify({ name: 'w', inputs: schema, steps: { a: { tool: 't' } } }))
      expect(checkInputs({ a: 'a', b: 'b' })).toEqual({ n: 1, a: 'a', b: 'b' })
      expect(() => checkInputs({ b: 'a' })).toThrow('inputs.b must match')
    },
  )

  it('still compiles a stored definition with a mistake that is refused on apply', () => {
    expect(compileWorkflow({ name: 'w', steps: { a: { tool: 't', when: '${{ 1 }} > 1' } } }).steps.size).toBe(1)
  })

  const plan = (steps, requires = {}) =>
    planOf(parseWorkflow(JSON.stringify({ name: 'w', steps }), { requires: (tool) => requires[tool] ?? [] }), {
      latencyOf: () => 10,
      lastRun: new Map(),
    })

  it('orders steps by what their tools require', () => {
    const requires = { train: ['split'], split: ['clean'] }
    const steps = { train: { tool: 'train' }, again: { tool: 'clean', dependsOn: 'train' } }
    expect(plan({ ...steps, clean: { tool: 'clean' } }, requires).stages).toEqual([['clean'], ['train'], ['again']])
    expect(() => plan(steps, requires)).toThrow(/cycle through the tools' "requires"/)
  })

  it('plans a chain at the step limit and refuses a longer one', () => {
    const chain = (length) =>
      Object.fromEntries(
        Array.from({ length }, (_, at) => [`s${at}`, { tool: 't', dependsOn: at ? [`s${at - 1}`] : [] }]),
      )
    expect(plan(chain(5000)).estimateMs).toBe(50_000)
    expect(() => plan(chain(5001))).toThrow(/1 to 5000 steps/)
  })
})
