import { expect, it } from 'vitest'
import { masked } from '../../../src/config/secret-keys.ts'
import { assertionsKey, checkAssertions, declaredAssertions } from '../../../src/config/sections/assertions.ts'
import { commandFor, declarationAt } from '../../../src/features/security/access/core/extended-keys.ts'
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

it('declares no assertions to older nodes, and keeps the other settings', () => {
  const authorizationServer = { refreshGraceMs: 0, assertions: { clients: ['agent'], roles: [] } }
  const declaration = { enablesAuthentication: true, keys: [], jwt: null, roles: {}, authorizationServer }
  expect(declarationAt(5, declaration).authorizationServer).toEqual({ refreshGraceMs: 0 })
  expect([5, 6].map((level) => commandFor(declarationAt(level, declaration)))).toEqual([
    'declareRefreshGrace',
    'declareMapped',
  ])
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

it.each([
  { issuer },
  { subjectClaim: 'oid' },
  { scopes: {} },
  { clients: [{ id: 'agent', public: true }] },
  { clients: [{ id: 'agent', jwksUrl: issuer }] },
])('declares no assertions with %j to a node that would ignore it', (written) => {
  const assertions = declaredAssertions(assertionsKey.parse({ clients: [agent], ...written }))
  const declaration = { keys: [], jwt: null, roles: {}, authorizationServer: { assertions } }
  expect(declarationAt(6, declaration).authorizationServer).toEqual({})
  expect(commandFor(declarationAt(7, declaration))).toBe('declareSubjects')
})
