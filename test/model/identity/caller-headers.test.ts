import { expect, it } from 'vitest'
import { callerHeaders } from '../../../src/model/identity/caller-headers.ts'

it('sends a forwarded header under its new name only', () => {
  const server = { forwardHeaders: { 'X-Token': 'Authorization' } }
  expect(callerHeaders(server, null, { 'x-token': 'Bearer a', 'x-other': 'b' })).toEqual({ authorization: 'Bearer a' })
})
