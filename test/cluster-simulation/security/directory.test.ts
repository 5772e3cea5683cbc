/** The list of people, their roles and their names. */
import { describe, expect, it, vi } from 'vitest'
import { adminKey, isolate, peopleState } from '../world/cluster.ts'
import { jwt, note, play, tokenFor } from './company.ts'

vi.setConfig({ testTimeout: 300_000 })

const call = (cluster, key, options?) => cluster.send(key, 'POST /tools/desk__note/call', { arguments: {} }, options)
const rolesOf = async (cluster, key) => (await cluster.must(key, 'GET /whoami')).roles
const keyFor = async (cluster, name, role, more = {}) =>
  (await cluster.admin('POST /keys', { name, roles: [role], ...more })).key
const warningsOf = async (cluster) => (await cluster.admin('GET /status')).warnings.join('\n')

describe('the list', () => {
  it('shows keys and users at once on every node, follows the newest token, and writes nothing for each call', () =>
    play({ nodes: 3 }, async (cluster) => {
      const [n1, n2] = cluster.machines
      const old = tokenFor('7f3c', ['staff'], { name: 'Ada\u202e\n', iat: 1 })
      const moved = tokenFor('7f3c', ['ops', 'sales'], { name: 'Ada King', iat: 2 })
      const shown = () => cluster.admin('GET /people/jwt:7f3c', undefined, { machine: n2 })
      const stored = () => n1.parts.cluster.module(peopleState).tables.seen.get('jwt:7f3c')
      await keyFor(cluster, 'idle', 'viewer')
      await call(cluster, old, { machine: n1 })
      expect((await cluster.admin('GET /people', undefined, { machine: n2 })).people).toMatchObject([
        { id: 'jwt:7f3c', name: 'Ada', source: 'issuer', roles: ['client'], status: 'active' },
        { id: 'key:admin', lastUsedAt: expect.any(Number) },
        { id: 'key:idle', name: 'idle', source: 'key', roles: ['viewer'], lastUsedAt: null },
      ])
      for (const token of [moved, old]) await call(cluster, token)
      await cluster.time.sleep(10_000)
      const before = stored()
      for (let at = 0; at < 30; at += 1) await call(cluster, at % 2 ? old : moved).then(() => cluster.time.sleep(500))
      expect(stored()).toBe(before)
      expect(await shown()).toMatchObject({ name: 'Ada King', roles: ['operator'] })
      expect(cluster.time.wall - (await shown()).lastUsedAt).toBeLessThan(2000)

      const repair = isolate(cluster, 'n1')
      expect((await cluster.send(tokenFor('new', ['staff']), 'GET /whoami', undefined, { machine: n1 })).status).toBe(
        200,
      )
      await cluster.time.sleep(5000)
      expect((await shown()).unreachable).toEqual(['n1'])
      repair()
      await cluster.time.sleep(15_000)
      for (const machine of cluster.machines) machine.kill()
      await cluster.start()
      expect((await cluster.admin('GET /people?search=JWT')).people.map(({ id }) => id)).toEqual([
        'jwt:7f3c',
        'jwt:new',
      ])
      expect((await cluster.send(moved, 'GET /people')).status).toBe(403)
    }))

  it('does not take the removal of an earlier key for that of the active key of its name', () =>
    play({}, async (cluster) => {
      await call(cluster, await keyFor(cluster, 'hal', 'client'))
      await cluster.admin('DELETE /keys/hal')
      const key = await keyFor(cluster, 'hal', 'client', { fresh: true })
      const { body } = await cluster.send(adminKey, 'DELETE /people/key:hal')
      const [, active] = /the active key of that name is (\S+);/.exec(body.error.message)

      expect((await cluster.admin('DELETE /people/key:hal?force=true')).id).toBe('key:hal')
      expect(await rolesOf(cluster, key)).toEqual(['client'])
      await cluster.admin(`DELETE /people/${encodeURIComponent(active)}`)
      expect((await cluster.send(key, 'GET /whoami')).status).toBe(401)
    }))

  it('resolves a bare name wherever a principal is asked for, and reveals nobody to a client', () =>
    play({}, async (cluster) => {
      const [ada, bob] = [
        await keyFor(cluster, 'ada', 'client'),
        await keyFor(cluster, 'bob', 'client', { fresh: true }),
      ]
      const viewer = await keyFor(cluster, 'eve', 'viewer')
      for (const key of [ada, bob, tokenFor('7f3c', ['staff'], { email: 'Cy@example.org' })]) await call(cluster, key)
      await cluster.time.sleep(2000)
      const found = async (name, key = adminKey) =>
        (await cluster.must(key, `GET /calls?principal=${name}`)).calls.map((each) => each.principal)
      expect([await found('ada'), await found('7f3c'), await found('cy@example.org'), await found('nobody')]).toEqual([
        ['key:ada'],
        ['jwt:7f3c'],
        ['jwt:7f3c'],
        [],
      ])
      expect(await found('bob')).toEqual([expect.stringMatching(/^key:bob#/)])
      expect((await cluster.admin('GET /people/key:bob')).id).toMatch(/^key:bob#/)
      expect((await cluster.admin('GET /audit?principal=ada')).records).toMatchObject([{ principal: 'key:ada' }])
      expect((await cluster.admin('GET /audit')).names).toEqual({ 'jwt:7f3c': 'Cy@example.org' })
      const tested = await cluster.admin('POST /policies/test', { tool: 'desk__pay', principal: 'cy@example.org' })
      expect(tested.principal).toEqual({ id: 'jwt:7f3c', roles: ['client'] })
      expect(await cluster.must(viewer, 'GET /calls')).not.toHaveProperty('names')

      await call(cluster, tokenFor('9a1e', ['staff'], { name: 'Ada' }))
      for (const route of ['GET /audit?principal=ada', 'GET /grants?principal=ada', 'DELETE /people/ada'])
        expect((await cluster.send(adminKey, route)).body.error.message).toContain('use one of jwt:9a1e, key:ada')
      expect([await found('ada', ada), await found('ada', bob)]).toEqual([['key:ada'], []])
    }))
})

describe("a change of a key's roles", () => {
  it('keeps its accounts, and binds its schedule and its session', () =>
    play({ auth: { roles: { postman: { tools: ['mail__*'] } } } }, async (cluster, calls) => {
      const bob = await keyFor(cluster, 'bob', 'operator')
      await cluster.must(bob, 'PUT /credentials/token?personal=true', { value: 'the-token-of-bob' })
      await cluster.must(bob, 'PUT /workflows/tick', {
        steps: { one: note('tick') },
        schedule: { cron: '*/5 * * * * *' },
      })
      const headers = {
        authorization: `Bearer ${bob}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
      }
      const post = (method, params) =>
        cluster.fetch('/mcp', {
          method: 'POST',
          headers,
          body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
        })
      const opened = await post('initialize', {
        protocolVersion: '2025-06-18',
        capabilities: {},
        clientInfo: { name: 'x', version: '1' },
      })
      headers['mcp-session-id'] = opened.headers['mcp-session-id']
      expect((await post('tools/list', {})).text).toContain('desk__note')
      const stream = cluster.fetch('/mcp', { headers, timeoutMs: 600_000 }).catch(({ code }) => code)
      await cluster.waitFor('a firing', () => calls.includes('tick'))

      expect(await cluster.admin('PATCH /keys/bob', { roles: ['postman'] })).toMatchObject({
        principal: 'key:bob',
        roles: ['postman'],
      })
      calls.length = 0
      expect(await stream).toBe('connection-lost')
      expect((await post('tools/list', {})).text).not.toContain('desk__note')
      expect((await cluster.send(bob, 'POST /tools/mail__note/call', { arguments: { text: 'mail' } })).text).toContain(
        'the-token-of-bob',
      )
      await cluster.time.sleep(15_000)
      expect(calls).toEqual(['mail'])
    }))

  it("refuses a file's key, an unknown role and a pattern, and leaves an admin whatever races with it", () =>
    play(
      { nodes: 3, auth: { jwt: null, roles: { clerk: { operations: ['key.*', 'person.*'] } } } },
      async (cluster) => {
        const [ann, bob, clerk] = [
          await keyFor(cluster, 'ann', 'admin'),
          await keyFor(cluster, 'bob', 'admin'),
          await keyFor(cluster, 'clerk', 'clerk'),
        ]
        const change = (key, name, role) => cluster.send(key, `PATCH /keys/${name}`, { roles: [role] })
        const refused = [
          change(ann, 'admin', 'client'),
          change(ann, 'bob', 'nope'),
          change(ann, 'nobody', 'client'),
          change(clerk, 'clerk', 'admin'),
          cluster.send(clerk, 'DELETE /people/bob'),
        ]
        expect((await Promise.all(refused)).map(({ status }) => status)).toEqual([409, 400, 404, 403, 403])
        await cluster.must(ann, 'DELETE /keys/admin')
        const raced = await Promise.all([
          change(ann, 'bob', 'client'),
          cluster.send(bob, 'DELETE /keys/ann'),
          cluster.send(bob, 'DELETE /people/ann'),
        ])
        expect(raced.map(({ status }) => status)).toContain(200)
        const roles = await Promise.all(
          [ann, bob].map(async (key) => (await cluster.send(key, 'GET /whoami')).body.roles?.[0]),
        )
        expect(roles.filter((role) => role === 'admin')).toHaveLength(1)
        const [last, name] = roles[0] === 'admin' ? [ann, 'ann'] : [bob, 'bob']
        for (const answer of [await change(last, name, 'viewer'), await cluster.send(last, `DELETE /people/${name}`)])
          expect(answer.body.error.message).toContain('last admin')
      },
    ))
})

describe('roleMap', () => {
  it('gives only mapped roles, and names the cause if the issuer omits the groups', () =>
    play({}, async (cluster) => {
      expect(await rolesOf(cluster, tokenFor('a', ['admin', 'staff', 'constructor', '__proto__']))).toEqual(['client'])
      const omitted = tokenFor('b', undefined, { _claim_names: { groups: 'src1' } })
      for (const { text } of [
        await call(cluster, omitted),
        await cluster.fetch('/mcp', { method: 'POST', headers: { authorization: `Bearer ${omitted}` } }),
      ])
        expect(text).toContain('too many groups')
      expect((await call(cluster, tokenFor('c', []))).text).not.toContain('too many groups')
      expect(await warningsOf(cluster)).not.toContain('roleMap')
    }))

  it('can be stored, is asked for by a warning, and may not shut its author out', () =>
    play({ auth: { jwt: null } }, async (cluster) => {
      const store = (key, section) => cluster.send(key, 'PATCH /settings', { sections: { 'auth.jwt': section } })
      const boss = tokenFor('boss', ['platform'], { name: 'Boss', mail: 'boss@example.org' })
      await store(adminKey, { ...jwt, roleMap: undefined })
      await cluster.waitFor('the warning', async () => (await warningsOf(cluster)).includes('set auth.jwt.roleMap'))
      expect((await store(adminKey, { ...jwt, roleMap: { staff: ['nope'] } })).text).toContain(
        'auth.jwt.roleMap.staff: unknown role',
      )
      await store(adminKey, { ...jwt, nameClaim: 'mail' })
      expect(await cluster.must(boss, 'GET /people/boss')).toMatchObject({ name: 'boss@example.org', roles: ['admin'] })
      await cluster.must(boss, 'DELETE /people/admin')
      expect((await cluster.send(boss, 'DELETE /people/boss')).text).toContain('last admin')
      expect((await store(boss, { ...jwt, roleMap: { others: ['admin'] } })).status).toBe(409)
      expect((await store(boss, { ...jwt, roleMap: { platform: ['admin'] } })).status).toBe(200)
    }))

  it('keeps the last admin key if no group gives that role', () =>
    play({ auth: { jwt: { ...jwt, roleMap: { staff: ['client'] } } } }, async (cluster) => {
      const ann = await keyFor(cluster, 'ann', 'admin')
      await cluster.must(ann, 'DELETE /keys/admin')
      expect((await cluster.send(ann, 'PATCH /keys/ann', { roles: ['client'] })).text).toContain('last admin')
      expect((await cluster.send(ann, 'DELETE /keys/ann')).text).toContain('last admin')
    }))
})
