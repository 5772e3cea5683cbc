import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { compileExpression } from '../../../src/expressions/expression.ts'
import { ValueReader } from '../../../src/features/workflows/core/value-reader.ts'
import { ExactNumber, parseExact, stringifyExact } from '../../../src/std/json/exact-json.ts'
import { Random } from '../../../src/std/random.ts'
import { startWorkflows } from './workflow-cluster.ts'
import * as simulated from '../world/cluster.ts'

const id = '9007199254740993'
const exact = [id, `-${id}`, '18446744073709551615', '9'.repeat(200), '0.1234567890123456789', '1e400', '1.5e-400']

describe('exact JSON', () => {
  it.each(exact)('keeps %s, and leaves the same digits in strings and keys alone', (text) => {
    const json = `{"a ${text}":["\\"${text}",${text},{"__proto__":${text}}],"b":1.5}`
    expect(stringifyExact(parseExact(json))).toBe(json)
    expect(parseExact(text)).toEqual(new ExactNumber(text))
  })

  it('parses every number that a double holds as a plain number', () => {
    const random = new Random(1)
    const doubles = Array.from({ length: 2000 }, () => random.below(1e9) / 7 / 10 ** random.below(300))
    expect(parseExact(JSON.stringify(doubles))).toEqual(doubles)
    expect(parseExact('[1.50000000000000000000,9007199254740991,1e300]')).toEqual([1.5, 2 ** 53 - 1, 1e300])
    expect(() => parseExact(`{${id}:1}`)).toThrow(SyntaxError)
  })

  it('limits and charges the exact numbers of a stored value, but not its long floats', () => {
    const list = (text: string, count: number) => `[${Array(count).fill(text).join()}]`
    expect(() => new ValueReader().parse(list(id, 125_001))).toThrow('limit of 125000 numbers')
    expect(new ValueReader().parse(list('0.1234567890123456', 125_001))).toHaveLength(125_001)
    const reader = new ValueReader(5000)
    reader.parse(list(id, 1000))
    expect(() => reader.parse('1')).toThrow('read together')
  })
})

describe('expressions', () => {
  const v = parseExact(`{"id":${id},"ids":[${id},9007199254740992],"price":0.1234567890123456789,"one":1}`)
  it.each([
    ['v.id', id],
    ['[v.price, -v.price, -v.id, -v.one]', `[0.1234567890123456789,-0.1234567890123456789,-${id},-1]`],
    ['v.id + 1', '9007199254740994'],
    ['v.id + v.one + v.one', '9007199254740995'],
    ['v.id == v.ids[1]', 'false'],
    [`v.id == ${id} && v.id > v.ids[1] && v.id in v.ids && v.price < 0.2`, 'true'],
    ['v.ids.filter(each, each != v.id)', '[9007199254740992]'],
    ['v.ids.sort()', `[9007199254740992,${id}]`],
    ['v.ids.distinct().size()', '2'],
    ['v.ids.max()', id],
    ['string(v.id) + " " + string(v.price)', `"${id} 0.1234567890123456789"`],
    ['"%s %d".format([v.price, v.id])', `"0.1234567890123456789 ${id}"`],
    ['fromJson(toJson(v)).price', '0.1234567890123456789'],
    ['v.?id.orValue(0)', id],
    ['v.?none.orValue(v.id)', id],
    ['v.one == 1 ? v.price : 0', '0.1234567890123456789'],
    ['{v.id: 1}', `{"${id}":1}`],
    ['math.round(v.price, 2)', '0.12'],
    ['math.floor(v.id)', id],
    ['type(v.id) == int', 'true'],
  ])('%s is %s', (source, expected) => {
    expect(stringifyExact(compileExpression(source).evaluate({ v }))).toBe(expected)
  })

  const long = () => ({ n: new ExactNumber(`0.${'1'.repeat(1_000_000)}`) })

  it.each([
    ['-n < 0', 'cost limit'],
    ['size([n].distinct()) == 1', 'cost limit'],
    ['size([{"a": [n]}].distinct()) == 1', 'cost limit'],
    ['size({n: 1}) == 1', 'a key exceeds the limit'],
  ])('charges %s for the digits of a long number', (source, message) => {
    expect(() => compileExpression(`lists.range(300).all(i, ${source})`).evaluate(long())).toThrow(message)
  })

  it('converts a long number once, however often it is read', () => {
    const digits = '7'.repeat(78)
    const convert = vi.spyOn(globalThis, 'BigInt')
    onTestFinished(() => convert.mockRestore())
    expect(compileExpression('lists.range(9).all(i, n > 0)').evaluate({ n: new ExactNumber(digits) })).toBe(true)
    expect(convert.mock.calls.filter(([value]) => value === digits)).toHaveLength(1)
  })
})

describe('a run', () => {
  const argumentsOf = ({ text }) => /"arguments":(\{.*?\})/.exec(text)[1]

  it.each(exact)('passes %s from its inputs through a child, items and a result to a compensation', async (text) => {
    const cluster = await startWorkflows()
    cluster.serve = (effect) => ({
      content: [{ type: 'text', text: argumentsOf(effect) }],
      isError: effect.tool === 'fail',
    })
    await cluster.apply({ name: 'child', steps: { a: { value: '${{ inputs.id }}' } }, outputs: 'steps.a.output' })
    await cluster.apply({
      inputs: { type: 'object', properties: { id: { type: 'number' }, other: { default: 1 } } },
      steps: {
        child: { workflow: 'child', inputs: { id: '${{ inputs.id }}' } },
        create: {
          tool: 'create',
          forEach: '[steps.child.output]',
          arguments: { id: '${{ item }}' },
          compensate: { tool: 'delete', arguments: { id: '${{ output.id }}', path: 'items/${{ output.id }}' } },
        },
        publish: { tool: 'fail', dependsOn: 'create' },
      },
    })
    const started = await cluster.call('workflow.run', { name: 'w', inputs: simulated.parseExact(`{"id":${text}}`) })
    const run = await cluster.reach(started.id)
    const last = cluster.effects.at(-1)
    expect([last.tool, argumentsOf(last)]).toEqual(['delete', `{"id":${text},"path":"items/${text}"}`])
    expect(simulated.stringifyExact([run.inputs, run.steps.create.output])).toBe(
      `[{"id":${text},"other":1},[{"id":${text}}]]`,
    )
  })

  it('refuses an idempotency key whose inputs differ only in a digit beyond 2^53', async () => {
    const cluster = await startWorkflows()
    await cluster.apply({ steps: { a: { sleepMs: 1 } } })
    const start = (text) =>
      cluster.call(
        'workflow.run',
        { name: 'w', inputs: simulated.parseExact(`{"id":${text}}`) },
        { idempotencyKey: 'k' },
      )
    expect((await start(id)).id).toBe((await start(id)).id)
    await expect(start('9007199254740992')).rejects.toThrow(/different inputs/)
  })
})
