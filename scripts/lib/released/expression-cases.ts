/**
 * The expressions whose values a release records: those of its own tests, each of its functions with ordinary and
 * awkward operands, the operators, and the ways in which systems write a date.
 */
import { execFile } from 'node:child_process'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import type { Overload } from '../../../src/expressions/functions/table.ts'
import type { Checkout } from './checkout.ts'

export type Case = { readonly source: string; readonly variables?: Record<string, unknown> }

export async function casesOf(checkout: Checkout): Promise<Case[]> {
  const { overloads } = await checkout.load('src/expressions/functions/table.ts')
  const sources = [...overloads.flatMap(callsOf), ...operations(), ...dates()]
  return [...sources.map((source) => ({ source })), ...(await casesOfTests(checkout))]
}

const typed = {
  string: ['"a,b\\n1,2"', '""', '"12"', '" Größe 😀 "', '","', '"Europe/Oslo"', '"2026-04-03"', '"%F"', '"90m"'],
  int: ['2', '0', '-1', '9007199254740993'],
  double: ['2.5', '-3.0', '1e99'],
  uint: ['2u'],
  bool: ['true'],
  bytes: ['b"ab"', 'b"\\xff"'],
  list: ['[3, 1.5, 2]', '[]', '["b", "a"]', '[{"a": 1}, {"a": null}]'],
  map: ['{"a": 1, "b": [true]}', '{}'],
  timestamp: ['timestamp("2026-03-29T01:30:00.500Z")', 'timestamp("9999-12-31T00:00:00Z")'],
  duration: ['duration("48h")', 'duration("-1.5s")'],
}
const oneOfEach = [...Object.values(typed).map(([first]) => first), 'null', '{"a": 2}.?a', '{"a": 2}.?b']
const operands: Record<string, string[]> = { ...typed, dyn: oneOfEach }
const callsPerFunction = 20

function combinations(lists: readonly string[][]): string[][] {
  return lists.reduce<string[][]>((rows, list) => rows.flatMap((row) => list.map((each) => [...row, each])), [[]])
}

/** A receiver that is no type is a namespace, such as `math`. */
function callsOf({ name, receiver, parameters }: Overload): string[] {
  const targets = receiver === undefined ? [''] : (operands[receiver] ?? [receiver]).map((each) => `${each}.`)
  const lists = [targets, ...parameters.map((type) => operands[type] ?? oneOfEach)]
  const calls = Array.from({ length: callsPerFunction }, (_, at) => {
    // Its digits choose the operands. A prime stride varies them all.
    let number = at * 7919
    const [target, ...given] = lists.map((list) => {
      const operand = list[number % list.length]
      number = Math.floor(number / list.length)
      return operand
    })
    return `${target}${name}(${given.join(', ')})`
  })
  return [...new Set(calls)]
}

function operations(): string[] {
  const values = oneOfEach.map((each) => `dyn(${each})`)
  const ends = ['timestamp("0001-01-01T00:00:00Z")', ...typed.timestamp]
  return [
    ...combinations([values, ['+', '-', '*', '/', '%', '<', '==', 'in'], values]),
    ...combinations([ends, ['+', '-'], typed.duration, ['', `> ${typed.timestamp[0]}`]]),
  ].map((words) => words.join(' ').trim())
}

function dates(): string[] {
  const inNumbers = ['2026-04-03', '2026/04/03', '04/03/2026', '4/3/2026,', '04/13/2026', '04.03.2026', '02/30/2026']
  const inWords = [
    '3 Apr 2026',
    'April 3, 2026',
    '03-Apr-2026',
    'Fri, 03 Apr 2026',
    'Mon, 03 Apr 2026',
    'Fri Apr 3 2026',
  ]
  const clocks = ['', ' 14:05', ' 14:05:09.250', ' 12:00:00 PM', ' 2:05:09 am']
  const zones = ['', ' GMT', ' +0200', ' EDT']
  return combinations([[...inNumbers, ...inWords], clocks, zones]).map((parts) => `timestamp("${parts.join('')}")`)
}

/** Runs the checkout's tests of expressions, and notes each small evaluation. A property test gives its first few. */
async function casesOfTests(checkout: Checkout): Promise<Case[]> {
  const folder = await mkdtemp(path.join(tmpdir(), 'quorate-cases-'))
  const [config, noted] = [path.join(folder, 'vitest.config.mjs'), path.join(folder, 'cases')]
  const wrapper = `
    import { appendFileSync } from 'node:fs'
    const counts = new Map()
    export function compileExpression(source, ...rest) {
      const expression = compileUnnoted(source, ...rest)
      function evaluate(given, budget) {
        const value = expression.evaluate(given, budget)
        const variables = expression.variables.size > 0 ? given : undefined
        counts.set(source, (counts.get(source) ?? 0) + 1)
        try {
          const line = JSON.stringify({ source, variables })
          if (line.length < 1000 && counts.get(source) <= 30) appendFileSync(${JSON.stringify(noted)}, line + '\\n')
        } catch {} // The variables are not JSON.
        return value
      }
      return { ...expression, evaluate }
    }`
  const test = { include: ['test/expressions/*.test.ts'], exclude: ['**/{cost,json-schema,against-library}.*'] }
  await writeFile(
    config,
    `const transform = (code, id) => id.endsWith('src/expressions/expression.ts')
      ? code.replace('export function compileExpression', 'function compileUnnoted') + ${JSON.stringify(wrapper)}
      : null
    export default { plugins: [{ name: 'note', transform }], test: ${JSON.stringify(test)} }`,
  )
  try {
    const vitest = [checkout.pathOf('node_modules/vitest/vitest.mjs'), 'run', '--maxWorkers=1', '--testTimeout=120000']
    await promisify(execFile)(process.execPath, [...vitest, '--config', config, '--root', checkout.root])
    const lines = (await readFile(noted, 'utf8')).trim().split('\n')
    return lines.toSorted().map((line) => JSON.parse(line))
  } finally {
    await rm(folder, { recursive: true })
  }
}
