import { setImmediate } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { authSection } from '../../src/config/sections/auth.ts'
import { Authorizer } from '../../src/features/security/access/authorizer.ts'
import { PolicyStore } from '../../src/features/security/access/policy-store.ts'
import { accessState } from '../../src/features/security/access/state.ts'
import { kvList } from '../../src/features/kv/operations.ts'
import { EventStream } from '../../src/operations/streams.ts'
import { stateOver } from '../../src/library/cluster/state.ts'
import { localBackend } from '../../src/library/node/local-backend.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { ManualClock } from '../cluster/consensus/manual-clock.ts'
import { memoryState } from '../doubles/memory-state.ts'
import { waitFor } from '../wait.ts'

const expiresAt = 90 * 86_400_000 + 7
const roles = ['admin']
const token = { id: 'jwt:agent', roles, expiresAt }

async function subscribe(principal) {
  const clock = new ManualClock()
  const state = memoryState(accessState)
  state.apply('createKey', { name: 'other', hash: 'a', roles, expiresAt: 1000 })
  if (principal.id === 'key:ci') state.apply('createKey', { name: 'ci', hash: 'b', roles, expiresAt })
  const auth = authSection.parse({})
  const access = new Authorizer(
    new PolicyStore({ node: 'n1', auth, hasHook: true, state: state.handle, clock }),
    undefined,
    {},
  )
  const batch = Promise.withResolvers()
  const [entries, errors, changes] = [[], [], []]
  const feed = { take: () => batch.promise, close: () => batch.resolve([]) }
  const invoke = async (operation) => (operation === kvList ? { entries, revision: 1 } : new EventStream(feed))
  const failed = ({ code }) => errors.push(code)
  const node = { access, clock, operations: { invoke }, closed: new AbortController().signal, failed }
  const stop = await stateOver(localBackend(node, { principal })).subscribe('*', (change) => changes.push(change))
  onTestFinished(stop)
  await setImmediate()
  return { clock, batch, entries, errors, changes, stop }
}

it.each([token, { id: 'key:ci', roles }])('ends an idle subscription when $id expires', async (principal) => {
  const { clock, errors } = await subscribe(principal)
  clock.advance(expiresAt - 1)
  await setImmediate()
  expect(errors).toEqual([])
  clock.advance(1)
  await setImmediate()
  expect([errors, clock.timers]).toEqual([['denied'], 0])
})

it('delivers nothing from a listing that ends after the expiry', async () => {
  const { clock, batch, entries, errors, changes } = await subscribe(token)
  batch.reject(new OperatingError('compacted', 'the history is gone'))
  clock.pause(expiresAt)
  entries.push({ key: 'late', value: 1, revision: 2 })
  await waitFor('the listing', () => errors.length + changes.length > 0)
  expect([errors, changes]).toEqual([['denied'], []])
})

it('uses a timer that cannot overflow, and cancels it with the subscription', async () => {
  const { clock, stop } = await subscribe(token)
  const after = vi.spyOn(clock, 'after')
  clock.advance(1000)
  expect(after.mock.lastCall?.[0]).toBeLessThan(2 ** 31)
  stop()
  expect(clock.timers).toBe(0)
})
