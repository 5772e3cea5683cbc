import { expect, it } from 'vitest'
import { masked } from '../../../src/config/secret-keys.ts'
import { assertionsKey, checkAssertions } from '../../../src/config/sections/assertions.ts'
import { authorizationState, grantsPerOwnerMax } from '../../../src/features/security/authorization-server/state.ts'
import { redacted } from '../../../src/model/secrets.ts'
import { memoryState } from '../../doubles/memory-state.ts'

it("hides clients' secrets where the configuration is shown", () => {
  const assertions = { clients: [{ id: 'agent', secret: 'plain' }], roles: ['client'] }
  expect(masked(assertions, ['auth', 'authorizationServer', 'assertions'], new Map())).toEqual({
    clients: [{ id: 'agent', secret: redacted }],
    roles: ['client'],
  })
})

it("frees capacity among a user's grants from assertions, and keeps one that she has consented to", async () => {
  const state = memoryState(authorizationState).handle
  await state.propose('create', { id: 'browser', grant: { owner: 'ann', redirectUri: 'http://localhost/' } })
  const expiresAt = 2 ** 50
  const create = (id, assertion = { key: id, expiresAt }) =>
    state.propose('createAsserted', { id, grant: { owner: 'ann', redirectUri: '' }, login: 'x', expiresAt, assertion })
  for (let n = 1; n < grantsPerOwnerMax; n++) await create(`a${n}`)
  expect(await create('last')).toEqual({ evicted: 'a1' })
  expect([await create('a1'), await create('late', { key: 'late', expiresAt: 0 })]).toEqual(['spent', 'spent'])
})

const agent = { id: 'agent', secret: 'plain' }
const issuer = 'https://org.example.org'

it.each([
  [{ clients: [{ id: 'agent' }] }, 'exactly one of'],
  [{ clients: [{ id: 'agent', public: false }] }, 'exactly one of'],
  [{ clients: [{ ...agent, public: true }] }, 'exactly one of'],
  [{ clients: [agent, { id: 'agent', public: true }] }, 'would make optional'],
  [{ issuer }, 'needs subjectClaim'],
  [{ issuer, subjectClaim: 'email' }, 'another person'],
  [{ issuer, subjectClaim: 'preferred_username' }, 'another person'],
])('refuses %j', (written, message) => {
  const problems = []
  checkAssertions(assertionsKey.parse({ clients: [agent], ...written }), { reject: (_, text) => problems.push(text) })
  expect(problems).toEqual([expect.stringContaining(message)])
})
