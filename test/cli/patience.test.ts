import { expect, it } from 'vitest'
import { Patience } from '../../src/cli/stdio-bridge/patience.ts'

it('waits longer for a node that keeps answering late, for all nodes once two do, and not for long', () => {
  const patience = new Patience()
  const at = (nowMs) => [0, 1, 2].map((node) => patience.msFor(node, nowMs))
  patience.answeredLate(0, 9000, 0)
  patience.answeredLate(0, 8000, 5)
  expect(at(10)).toEqual([200, 200, 200])
  patience.answeredLate(0, 800, 900)
  expect(at(901)).toEqual([4000, 200, 200])
  patience.answeredLate(1, 1000, 902)
  expect(at(903)).toEqual([4000, 3000, 3000])
  expect(at(11_000)).toEqual([200, 200, 200])
})
