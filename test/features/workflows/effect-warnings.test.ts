import { expect, it } from 'vitest'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { workflowWarnings } from '../../../src/features/workflows/warnings/warnings.ts'

function warningsOf(definition: object, ...others): string {
  const surroundings = {
    toolNames: () => new Set(),
    tool: () => ({}),
    requires: () => [],
    isReadOnly: (tool) => tool === 'read',
    workflow: (name) => others.find((other) => other.name === name),
    parentsOf: () => others,
  }
  return workflowWarnings(compileWorkflow({ name: 'w', ...definition }), surroundings).join('\n')
}

const write = { tool: 'write' }
const undone = { ...write, compensate: write }
const insert = { tool: 'db__insert' }
const notify = { tool: 'chat__post' }
const chain = (...steps) =>
  Object.fromEntries(steps.map((step, at) => [`s${at}`, { ...step, dependsOn: at === 0 ? [] : [`s${at - 1}`] }]))

it.each([
  [{ steps: chain(write, write), finally: { unlock: write } }, /after its "finally" step "unlock".*"s0"/],
  [{ steps: chain(undone, write, write) }, /"s1" a second time/],
  [{ steps: chain(undone, write), finally: { report: write } }, /^$/],
  [{ steps: chain({ tool: 'read' }, write), finally: { report: write } }, /^$/],
  [{ steps: chain(write, write) }, /^$/],
  [{ steps: chain(insert, insert), finally: { notify } }, /^$/],
  [{ steps: chain(insert, insert), finally: { notify, drop: { tool: 'db__drop' } } }, /"finally" step "drop"/],
  [
    { steps: chain(insert, insert), finally: { rm: { tool: 'sh__rm', arguments: { path: '${{ steps.s0.text }}' } } } },
    /"finally" step "rm"/,
  ],
])('checks the retry of the child %j, whichever is applied last', (sections, expected) => {
  const child = { name: 'child', ...sections }
  const parent = { name: 'w', steps: { a: { workflow: 'child', retry: {} } } }
  expect(warningsOf(parent, child)).toMatch(expected)
  expect(warningsOf(child, parent)).toMatch(expected)
  expect(warningsOf({ steps: { a: { workflow: 'child' } } }, child)).toBe('')
})

it.each([
  [{}, /a write of "a.s0".*continueOnError/],
  [{ steps: undefined, workflow: 'child' }, /continueOnError/],
  [{ continueOnError: true }, /^$/],
  [{ concurrencyMax: 1 }, /^$/],
  [{ steps: chain(undone, write) }, /^$/],
  [{ steps: chain({ tool: 'read' }, write) }, /^$/],
])('says whether one failure strands the other items of a block with %j', (keys, expected) => {
  const steps = chain(write, write)
  const a = JSON.parse(JSON.stringify({ forEach: [1, 2], once: 'item', steps, ...keys }))
  expect(warningsOf({ steps: { a } }, { name: 'child', steps })).toMatch(expected)
})

it.each([
  [
    '*/45 * * * *',
    'one gap is 15 minutes instead of 45; choose a step that divides 60, or list the values, as in "0,45"',
  ],
  ['5/25 9-17 * * 1-5', 'one gap is 10 minutes instead of 25'],
  ['0-59/45 * * * *', 'one gap is 15 minutes instead of 45'],
  ['*/7 * * * * *', 'one gap is 4 seconds instead of 7'],
  ['0 */5 * * *', 'one gap is 4 hours instead of 5'],
  ['0 0 */10 * *', 'not always 10 days'],
  ['0 0 1 */5 *', 'one gap is 2 months instead of 5'],
  ['0 0 * * */2', 'one gap is 1 day instead of 2'],
])('warns of the uneven step in %s', (schedule, warning) =>
  expect(warningsOf({ schedule, steps: { a: { tool: 'read' } } })).toContain(warning),
)

it.each([
  '*/20 */6 */1 */3 *',
  '0,45 * * * *',
  '5/15 * * * *',
  '*/45 9 * * *',
  '0 9-17/5 * * *',
  '0 */5 * * 1',
  '@hourly',
])('finds no uneven step in %s', (schedule) =>
  expect(warningsOf({ schedule, steps: { a: { tool: 'read' } } })).toBe(''),
)

it.each([
  ['0 0 1 * *', '30d', '62d'],
  ['0 0 31 * *', '90d', '122d'],
  ['* * * 1-11 *', '30d', '63d'],
  ['*/5 * * * 1-5', '1h', '5d'],
  ['0 9-17 * * *', '1d', '2d'],
  ['0 0 1 * *', '62d', undefined],
  ['*/10 * * * *', '20m', undefined],
])('compares the schedule %s with keepMs %s', (schedule, keepMs, advised) => {
  const warnings = warningsOf({ schedule, steps: { a: { ...write, once: { key: '"k"', keepMs } } } })
  expect(/at least (\w+)/.exec(warnings)?.[1]).toBe(advised)
})

it('warns of the last write of a grandchild, which a later failure of the child rolls back', () => {
  const child = { name: 'child', steps: chain({ workflow: 'inner' }, undone) }
  const inner = { name: 'inner', steps: chain(undone, write) }
  expect(warningsOf({ steps: { a: { workflow: 'child', retry: {} } } }, child, inner)).toMatch(
    /"inner" .* a second time/,
  )
})
