import { expect, it } from 'vitest'
import { isHandingOver, nextMoves } from '../../src/process/moves.ts'

const [old, here] = [1, 2].map((version) => ({ node: 'n1', version }))
const [n2, n3] = ['n2', 'n3'].map((node) => ({ node, version: null }))
const staying = { here, others: [], expectsMore: false, prefer: (_, nodes) => nodes[0] }
const leaving = { ...staying, others: ['n2', 'n3'] }
const awaiting = { ...staying, expectsMore: true }
const plain = {
  owner: 'ada',
  at: old,
  next: null,
  activity: 'recent',
  isSession: false,
  keptUntil: 0,
  route: 'ada',
  refusedBy: [],
}
const next = (place, state, dueAt = 200) => ({ next: { place, state, dueAt } })

const movesOf = (bindings, proven) =>
  nextMoves(
    bindings.map((each) => ({ ...plain, ...each })),
    proven,
    100,
  ).map(({ kind, to }) => to ?? kind)

it.each([
  ['stays on the current version', { at: here }, staying, []],
  ['starts on the current version', {}, staying, [here]],
  ['ends at once if idle', { activity: 'none' }, staying, ['end']],
  ['waits for its start', next(here, 'starting'), staying, []],
  ['is switched between two calls', next(here, 'ready'), staying, ['switch']],
  ['is not switched during a call', { ...next(here, 'ready'), activity: 'busy' }, staying, []],
  ['is switched in the end if always busy', { ...next(here, 'ready', 100), activity: 'busy' }, staying, ['switch']],
  ['keeps its process in a rollback', { at: here, ...next(old, 'starting') }, staying, ['cancel']],
  ['goes straight to another node in a drain', next(here, 'starting'), leaving, [n2]],
  ['tries the next node after a refusal', { refusedBy: ['n2'] }, leaving, [n3]],
  ['falls back to this node if all refuse', { refusedBy: ['n2', 'n3'] }, leaving, [here]],
  ['keeps a start on a node that is still proven', next(n3, 'starting'), leaving, []],
  ['waits for a node that an update will prove', {}, awaiting, []],
  ['keeps the old process until its pin has spread', { ...next(n2, 'switched'), route: null }, leaving, []],
  ['then ends it', { ...next(n2, 'switched', 100), route: null }, leaving, ['end']],
  ['keeps its version as a session with time left', { isSession: true, keptUntil: 200 }, staying, []],
  ['moves on this node as a session whose time is up', { isSession: true, ...next(n2, 'switched') }, leaving, [here]],
  ['follows routing as a session', { at: here, isSession: true, ...next(n3, 'switched') }, leaving, [n2]],
])('an owner %s', (_, binding, proven, expected) => {
  expect(movesOf([binding], proven)).toEqual(expected)
})

it("switches a user's processes to another node only together", () => {
  expect(movesOf([next(n2, 'ready'), next(n2, 'starting')], leaving)).toEqual([])
  expect(movesOf([next(n2, 'ready'), next(n2, 'ready')], leaving)).toEqual(['switch', 'switch'])
})

it('lets owners without capacity follow one by one, after the others', () => {
  const full = next(here, 'no-room')
  expect(movesOf([full, next(here, 'starting')], staying)).toEqual([])
  expect(movesOf([full, full], staying)).toEqual([here])
})

it('holds a replica for owners who are on their way, or wait for a node', () => {
  const holds = (binding, proven) => isHandingOver([{ ...plain, ...binding }], proven)
  expect([holds(next(n2, 'starting'), leaving), holds({}, awaiting)]).toEqual([true, true])
  expect([holds(next(n2, 'switched'), leaving), holds({ route: null }, awaiting)]).toEqual([false, false])
  const updating = { isSession: true, ...next(here, 'starting') }
  expect([holds(updating, leaving), holds(updating, staying)]).toEqual([true, false])
})
