import { Ajv2020 } from 'ajv/dist/2020.js'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { compileSchema } from '../../../src/expressions/json-schema.ts'
import { scaled } from '../../scale.ts'
import { seedOr } from '../../seeds.ts'

const times = (count, make) => Array.from({ length: count }, (_, index) => make(index))
const check = (schema, value) => compileSchema(schema, 'inputs')(value)

/** Each level refers twice to the next. */
function doubling(keyword, last, place = '$defs') {
  const level = (at) => ({ [keyword]: times(2, () => ({ $ref: `#/${place}/d${at + 1}` })) })
  return {
    [place]: Object.fromEntries(times(41, (at) => [`d${at}`, at < 40 ? level(at) : last])),
    $ref: `#/${place}/d0`,
  }
}

describe('schema validation', () => {
  it.each([
    ['references that multiply', doubling('allOf', {}), () => 1],
    ['alternatives that multiply', doubling('anyOf', { type: 'string' }), () => 1],
    ['references under an unknown keyword', doubling('allOf', {}, 'x-parts'), () => 1],
    ['a pattern over long text', { pattern: '[ab]{200}c' }, () => 'a'.repeat(1_000_000)],
    ['a length that is counted again and again', doubling('allOf', { minLength: 1 }), () => 'a'.repeat(10_000_000)],
    [
      'a large enum for each item',
      { items: { enum: times(5000, (at) => ({ at })) } },
      () => times(9000, () => ({ at: 4999 })),
    ],
    [
      'a large default for each item',
      { items: { properties: { a: { default: times(9000, () => ({})) } } } },
      () => times(9000, () => ({})),
    ],
    [
      'errors that pile up',
      { contains: { $ref: '#/$defs/a' }, $defs: { a: { type: 'string' } } },
      () => times(200_000, () => 1),
    ],
  ])('stops %s at the cost limit', (_, schema, value) => {
    expect(() => check(schema, value())).toThrow('validating the inputs exceeded the cost limit of 4000000 operations')
  })

  it('refuses a schema that would escape the limit or never end', () => {
    expect(() => check({ default: {}, $ref: '#/default' }, 1)).toThrow(/must point to a schema/)
    expect(() => check({ $ref: '#' }, 1)).toThrow(/refers to itself/)
    expect(() => check({ pattern: 'a{1000}'.repeat(100) }, 'a')).toThrow(/limit of 50000 characters/)
  })

  it('matches without backtracking', () => {
    expect(() => check({ pattern: '^(a+)+$' }, `${'a'.repeat(200)}!`)).toThrow(/must match pattern/)
  })

  it('leaves headroom for a table of 30,000 rows', () => {
    const properties = { id: { type: 'integer' }, name: { pattern: '^n\\d+$' }, default: { default: 1 } }
    const rows = times(30_000, (id) => ({ id, name: `n${id}` }))
    const schema = {
      uniqueItems: true,
      items: { $ref: '#/$defs/row' },
      $defs: { row: { properties, additionalProperties: false } },
    }
    expect(check(schema, rows).at(-1)).toEqual({ id: 29_999, name: 'n29999', default: 1 })
    expect(rows[0]).toEqual({ id: 0, name: 'n0' })
  })

  it('decides as the unmetered validator does', async () => {
    const key = fc.constantFrom('a', 'const', 'properties', 'enum')
    const { value, schema } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 2 },
        fc.constantFrom(1, 2, 'a', 'ab', null),
        fc.array(tie('value'), { maxLength: 3 }),
        fc.dictionary(key, tie('value'), { noNullPrototype: true }),
      ),
      schema: fc.oneof(
        { maxDepth: 3 },
        fc.constantFrom({}, { uniqueItems: true }, { type: 'array' }, { pattern: '^a$' }, { required: ['a'] }),
        fc.record({ const: tie('value') }),
        fc.record({ properties: fc.dictionary(key, tie('schema')), additionalProperties: fc.boolean() }),
        ...['items', 'not', 'contains', 'propertyNames'].map((name) => fc.record({ [name]: tie('schema') })),
        ...['anyOf', 'oneOf', 'allOf'].map((name) => fc.record({ [name]: fc.tuple(tie('schema'), tie('schema')) })),
      ),
    }))
    const reference = new Ajv2020({ strict: false, meta: false, validateSchema: false })
    await fc.assert(
      fc.property(schema, fc.array(value, { minLength: 10, maxLength: 10 }), (generated, values) => {
        const plain = JSON.parse(JSON.stringify(generated))
        const [expected, actual] = [reference.compile(plain), compileSchema(plain, 'inputs')]
        const accepts = (each) => {
          try {
            return actual(each) === each
          } catch {
            return false
          }
        }
        expect(values.map(accepts)).toEqual(values.map((each) => expected(each)))
      }),
      { seed: seedOr(32), numRuns: scaled(100) },
    )
  })
})
