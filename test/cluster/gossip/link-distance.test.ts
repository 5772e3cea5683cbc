import { expect, it } from 'vitest'
import { LinkDistance } from '../../../src/cluster/gossip/link-distance.ts'

/** The estimate after each answer. The answers are two seconds apart. */
function estimates(answers, everyMs = 2000) {
  const link = new LinkDistance()
  return answers.map((answer, index) => {
    const [roundTripMs, loopDelayMs = 1] = [answer].flat()
    link.record({ atMs: index * everyMs, roundTripMs, loopDelayMs })
    return link.ms
  })
}

const times = (count, answer) => Array.from({ length: count }, () => answer)

it('trusts one fast answer, but waits for three slow ones', () => {
  expect(estimates([0.5])).toEqual([0.5])
  expect(estimates([300, 82, 80])).toEqual([undefined, undefined, 80])
})

it('counts answers that one stall has delayed as one', () => {
  expect(estimates(times(5, 300), 100).at(-1)).toBeUndefined()
})

it('falls with the first faster answer', () => {
  expect(estimates([200, 200, 200, 2]).at(-1)).toBe(2)
})

it('rises when every answer of half a minute was slower', () => {
  expect(estimates([1, ...times(16, 200)]).slice(-2)).toEqual([1, 200])
})

it('does not rise while busy event loops explain the delay', () => {
  expect(estimates([1, ...times(100, [200, 250])]).at(-1)).toBe(1)
  expect(estimates(times(100, [200, 250])).at(-1)).toBeUndefined()
})

it('still finds a busy node far if it is', () => {
  expect(estimates(times(3, [210, 20])).at(-1)).toBe(210)
})

it('keeps an estimate from answers that are minutes apart', () => {
  expect(estimates([80, 80, 80, 500, 500], 100_000).at(-1)).toBe(80)
})
