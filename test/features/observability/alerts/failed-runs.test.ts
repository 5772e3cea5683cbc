import { expect, it } from 'vitest'
import { FailedRuns } from '../../../../src/features/observability/alerts/core/failed-runs.ts'
import { finishedKey } from '../../../../src/features/workflows/state/runs.ts'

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
  const finished = {
    values: ({ after }) => [...runs].filter(([id, run]) => finishedKey(id, run) > after).map(([id]) => id),
  }
  const tables = { runs, finished, specs: { get: () => ({ workflow: 'w' }) }, workflows: new Set(workflows) }
  return new FailedRuns(tables)
    .conditions(10_000, { enabled: true, windowMs: 60_000, failuresMin: 1, ...rule })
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

it('names the latest run and its step, but not its data', () => {
  expect(messages('sffff')).toEqual([
    'the last 4 runs of workflow w failed, the latest at step fetch (tool-error); see "quorate run show r4"',
  ])
})

it('ignores a deleted workflow', () => {
  expect(messages('f', {}, [])).toEqual([])
})
