import { expect, it, onTestFinished } from 'vitest'
import { KeyRevocations } from '../../../../src/features/security/access/revocations.ts'
import { callerKeys, credentialIn, credentialKey, isOfApiKey } from '../../../../src/model/identity/caller.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { waitFor } from '../../../wait.ts'

const key = (name, keyId) => ({ id: `key:${name}`, keyId, roles: [] })
const [old, renewed, unseen] = [key('ci', 'a'), key('ci', 'b'), key('other', 'c')]
const user = { id: 'jwt:ci', issuer: 'https://a.example', roles: [] }

function start(active) {
  let changed
  const world = { hasQuorum: false, held: new Set([old, renewed, unseen, user]), endedNames: [], failures: 0 }
  const policies = {
    current: undefined,
    onChanged: (listener) => (changed = listener),
    state: { barrier: async () => world.hasQuorum || Promise.reject(new OperatingError('no-quorum', 'none')) },
  }
  const activate = (keys) => {
    const activeKeys = new Map(keys.map((each) => [credentialKey(each), each]))
    const hasCredentialEnded = (each) => isOfApiKey(each) && !activeKeys.has(credentialIn(each))
    policies.current = { isEnabled: true, validUntil: Infinity, activeKeys, removedCount: 0, hasCredentialEnded }
    changed()
  }
  const revocations = new KeyRevocations({
    policies,
    isCaughtUp: () => true,
    clock: realClock,
    random: new Random(1),
    log: silentLog,
  })
  onTestFinished(() => revocations.stop())
  activate(active)
  revocations.onNameEnded(({ id }) => world.endedNames.push(id))
  revocations.onRevoked((hasEnded) => {
    if (world.failures-- > 0) throw new Error('busy')
    for (const principal of world.held)
      if (hasEnded(callerKeys.heldCall({ principal, forwardedHeaders: { 'x-tenant': 'a' } })))
        world.held.delete(principal)
  })
  return { world, activate }
}

it('reports a key that it saw end without a quorum, and an unknown one only with it', async () => {
  const { world, activate } = start([old])
  world.failures = 2
  activate([renewed])
  await waitFor('the old key to end', () => !world.held.has(old))
  expect([[...world.held], world.endedNames]).toEqual([[renewed, unseen, user], ['key:ci']])
  world.hasQuorum = true
  await waitFor('the unknown key to end', () => !world.held.has(unseen))
  expect([...world.held]).toEqual([renewed, user])
})

it('does not end the name of a key that is rotated', async () => {
  const { world, activate } = start([old, renewed])
  activate([renewed])
  await waitFor('the old key to end', () => !world.held.has(old))
  expect(world.endedNames).toEqual([])
})

it('keys data by credential and forwarded headers, and sessions and runs by name', () => {
  const distinct = (keyOf, callers) => new Set(callers.map((caller) => keyOf(caller))).size
  const principals = [old, renewed, user, { ...user, issuer: 'https://b.example' }].map((principal) => ({ principal }))
  expect([callerKeys.process, callerKeys.recentCall, callerKeys.run].map((each) => distinct(each, principals))).toEqual(
    [4, 4, 2],
  )
  const headers = [undefined, {}, { a: '1', b: '2' }, { b: '2', a: '1' }, { a: '2' }]
  expect(
    distinct(
      callerKeys.storedAnswer,
      headers.map((forwardedHeaders) => ({ principal: old, forwardedHeaders })),
    ),
  ).toBe(3)
})
