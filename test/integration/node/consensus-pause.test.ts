import { expect, it } from 'vitest'
import { mayPause, msUntilSlot } from '../../../src/node/consensus-pause.ts'

const viewOf = ({ self = 'n1', leader = 'n2', voters = 'n1 n2 n3', votersOutgoing = [], reached = 'n2 n3' }) =>
  ({ self, leader, configuration: { voters: voters.split(' '), votersOutgoing }, reached: reached.split(' ') }) as never

it.each([
  ['a follower whose fellow voters are a majority', {}],
  ['the only voter', { leader: 'n1', voters: 'n1' }],
  ['a learner', { self: 'n4', reached: 'n2' }],
])('lets %s pause', (_, view) => {
  expect(mayPause(viewOf(view))).toBe(true)
})

it.each([
  ['the leader', { leader: 'n1' }],
  ['a node without a leader', { leader: null }],
  ['a follower that the majority needs', { reached: 'n2 n4' }],
  ['one of two voters', { voters: 'n1 n2' }],
  ['a voter during a change of the voters', { votersOutgoing: ['n1', 'n2'] }],
])('does not let %s pause', (_, view) => {
  expect(mayPause(viewOf(view))).toBe(false)
})

it('gives voters slots that are five seconds apart, whenever they ask', () => {
  const slotOf = (self: string, nowMs: number) => (nowMs + msUntilSlot(viewOf({ self }), nowMs)) % 15_000
  for (const nowMs of [0, 4999, 1_800_000_012_345])
    expect(['n1', 'n2', 'n3'].map((self) => slotOf(self, nowMs))).toEqual([0, 5000, 10_000])
})
