/** The check of access tokens, on the real state machine without Raft. */
import { expect, it } from 'vitest'
import { authSection } from '../../../../src/config/sections/auth.ts'
import { PolicyStore } from '../../../../src/features/security/access/policy-store.ts'
import { accessState } from '../../../../src/features/security/access/state.ts'
import { GrantHolders } from '../../../../src/features/security/authorization-server/grant-holders.ts'
import { authorizationState } from '../../../../src/features/security/authorization-server/state.ts'
import { grantIdOf, signerOf, signToken } from '../../../../src/features/security/authorization-server/tokens.ts'
import { credentialKey } from '../../../../src/model/identity/caller.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const jwt = { issuer: 'https://id.example.org', audience: 'cluster' }
const written = { apiKeys: [{ name: 'ada', key: 'secret', roles: ['client'] }], jwt, authorizationServer: true }
const id = grantIdOf('handle')

async function setUp({ claims } = {}) {
  const clock = { time: 0, now: () => clock.time }
  const [access, grants] = [memoryState(accessState), memoryState(authorizationState)]
  const { sealer } = grants
  const policies = new PolicyStore({
    node: 'n1',
    auth: authSection.parse(written),
    hasHook: false,
    state: access.handle,
    sealer,
    clock,
  })
  await Promise.all([policies.publish(), sealer.prepare()])
  const log = { barriers: 0, isReachable: true }
  const barrier = async () => {
    log.barriers += 1
    if (!log.isReachable) throw new OperatingError('no-quorum', 'no quorum')
  }
  const holders = new GrantHolders({
    state: Object.assign(Object.create(grants.handle), { barrier }),
    policies,
    sealer,
    clock,
  })
  const principal = policies.current.principalOfKey(sha256Hex('secret'))
  const issuerToken = `header.${Buffer.from(JSON.stringify({ ...claims, exp: 1000 })).toString('base64url')}.signature`
  const login = claims && holders.sealLogin(id, { issuer: jwt.issuer, token: issuerToken, session: null })
  grants.apply('create', {
    id,
    login,
    grant: { owner: credentialKey(principal), signer: signerOf(sealer), endpoint: '/mcp' },
  })
  const use = (serial, time = 0) => grants.apply('use', { id, serial, lifeMs: 1e9 }, time)
  use(0)
  const identify = (fields = {}, url = '/mcp') => {
    const text = signToken(sealer, {
      kind: 'access',
      handle: 'handle',
      serial: 1,
      index: 1,
      expiresAt: 1000,
      ...fields,
    })
    return holders.identify({ url }, text, sha256Hex(text))
  }
  const reload = (changes) => policies.reload(authSection.parse({ ...written, ...changes }))
  return { clock, access, grants, policies, log, holders, principal, issuerToken, use, identify, reload }
}

it('yields the principal of the key, with its current roles, without waiting', async () => {
  const { identify, principal, reload } = await setUp()
  expect(identify().principal).toBe(principal)
  reload({ apiKeys: [{ ...written.apiKeys[0], roles: ['viewer'] }] })
  expect(identify({}, '/messages?sessionId=1').principal).toEqual({ ...principal, roles: ['viewer'] })
})

it("yields an issuer's user under the current settings, with the token for an exchange", async () => {
  const { identify, reload, issuerToken } = await setUp({ claims: { sub: 'bob', roles: ['client'], tenant: 'acme' } })
  reload({ jwt: { ...jwt, claims: ['tenant'], defaultRoles: ['viewer'] } })
  const principal = { id: 'jwt:bob', issuer: jwt.issuer, roles: ['client', 'viewer'], claims: { tenant: 'acme' } }
  expect(identify()).toMatchObject({ principal, subjectToken: issuerToken })
  reload({ jwt: { ...jwt, issuer: 'https://other.example.org' } })
  await expect(identify()).rejects.toThrow('its grant has ended')
})

it("ends a user's grant when the subject claim changes", async () => {
  const { identify, reload } = await setUp({ claims: { sub: 'bob', oid: 'bob' } })
  expect(identify().principal.id).toBe('jwt:bob')
  reload({ jwt: { ...jwt, subjectClaim: 'oid' } })
  await expect(identify()).rejects.toThrow('its grant has ended')
})

it.each([
  ['has expired', ({ clock }) => (clock.time = 1000)],
  ['its grant has ended', ({ grants }) => grants.apply('end', [id])],
  ['its grant has ended', ({ access }) => access.apply('revokeKey', 'ada')],
  ['its grant has ended', ({ use }) => [use(1), use(1, 100_000)]],
  ['authorizationServer is off', ({ reload }) => reload({ authorizationServer: false })],
])('refuses a known token without asking the log: %s (%#)', async (reason, change) => {
  const world = await setUp()
  expect(world.identify().principal.id).toBe('key:ada')
  change(world)
  await expect(world.identify()).rejects.toMatchObject({
    code: 'unauthenticated',
    message: expect.stringContaining(reason),
  })
  expect(world.log.barriers).toBe(0)
})

it('does not call a token invalid on a node that is behind', async () => {
  const { identify, log } = await setUp()
  log.isReachable = false
  await expect(identify({ handle: 'newer', index: 99 })).rejects.toMatchObject({
    code: 'no-leader',
    retry: 'elsewhere',
  })
})

it('ends a grant whose data key was discarded', async () => {
  const { grants, policies, clock, holders } = await setUp()
  const { sealer } = memoryState(authorizationState)
  await sealer.prepare()
  const restored = new GrantHolders({ state: grants.handle, policies, sealer, clock })
  expect([holders, restored].map((each) => each.hasEnded(id, grants.tables.grants.get(id)))).toEqual([false, true])
})
