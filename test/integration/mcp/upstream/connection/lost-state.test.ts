import { expect, it } from 'vitest'
import { sessionBinding } from '../../../../../src/mcp/upstream/connection/lost-state.ts'

const bindingOf = (isPinnedElsewhere) =>
  sessionBinding({ isContinued: false, isPinnedElsewhere, appliesTo: () => true, onUse: () => undefined })

it('owes a lost-state notification to a call that was routed as the first, if the session turns out to have another node', () => {
  const binding = bindingOf(() => true)
  expect(binding.follow('p1')).toBe(true)
  binding.told('p1')
  expect(binding.follow('p1')).toBe(false)
})

it('owes none to the first call of a session', () => {
  expect(bindingOf(() => false).follow('p1')).toBe(false)
})
