import { expect, it } from 'vitest'
import { CommitPace } from '../../src/state/commit-pace.ts'

it('follows the last write, but not one that spans an election, and never waits for a lost one', () => {
  let nowMs = 0
  const pace = new CommitPace({ monotonic: () => nowMs })
  const write = (tookMs, term = 1) => {
    const id = `p${nowMs}`
    pace.proposed(id, 1)
    nowMs += tookMs
    pace.ended(id, term)
    return pace.patienceMs(5000)
  }
  expect([write(10), write(6000), write(20_000), write(10), write(9000, 2)]).toEqual([5000, 18_000, 30_000, 5000, 5000])
  pace.proposed('lost', 1)
  nowMs += 30_000
  expect(write(2000)).toBe(6000)
})
