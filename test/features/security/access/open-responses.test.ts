import { EventEmitter } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { OpenResponses } from '../../../../src/features/security/access/open-responses.ts'
import { realClock } from '../../../../src/std/clock.ts'

/** A request for a stream, whose response has not begun. Its key is valid until `revoke`. */
function pendingStream() {
  let principal = { id: 'key:ada' }
  let changed
  const current = {
    isEnabled: true,
    jwt: null,
    grantsOf: () => ({ signature: 'all' }),
    principalOfKey: () => principal,
    isRemoved: () => false,
    barredIdOf: () => undefined,
  }
  const open = new OpenResponses({ current }, { onChanged: (each) => (changed = each) }, { isClosed: false }, realClock)
  onTestFinished(() => open.stop())
  const delivered = []
  const response = Object.assign(new EventEmitter(), {
    req: { method: 'GET', headers: {}, complete: true },
    destroyed: false,
    destroy: () => (response.destroyed = true),
    write: (text) => response.destroyed || delivered.push(text),
  })
  open.track(response, { principal, keyHash: 'hash' })
  const revoke = () => {
    principal = undefined
    changed()
  }
  return { response, delivered, revoke }
}

it('delivers the events of a stream while its key is valid', () => {
  const { response, delivered } = pendingStream()
  response.write('event')
  expect(delivered).toEqual(['event'])
})

it('delivers nothing through a stream that begins after its key was revoked', () => {
  const { response, delivered, revoke } = pendingStream()
  revoke()
  // The answer could still be a denial.
  expect(response.destroyed).toBe(false)
  response.write('event')
  expect([response.destroyed, delivered]).toEqual([true, []])
})
