import { expect, it } from 'vitest'
import { callerHeaders } from '../../../src/model/identity/caller-headers.ts'
import { levelNeededBy } from '../../../src/model/server/key-levels.ts'

it('sends a forwarded header under its new name only, and needs feature level 4 for that', () => {
  const server = { forwardHeaders: { 'X-Token': 'Authorization' } }
  expect(callerHeaders(server, null, { 'x-token': 'Bearer a', 'x-other': 'b' })).toEqual({ authorization: 'Bearer a' })
  expect([server, { forwardHeaders: ['X-Token'] }].map((each) => levelNeededBy(each).level)).toEqual([4, 3])
})
