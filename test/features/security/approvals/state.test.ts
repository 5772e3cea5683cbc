import { expect, it } from 'vitest'
import { approvalLimits, approvalsState } from '../../../../src/features/security/approvals/state.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const result = { kind: 'result', text: 'sealed' }

function setUp() {
  const state = memoryState(approvalsState)
  const request = { principal: 'a', fingerprint: 'f', key: null, step: null, tool: 't', call: 'sealed', round: 0 }
  const requirements = [{ policy: 'p', roles: [] }]
  const hold = (id, changes = {}, time = 0) =>
    state.apply('hold', { ...request, id, requirements, timeoutMs: 1000, ...changes }, time)
  const decide = (id, verdict = 'approve', time = 0) =>
    state.apply('decide', { id, verdict, by: 'b', comment: null, policies: ['p'] }, time)
  const claim = (id, token, attempt = 0) => state.apply('claim', { id, token, node: 'n1', attempt })
  const settle = (id, token, answer) => state.apply('settle', { id, token, answer })
  return { state, hold, decide, claim, settle, statusOf: (id) => state.tables.approvals.get(id)?.status }
}

it('attaches the same arguments until the outcome is collected, and a key for good', () => {
  const { state, hold, decide, claim, settle } = setUp()
  hold('1', { key: 'k' })
  expect([hold('2'), hold('3', { principal: 'other' }), hold('4', { key: 'k', fingerprint: 'g' })]).toEqual([
    { id: '1' },
    { id: '3' },
    'key-reused',
  ])
  decide('1')
  claim('1', 'x')
  settle('1', 'x', result)
  expect(hold('5')).toEqual({ id: '1' })
  state.apply('collect', '1')
  expect([hold('6'), hold('7', { key: 'k' })]).toEqual([{ id: '6' }, { id: '1' }])
})

it('does not give an old outcome to a call without a key', () => {
  const { hold, decide } = setUp()
  hold('1')
  decide('1', 'reject')
  expect([hold('2', {}, 3_599_999), hold('3', {}, 3_600_000)]).toEqual([{ id: '1' }, { id: '3' }])
})

it('refuses a decision after the deadline', () => {
  const { hold, decide, statusOf } = setUp()
  hold('1')
  expect([decide('1', 'approve', 1000), statusOf('1')]).toEqual([false, 'expired'])
})

it('grants one claim, and refuses its delayed duplicate after a release', () => {
  const { hold, decide, claim, settle } = setUp()
  hold('1')
  expect(claim('1', 'x')).toBe(false)
  decide('1')
  expect([claim('1', 'x'), claim('1', 'x'), claim('1', 'y'), decide('1', 'cancel')]).toEqual([true, true, false, false])
  settle('1', 'x', null)
  expect([claim('1', 'x'), claim('1', 'y', 1)]).toEqual([false, true])
})

it('accepts a late answer, but no new claim, once the outcome is unknown', () => {
  const { state, hold, decide, claim, settle, statusOf } = setUp()
  hold('1')
  decide('1')
  claim('1', 'x')
  state.apply('abandon', { id: '1', token: 'x' })
  expect([claim('1', 'x'), claim('1', 'y'), statusOf('1')]).toEqual([false, false, 'unknown'])
  settle('1', 'x', result)
  expect(statusOf('1')).toBe('executed')
})

it('bounds the open approvals of each principal by count and size', () => {
  const { hold, decide } = setUp()
  for (let count = 0; count < approvalLimits.openPerPrincipal; count += 1) hold(`${count}`, { fingerprint: `${count}` })
  expect([hold('more'), hold('other', { principal: 'b' })]).toEqual(['principal-full', { id: 'other' }])
  decide('0', 'reject')
  expect(hold('large', { call: 'x'.repeat(approvalLimits.bytesPerPrincipal) })).toBe('principal-full')
  expect(hold('more')).toEqual({ id: 'more' })
})

it('never runs a call from a restored backup', () => {
  const { state, hold, decide, claim, statusOf } = setUp()
  hold('1')
  hold('2', { fingerprint: 'g' })
  decide('2')
  state.restoreBackup()
  expect([statusOf('1'), statusOf('2'), decide('1'), claim('2', 'x')]).toEqual(['unknown', 'unknown', false, false])
})
