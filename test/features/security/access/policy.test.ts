import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { authSection } from '../../../../src/config/sections/auth.ts'
import { Authorizer } from '../../../../src/features/security/access/authorizer.ts'
import { matchesUri } from '../../../../src/features/security/access/core/patterns.ts'
import { askHook } from '../../../../src/features/security/access/hook.ts'
import { PolicyStore } from '../../../../src/features/security/access/policy-store.ts'
import { recheckAfterCatchUp, StartGate } from '../../../../src/features/security/access/start-gate.ts'
import { accessState } from '../../../../src/features/security/access/state.ts'
import { kvGet, kvPut } from '../../../../src/features/kv/operations.ts'
import { buildCatalog } from '../../../../src/mcp/routing/catalog.ts'
import { systemContext } from '../../../../src/model/identity/principal.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { matchesWildcard } from '../../../../src/std/text/wildcard.ts'
import { Random } from '../../../../src/std/random.ts'

const key = (name, roles = ['client']) => ({ name, key: `${name}-0123456789abcdef`, roles })
const principalOf = (store, name) => store.current.principalOfKey(sha256Hex(key(name).key))
const storeOn = (state, node, auth, clock = realClock) =>
  new PolicyStore({ node, auth: authSection.parse(auth), hasHook: false, state: state.handle, clock })

describe('replicated settings', () => {
  it('bind a node without a file, and survive a restore and the last revocation', async () => {
    const state = memoryState(accessState)
    const [own, other] = [storeOn(state, 'n1', { apiKeys: [key('a')] }), storeOn(state, 'n2', {})]
    expect([own.current.isEnabled, other.current.isEnabled]).toEqual([true, false])
    await own.publish()
    state.restoreBackup()
    const stored = principalOf(storeOn(state, 'n1', {}), 'a')
    expect(other.current.grantsOf(stored).has('use')).toBe(true)
    state.apply('revokeKey', 'a')
    expect(other.current.isEnabled).toBe(true)
    expect(other.current.grantsOf(stored).isEmpty).toBe(true)
    expect(principalOf(storeOn(state, 'n3', { apiKeys: [key('a')] }), 'a')).toBeUndefined()
  })

  it('take in a new key without a change for anybody else, unless it is the next to expire', async () => {
    const state = memoryState(accessState)
    const store = storeOn(state, 'n1', { apiKeys: [key('a')] })
    await store.publish()
    let changes = 0
    store.onChanged(() => (changes += 1))
    const create = (name, expiresAt = null) => {
      const before = store.current
      const hash = sha256Hex(key(name).key)
      state.apply('createKey', { name, hash, roles: ['client'], createdAt: 0, createdBy: '', expiresAt })
      expect(store.current.grantsOf(principalOf(store, name)).has('use')).toBe(true)
      return store.current === before
    }
    expect(store.current.activeKeys.size).toBe(1)
    expect([create('b'), store.current.activeKeys.size, changes]).toEqual([true, 2, 0])
    const tomorrow = Date.now() + 86_400_000
    expect([create('c', tomorrow), create('d', tomorrow + 1), changes]).toEqual([false, true, 1])
    state.apply('revokeKey', 'b')
    expect([principalOf(store, 'b'), changes]).toEqual([undefined, 2])
  })

  it('take a role from the file that changed last, even when a stale node restarts', async () => {
    const state = memoryState(accessState)
    const file = (tools) => ({ apiKeys: [key('a')], roles: { r: { tools } } })
    await storeOn(state, 'n2', file(['*'])).publish()
    await storeOn(state, 'n1', file(['sql__*'])).publish()
    const restarted = storeOn(state, 'n2', file(['*']))
    await restarted.publish()
    expect(restarted.current.roles.get('r')?.tools).toEqual(['sql__*'])
  })

  it('drop the keys of a departed node and keys that have expired', async () => {
    const state = memoryState(accessState)
    let now = 0
    const store = storeOn(state, 'n1', { apiKeys: [key('a')] }, { now: () => now })
    await storeOn(state, 'n2', { apiKeys: [key('b')] }).publish()
    state.apply('createKey', { name: 'c', hash: sha256Hex(key('c').key), roles: [], expiresAt: 10 })
    const valid = () => ['a', 'b', 'c'].filter((name) => principalOf(store, name))
    expect(valid()).toEqual(['a', 'b', 'c'])
    await store.forgetDeparted(['n1'])
    expect(valid()).toEqual(['a', 'c'])
    now = 10
    expect(valid()).toEqual(['a'])
  })
})

const tools = {
  sql: ['query', 'drop', 'a b'],
  sql_: ['query'],
  other: ['sql__query', 'ping'],
  quorate: ['get_state', 'set_state'],
}

function authorizerFor(role, naming = 'always') {
  const replicas = Object.entries(tools).map(([server, names]) => {
    const listed = JSON.stringify(names.map((name) => ({ name, inputSchema: { type: 'object' } })))
    const offer = {
      initialize: '{"capabilities":{"tools":{}}}',
      tools: listed,
      prompts: '[]',
      resources: '[]',
      resourceTemplates: '[]',
    }
    return { server, node: 'n1', status: 'ready', priority: 0, groups: ['g'], offer }
  })
  const catalog = buildCatalog(replicas, naming)
  const store = storeOn(memoryState(accessState), 'n1', { apiKeys: [key('a', ['r'])], roles: { r: role } })
  const access = new Authorizer(store, () => catalog, {
    operations: { list: () => [kvGet, kvPut] },
    random: new Random(1),
  })
  const context = { principal: principalOf(store, 'a') }
  const may = (server, method, params) => access.mayCall({ server, method, params, context })
  const names = access.catalog(context).all.tools.entries.map(({ server, own }) => `${server}/${own}`)
  return { access, catalog, context, may, names }
}

describe('roles', () => {
  it('list exactly what they can call, on every endpoint and with every naming', async () => {
    const patterns = fc.subarray(['*', 'sql__*', 'sql__a b', '*__query', 'ping', 'quorate__*', 'sql___*', 'o*'])
    const scopes = (catalog) => [
      catalog.all,
      catalog.groups.get('g'),
      ...Object.keys(tools).map((name) => catalog.servers.get(name)),
    ]
    await fc.assert(
      fc.property(patterns, fc.constantFrom('always', 'never', 'conditional'), (given, naming) => {
        const { access, catalog, context, may } = authorizerFor({ tools: given }, naming)
        const isCallable = ({ server, own }) => may(server, 'tools/call', JSON.stringify({ name: own }))
        expect(scopes(access.catalog(context)).map((scope) => scope?.tools.entries ?? [])).toEqual(
          scopes(catalog).map((scope) => scope.tools.entries.filter(isCallable)),
        )
      }),
      { seed: 1 },
    )
  })

  it.each(['always', 'never'])('do not extend a server pattern to lookalike names (naming %s)', (naming) => {
    expect(authorizerFor({ tools: ['sql__*'] }, naming).names).toEqual(['sql/a b', 'sql/drop', 'sql/query'])
  })

  it('need the operation behind a built-in tool', () => {
    expect(authorizerFor({ tools: ['quorate__*'], operations: ['kv.get'] }).names).toEqual(['quorate/get_state'])
  })

  it.each([
    ['tools/call', '{"name":"drop","name":"query"}'],
    ['tools/call', '{"name":"query","NAME":"drop"}'],
    ['tools/list', '{}'],
    ['resources/subscribe', '{"uri":"sql://schema"}'],
    ['completion/complete', '{"ref":{"type":"ref/prompt","name":"query"}}'],
    ['vendor/run', '{"name":"query"}'],
  ])('deny %s %s to a role with one tool', (method, params) => {
    expect(authorizerFor({ tools: ['sql__query'] }).may('sql', method, params)).toBe(false)
  })

  it('deny a call without a context or a known role', () => {
    const { access } = authorizerFor({})
    const contexts = [
      undefined,
      { principal: null },
      { principal: { id: 'jwt:x', roles: ['constructor'] } },
      systemContext,
    ]
    const call = { server: 'sql', method: 'tools/call', params: '{"name":"query"}' }
    expect(contexts.map((context) => access.mayCall({ ...call, context }))).toEqual([false, false, false, true])
  })

  it('match like the equivalent regular expression', async () => {
    await fc.assert(
      fc.property(
        fc.stringMatching(/^[ab*]{0,6}$/),
        fc.stringMatching(/^[ab]{0,6}$/),
        (pattern, text) =>
          matchesWildcard(pattern, text) === new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(text),
      ),
      { numRuns: 2000 },
    )
  })

  it('keep a URI under its prefix', () => {
    const paths = ['a..b/c', '../x', '%2e%2E/x', '..%2fx', '..\\x', '%252e%252e/x', '.\t./x', '..']
    expect(paths.filter((path) => matchesUri('file:///pub/*', `file:///pub/${path}`))).toEqual(['a..b/c'])
  })
})

it('refuses a read during which a starting node learns that authentication is on', async () => {
  const state = memoryState(accessState)
  const recheck = recheckAfterCatchUp(new Authorizer(storeOn(state, 'n2', {}), undefined, {}), () => false)
  const read = { operation: kvGet, input: {}, context: { request: { principal: null } } }
  expect(await recheck(async () => 'value')(read)).toBe('value')
  await expect(recheck(() => storeOn(state, 'n1', { apiKeys: [key('a')] }).publish())(read)).rejects.toThrow(
    'authentication is required',
  )
})

describe('the authenticate hook', () => {
  const ask = (hook, authorization = 'a') => askHook(hook, { headers: { authorization } }, realClock)

  it('yields a principal that cannot pose as a key or the system', async () => {
    expect(await ask(() => ({ id: 'system' }))).toEqual({
      id: 'custom:system',
      roles: ['client'],
      data: { id: 'system' },
    })
    expect((await ask(() => ({}), 'a')).id).not.toBe((await ask(() => ({}), 'b')).id)
  })

  it.each([
    () => null,
    () => ({ authenticated: false }),
    () => new Response(),
    () => Promise.reject(new Error('secret')),
  ])('refuses with %s', (hook) => expect(ask(hook)).rejects.toThrow('the credential is missing or invalid'))
})

it.each([
  [{ start: 'restart' }, 'at once'],
  [{ start: 'restart', peer: 'unknown' }, 'at once'],
  [{ start: 'restart', isDialing: true }, 'after a wait'],
  [{ start: 'restart', peer: 'silent' }, 'after a wait'],
  [{ start: 'restart', peer: 'on', isEnabled: true }, 'after a wait'],
  [{ start: 'restart', peer: 'on' }, 'never'],
  [{ start: 'restart', peer: 'on', leader: 'n1' }, 'never'],
  [{ start: 'restart', peer: 'on', leader: 'n1', isEnabled: true }, 'never'],
  [{ start: 'restart', peer: 'unknown', leader: 'n1' }, 'never'],
  [{ start: 'restart', peer: 'off', leader: 'n1' }, 'at once'],
  [{ start: 'join', peer: 'off' }, 'at once'],
  [{ start: 'join', peer: 'on' }, 'never'],
  [{ start: 'join', peer: 'silent' }, 'never'],
  [{ start: 'bootstrap', isDialing: true }, 'at once'],
  [{ start: 'bootstrap', peer: 'on' }, 'never'],
])('before catching up, a node with %j serves %s', async (situation, expected) => {
  const { start, peer, leader = null, isEnabled = false, isDialing = false } = situation
  let now = 0
  const after = (_, fire) => {
    now += 500
    return realClock.after(0, fire)
  }
  const gate = new StartGate({
    isStopped: () => false,
    start,
    leader: () => leader,
    isCaughtUp: () => false,
    isEnabled: () => isEnabled,
    isDialing: () => isDialing,
    awaitsLinks: () => false,
    peers: () => (peer ? ['n1'] : []),
    clock: { monotonic: () => now, after },
    rpc: {
      handle() {},
      request: () => (peer === 'silent' ? Promise.reject(new Error('timeout')) : Promise.resolve(peer)),
    },
  })
  const served = await gate.wait()?.then(
    () => (now === 0 ? 'at once' : 'after a wait'),
    () => 'never',
  )
  expect(served).toBe(expected)
})

it("tells a hook's users apart behind a proxy that sets Authorization", async () => {
  const idOf = async (user) =>
    (await askHook(() => ({}), { headers: { authorization: 'Basic proxy', 'x-api-key': user } }, realClock)).id
  expect(await idOf('a')).toBe(await idOf('a'))
  expect(await idOf('a')).not.toBe(await idOf('b'))
})

it.each([
  [{ apiKeys: [{ ...key('a'), key: '' }] }, 'expected a string of 1 to 1024'],
  [{ apiKeys: [{ name: 'a' }] }, 'exactly one of key and sha256'],
  [{ jwt: { issuer: 'https://id.example.org' } }, 'aud claim'],
  [{ jwt: { issuer: 'http://id.example.org', audience: 'a' } }, 'https URL'],
  [{ roles: { client: { tools: ['a'] } } }, 'only rateLimit'],
  [{ roles: { r: { tool: ['a'] } } }, 'did you mean tools'],
])('the loader rejects %j', (auth, message) => {
  expect(() => loadConfigObject({ auth }, { env: {}, needsSecret: false })).toThrow(message)
})

it("the loader accepts a key's role that may be stored, and points out a likely typo", () => {
  const { warnings } = loadConfigObject({ auth: { apiKeys: [key('a', ['amdin'])] } }, { env: {}, needsSecret: false })
  expect(warnings).toContainEqual(expect.stringMatching(/the role "amdin" is not in this file.*did you mean admin/))
})

describe('a role that is restricted to groups', () => {
  const auth = { apiKeys: [key('a', ['r'])], roles: { r: { groups: ['g'], tools: ['sql__*'] } } }

  it('applies only within its group, on every node', async () => {
    const state = memoryState(accessState)
    const [own, other] = [storeOn(state, 'n1', auth), storeOn(state, 'n2', {})]
    const grantsOn = (store) => store.current.grantsOf(principalOf(store, 'a'))
    await own.publish()
    for (const grants of [grantsOn(own), grantsOn(other)])
      expect([grants.role.tools, grants.within('g').role.tools, grants.within('h')]).toEqual([
        [],
        ['sql__*'],
        undefined,
      ])
    expect(own.warnings()).toEqual([])
  })
})
