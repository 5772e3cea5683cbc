import { createHash } from 'node:crypto'
import { expect, it } from 'vitest'
import { overloads } from '../../../src/expressions/functions/table.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { highestNeed } from '../../../src/features/workflows/definition/level-needs.ts'
import { lowestFeatureLevel } from '../../../src/model/cluster/feature-level.ts'

const needsOf = (step, rest = {}) =>
  compileWorkflow({ name: 'w', steps: { a: { tool: 't' }, b: { tool: 't', ...step } }, ...rest }).needs

it.each([
  ['inputs.sum() > 1', 'sum', 3],
  ['int(inputs) + int(1.5) + int("1")', 'int', 2],
  ['int(timestamp(inputs)) > int(inputs)', 'int', 3],
  ['has(inputs.groupBy(x, x.sum()).a)', 'groupBy', 7],
  ['regex.replace(inputs, "a", "b")', 'regex.replace', 7],
  ['inputs.map(regex, regex.replace("a", "b"))', 'replace', 2],
  ['fromCsv(inputs.text, inputs.delimiter)', 'fromCsv', 7],
  ['fromCsv(inputs, {"header": false}) + fromCsv(inputs)', 'fromCsv', 8],
])('%s calls an overload of %s from level %d', (until, name, level) => {
  expect(needsOf({ until }).get(`the function "${name}"`)).toBe(level)
})

const addDays = '${{ addDays("2026-01-01", 1) }}'

it.each([
  { outputs: addDays },
  { concurrency: { max: 1, key: addDays } },
  { webhook: { verify: 'github', inputs: { day: addDays } } },
  { finally: { block: { when: true, steps: { inner: { value: addDays } } } } },
])('finds the function in %j', (rest) => {
  expect(needsOf({}, rest).get('the function "addDays"')).toBe(8)
})

it('asks the cluster only for a level that a node may lack', () => {
  const needs = new Map(needsOf({}, { outputs: addDays }))
  expect(highestNeed(needs)).toBeNull()
  needs.set('the key "new"', lowestFeatureLevel + 1)
  expect(highestNeed(needs)).toEqual({ use: 'the key "new"', level: lowestFeatureLevel + 1 })
})

it('adds no function to a released level', () => {
  const released = overloads.filter(({ level }) => level > 2 && level <= 7)
  const lines = released.map(({ level, signature }) => `${level} ${signature}`).sort()
  expect(createHash('sha256').update(lines.join()).digest('hex').slice(0, 16)).toBe('4cb24a5574988094')
})
