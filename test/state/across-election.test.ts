import { expect, it } from 'vitest'
import { OperatingError } from '../../src/model/operating-error.ts'
import { acrossElection } from '../../src/state/across-election.ts'

it.each([
  ['no-leader', 2, false, 'done', 3],
  ['no-leader', Infinity, false, 'no-leader', 61],
  ['outcome-unknown', 1, true, 'done', 2],
  ['outcome-unknown', 1, false, 'outcome-unknown', 1],
  ['disk-full', 1, true, 'disk-full', 1],
])('after %s, %d times (idempotent: %s), gives %s', async (code, failures, isIdempotent, outcome, expected) => {
  let [nowMs, proposals] = [0, 0]
  const clock = { monotonic: () => nowMs, after: (ms, fire) => ((nowMs += ms), queueMicrotask(fire), { cancel() {} }) }
  const propose = () =>
    (proposals += 1) > failures ? Promise.resolve('done') : Promise.reject(new OperatingError(code, ''))
  const result = await acrossElection(propose, { clock, isIdempotent }).catch((error) => error.code)
  expect([result, proposals]).toEqual([outcome, expected])
})
