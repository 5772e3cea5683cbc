import { expect, it } from 'vitest'
import { alertsSection } from '../../../../src/config/sections/alerts.ts'
import { WorkflowProblems } from '../../../../src/features/observability/alerts/core/workflow-problems.ts'
import { Budget } from '../../../../src/std/budget.ts'

const progressOf = {
  s: { status: 'succeeded' },
  f: { status: 'failed', error: { step: 'fetch', code: 'tool-error', message: 'private' } },
  r: { status: 'compensated', stop: 'failed' },
  c: { status: 'cancelled' },
  u: { status: 'compensated', stop: 'cancelled' },
}

/** One run a second, oldest first, evaluated at second 10. */
function messages(history, rule = {}, workflows = ['w']) {
  const runs = new Map(
    history.split('').map((mark, at) => [`r${at}`, { progress: progressOf[mark], updatedAt: at * 1000 }]),
  )
  const tables = {
    runs,
    finished: new Set(runs.keys()),
    specs: { get: (id) => ({ id, workflow: 'w' }) },
    workflows: new Set(workflows),
    records: new Map(),
    webhooks: new Map(),
    schedules: new Map(),
    failedKeys: { usage: { records: new Budget() } },
  }
  return new WorkflowProblems(tables)
    .conditions(10_000, alertsSection.parse({ rules: { run_failed: rule } }).rules, [])
    .map(({ message }) => message)
}

it.each([
  ['sf', {}, 1],
  ['fs', {}, 0],
  ['fc', {}, 1],
  ['sr', {}, 1],
  ['su', {}, 0],
  ['fsf', { failuresMin: 2 }, 0],
  ['fcf', { failuresMin: 2 }, 1],
  ['ff', { windowMs: 8000 }, 0],
])('the runs %s with %j raise %d alerts', (history, rule, count) => {
  expect(messages(history, rule)).toHaveLength(count)
})

it.each([33, 100, 1000])('fires from exactly %d failures on', (failuresMin) => {
  const counts = [failuresMin - 1, failuresMin, 3000].map(
    (count) => messages('f'.repeat(count), { failuresMin }).length,
  )
  expect(counts).toEqual([0, 1, 1])
})

it('names the latest run and its step, but not its data', () => {
  expect(messages('sffff')).toEqual([
    'the last 4 runs of workflow w failed, the latest at step fetch (tool-error); see "quorate run show r4"',
  ])
})

it('ignores a deleted workflow', () => {
  expect(messages('f', {}, [])).toEqual([])
})
