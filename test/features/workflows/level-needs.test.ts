import { createHash } from 'node:crypto'
import { expect, it } from 'vitest'
import { overloads } from '../../../src/expressions/functions/table.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { highestNeed } from '../../../src/features/workflows/definition/level-needs.ts'

const needOf = (step, rest = {}) =>
  highestNeed(compileWorkflow({ name: 'w', steps: { a: { tool: 't' }, b: { tool: 't', ...step } }, ...rest }).needs)

it.each([
  ['inputs.sum() > 1', 3, 'the function "sum"'],
  ['int(timestamp(inputs)) > int(inputs)', 3, 'the function "int"'],
  ['inputs.map(x, string(duration(x)))', 3, 'the function "string"'],
  ['inputs.sortBy(x, x)', 3, 'the function "sortBy"'],
  ['steps.a.items', 3, 'the step field "items"'],
  ['has(inputs.groupBy(x, x.sum()).a)', 7, 'the function "groupBy"'],
  ['regex.replace(inputs, "a", "b")', 7, 'the function "regex.replace"'],
  ['inputs.chunk("of the wrong type")', 7, 'the function "chunk"'],
  ['fromCsv(inputs.text, inputs.delimiter)', 7, 'the function "fromCsv"'],
  ['cel.bind(s, steps.a, s.text)', 7, 'the step field "text"'],
  ['fromCsv(inputs, {"header": false}) + fromCsv(inputs)', 8, 'the function "fromCsv"'],
  ['decodeText(inputs, "latin1")', 8, 'the function "decodeText"'],
  ['text == ""', 7, 'the variable "text"'],
])('%s needs level %d', (until, level, use) => {
  expect(needOf({ until })).toEqual({ level, use })
})

it.each([
  'int(inputs) + int(1.5) + int("1") > size(string(timestamp(inputs)).split("-"))',
  'inputs.map(regex, regex.replace("a", "b"))',
  'duration(inputs).getHours() + size([string(1)])',
])('%s runs on every release', (until) => {
  expect(needOf({ until })).toBeNull()
})

const newest = '${{ addDays("2026-01-01", 1) }}'

it.each([
  { outputs: newest },
  { concurrency: { max: 1, key: newest } },
  { webhook: { verify: 'github', inputs: { day: newest } } },
  { finally: { block: { when: true, steps: { inner: { value: newest } } } } },
])('finds the function in %j', (rest) => {
  expect(needOf({}, rest)).toEqual({ level: 8, use: 'the function "addDays"' })
})

it('adds no function to a released level', () => {
  const released = overloads.filter(({ level }) => level > 2 && level <= 7)
  const lines = released.map(({ level, signature }) => `${level} ${signature}`).sort()
  expect(createHash('sha256').update(lines.join()).digest('hex').slice(0, 16)).toBe('4cb24a5574988094')
})

it('needs level 8 for the prefill of an approval', () => {
  const steps = { a: { approval: { schema: {}, data: {} } } }
  expect(needOf({}, { steps })).toEqual({ level: 8, use: 'the key "approval.data"' })
})
