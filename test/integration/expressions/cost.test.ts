import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { CostBudget, ValueError } from '../../../src/expressions/budget.ts'
import { environment } from '../../../src/expressions/environment.ts'
import { compileExpression } from '../../../src/expressions/expression.ts'
import { libraryCosts, overloads } from '../../../src/expressions/functions/table.ts'
import { parseExact, stringifyExact } from '../../../src/std/json/exact-json.ts'
import { sameValue } from '../../../src/std/same-value.ts'
import { scaled } from '../../scale.ts'
import { expensiveExpressions, expensiveVariables } from '../../expressions/expensive.ts'
import { seedOr } from '../../seeds.ts'

const evaluate = (source, variables) => compileExpression(source).evaluate(variables)
const seeded = { seed: seedOr(32), numRuns: scaled(100) }

describe('the cost of expressions', () => {
  const x = expensiveVariables()

  it('is declared for every function of the library', () => {
    const macros = 'has all exists exists_one map filter sortBy groupBy indexBy bind or orValue _adapt'.split(' ')
    const declared = new Set([...macros, ...libraryCosts.keys(), ...overloads.map(({ name }) => name)])
    expect(environment.getDefinitions().functions.filter(({ name }) => !declared.has(name))).toEqual([])
  })

  it.each(Object.entries(expensiveExpressions))('stops %s at a limit', (_, source) => {
    expect(() => compileExpression(source).evaluate({ x }, new CostBudget())).toThrow(/limit of/)
  })

  it('charges searches for what they read again, and only those', () => {
    const countWith = (pattern) =>
      compileExpression('size(regex.extractAll(text, pattern))').evaluate(
        { text: 'ab'.repeat(1000), pattern },
        new CostBudget(100_000),
      )
    expect(countWith('[cd]+|[ab]')).toBe(2000)
    expect(() => countWith('[ab]*[cd]|[ab]')).toThrow(/limit of/)
  })

  it('keeps no variable alive after an evaluation', async () => {
    const expression = compileExpression('cel.bind(y, x, y.map(a, [a].sortBy(b, 1)).size())')
    const reference = new WeakRef([{}])
    expect(expression.evaluate({ x: reference.deref() })).toBe(1)
    await setImmediate()
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    expect([reference.deref(), expression.evaluate({ x: [] })]).toEqual([undefined, 0])
  })

  it('reads 4 MB of CSV within the cost limit', () => {
    const rows = Array.from({ length: 100_000 }, (_, id) => `${id},"Name ${id}",Oslo,12.50,2026-01-01`)
    expect(evaluate('fromCsv(x)', { x: ['id,name,city,sum,day', ...rows].join('\r\n') })).toHaveLength(100_000)
  })

  it('searches text that nearly matches', () => {
    expect(evaluate('[x.as.contains(x.near), x.as.lastIndexOf(x.near), size(x.as.split(x.near))]', { x })).toEqual([
      false,
      -1,
      1,
    ])
  })

  it('refuses JSON text with too many values before it builds them', () => {
    const text = `[${'{},'.repeat(7_000_000)}{}]`
    expect(() => evaluate('fromJson(text)', { text })).toThrow('exceeds the limit of 1000000 values')
    expect(() => evaluate('bytes(text).json()', { text })).toThrow('exceeds the limit of 1000000 values')
  })

  it.each([
    'x.rows.map(row, {"id": row.id, "label": "%s!".format([row.name])}).size()',
    'x.rows.filter(row, row.name.matches("^n\\\\d+$") && !(row.name in x.wide)).size()',
    'x.rows.sortBy(row, row.name).distinct().size()',
    'fromJson(toJson(x.rows)).size()',
    'x.rows.map(row, timestamp(row.id).getHours("Europe/Oslo")).size()',
  ])('leaves headroom for 20,000 rows in %s', (source) => {
    expect(evaluate(source, { x })).toBe(20_000)
  })
})

describe('properties of expressions', () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 12 })
  const json = fc.jsonValue({ maxDepth: 3 }).map((value) => JSON.parse(JSON.stringify(value)))

  it('searches as JavaScript does', async () => {
    const source = '[a.contains(b), a.indexOf(b), a.lastIndexOf(b), a.indexOf(b, n), a.lastIndexOf(b, n), a.split(b)]'
    const expression = compileExpression(source)
    await fc.assert(
      fc.property(text, text, fc.nat(13), (a, long, n) => {
        const b = long.slice(0, 4)
        const expected = [
          a.includes(b),
          a.indexOf(b),
          a.lastIndexOf(b),
          a.indexOf(b, n),
          a.lastIndexOf(b, n),
          a.split(b),
        ]
        expect(expression.evaluate({ a, b, n })).toEqual(expected)
      }),
      seeded,
    )
  })

  it('keeps any JSON value through text, and compares it by content', async () => {
    const expression = compileExpression('[toJson(fromJson(toJson(a))), [a] == [b], size([a, b, a].distinct())]')
    await fc.assert(
      fc.property(json, json, fc.boolean(), (a, other, isCopy) => {
        const b = isCopy ? structuredClone(a) : other
        const isSame = sameValue(a, b) && JSON.stringify(a).length === JSON.stringify(b).length
        const isEqual = isSame && (isCopy || JSON.stringify(a) === JSON.stringify(b))
        expect(expression.evaluate({ a, b })).toEqual([JSON.stringify(a), isEqual, isEqual ? 1 : 2])
      }),
      seeded,
    )
  })

  it('reads any time in any offset', async () => {
    const expression = compileExpression('[timestamp(text), timestamp(text).getHours(zone)]')
    const date = fc.date({ min: new Date('0002-01-01'), max: new Date('9998-01-01'), noInvalidDate: true })
    await fc.assert(
      fc.property(date, fc.integer({ min: -12, max: 14 }), (time, hours) => {
        const zone = `${hours < 0 ? '-' : '+'}${String(Math.abs(hours)).padStart(2, '0')}:00`
        const local = new Date(time.getTime() + hours * 3_600_000)
        const given = { text: local.toISOString().replace('Z', `999${zone}`), zone }
        expect(expression.evaluate(given)).toEqual([time.toISOString(), local.getUTCHours()])
      }),
      seeded,
    )
  })

  it('gives JSON or a ValueError for any call, at the same cost each time', async () => {
    const operand = fc.constantFrom(
      ...'a b 1 -1 2.5 "1s" [a,b] {"k":a} b"x" timestamp(1) duration("1s") a.?k'.split(' '),
    )
    const call = fc.tuple(fc.constantFrom(...overloads), fc.array(operand, { minLength: 9, maxLength: 9 }))
    await fc.assert(
      fc.property(call, json, json, ([{ name, receiver, parameters }, [first, ...rest]], a, b) => {
        const target = ['math', 'lists', 'base64', 'regex'].includes(receiver) ? receiver : `dyn(${first})`
        const operands = rest.slice(0, parameters.length).map((each) => `dyn(${each})`)
        const expression = compileExpression(`${receiver ? `${target}.` : ''}${name}(${operands.join()})`)
        const [once, again] = [new CostBudget(), new CostBudget()].map((budget) => {
          try {
            const value = expression.evaluate({ a, b }, budget)
            const text = stringifyExact(value)
            expect(sameValue(value, JSON.parse(text)) || sameValue(value, parseExact(text))).toBe(true)
          } catch (error) {
            const isInternal = /is not a function|Cannot read|is not iterable/.test(error.message)
            if (isInternal || !(error instanceof ValueError)) throw error
          }
          return budget.spent
        })
        expect(again).toBe(once)
      }),
      { ...seeded, numRuns: seeded.numRuns * 5 },
    )
  })
})
