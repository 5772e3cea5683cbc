import { describe, expect, it } from 'vitest'
import { drawKey, tokenOf } from '../people.ts'
import { adminKey, simulate } from '../world/cluster.ts'
import { isAccepted, publicUrl, signIn } from './oauth-client.ts'

const auth = {
  apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }],
  authorizationServer: true,
  roles: { clerk: { operations: ['key.*', 'invitation.*'] } },
}
const config = { auth, http: { publicUrl } }
const keyFor = async (cluster, name, role = 'client', more = {}) =>
  (await cluster.admin('POST /keys', { name, roles: [role], ...more })).key
const invite = async (cluster, name, more = {}, key = adminKey) =>
  tokenOf((await cluster.must(key, 'POST /invitations', { name, roles: ['client'], ...more })).link)
const accept = (cluster, token, newKey?, options?) =>
  cluster.send(null, 'POST /invitation/accept', { token, newKey }, options)
const refusalOf = async (answer) => (await answer).body.error?.message
const principalOf = async (cluster, key, machine?) =>
  (await cluster.send(key, 'GET /whoami', undefined, { machine })).body.principal
const everywhere = (cluster, key) => Promise.all(cluster.machines.map((each) => principalOf(cluster, key, each)))

describe('a link', () => {
  it('gives exactly one of three racers a key, whenever the leader dies', () =>
    simulate({ config }, async (cluster) => {
      for (const delayMs of [0, 3, 6, 9, 12, 16, 20]) {
        const token = await invite(cluster, `ada${delayMs}`)
        const leader = cluster.machine((await cluster.admin('GET /status')).leader)
        const keys = cluster.machines.map(() => drawKey(cluster.random))
        const racing = keys.map(async (key, at) => {
          let answer = await accept(cluster, token, key, { machine: cluster.machines[at] })
          const isSettled = () => [201, 401].includes(answer.status)
          await cluster.waitFor(
            'a verdict',
            async () => isSettled() || void (answer = await accept(cluster, token, key)),
          )
          return answer.status === 201
        })
        await cluster.time.sleep(delayMs)
        leader.kill()
        const won = await Promise.all(racing)
        await cluster.start()
        expect(won.filter(Boolean)).toHaveLength(1)
        for (const [at, key] of keys.entries())
          expect(await principalOf(cluster, key, leader)).toBe(won[at] ? `key:ada${delayMs}` : undefined)
      }
    }))

  it('survives being opened, is audited, and leaves its secret nowhere', () =>
    simulate({ nodes: 1, config }, async (cluster) => {
      const token = await invite(cluster, 'ada', { keyExpiresInMs: 60_000 })
      for (const _ of [1, 2])
        expect(await cluster.must(null, 'POST /invitation/preview', { token })).toMatchObject({
          name: 'ada',
          status: 'pending',
        })
      const { key, createdAt, expiresAt, createdBy } = (await accept(cluster, token)).body
      expect([await principalOf(cluster, key), expiresAt - createdAt, createdBy]).toEqual([
        'key:ada',
        60_000,
        'key:admin',
      ])
      expect(await refusalOf(accept(cluster, token))).toContain('has been used')
      await cluster.send(adminKey, `DELETE /invitations/${token}`)
      await cluster.time.sleep(2000)
      const { records } = await cluster.admin('GET /audit')
      for (const action of ['invitation.create', 'invitation.accept'])
        expect(records).toContainEqual(
          expect.objectContaining({ action, target: 'ada', roles: ['client'], outcome: 'ok' }),
        )
      const snapshot = (await cluster.send(adminKey, 'GET /snapshot')).text
      expect(snapshot).toContain('invitations')
      for (const secret of [token, key])
        expect(JSON.stringify([records, cluster.lines, snapshot])).not.toContain(secret.slice(4))
    }))

  it('ends when it expires, is revoked or replaced, or its inviter or its name is gone', () =>
    simulate({ nodes: 1, config }, async (cluster) => {
      const second = await keyFor(cluster, 'second', 'admin')
      const brief = await keyFor(cluster, 'brief', 'admin', { expiresInMs: 1000 })
      const tokens = [
        await invite(cluster, 'unbacked', {}, brief),
        await invite(cluster, 'late', { expiresInMs: 1000 }),
        await invite(cluster, 'revoked'),
        await invite(cluster, 'replaced'),
        await invite(cluster, 'orphan', {}, second),
        await invite(cluster, 'taken'),
        await invite(cluster, 'fired'),
        await invite(cluster, 'replaced'),
      ]
      for (const name of ['taken', 'fired']) await keyFor(cluster, name)
      for (const path of ['invitations/revoked', 'keys/second', 'keys/fired']) await cluster.admin(`DELETE /${path}`)
      await cluster.time.sleep(1000)
      const refusals = await Promise.all(tokens.map((token) => refusalOf(accept(cluster, token))))
      expect(refusals.map((text) => /expired|does not know|void/.exec(text)?.[0])).toEqual([
        'void',
        'expired',
        'does not know',
        'does not know',
        'does not know',
        'void',
        'does not know',
        undefined,
      ])
    }))
})

it('only an admin hands out secrets, and nobody takes the secret of another key', () =>
  simulate({ nodes: 1, config }, async (cluster) => {
    const ada = await keyFor(cluster, 'ada')
    for (const role of ['clerk', 'operator', 'client']) {
      const key = await keyFor(cluster, role, role)
      expect((await cluster.send(key, 'POST /invitations', { name: 'x', roles: ['client'] })).status).toBe(403)
      expect((await cluster.send(key, 'POST /keys/ada/rotate', {})).status).toBe(403)
      expect((await cluster.send(key, `POST /keys/${role}/rotate`, { newKey: ada })).status).toBe(400)
    }
    expect((await accept(cluster, await invite(cluster, 'bob'), ada)).status).toBe(400)
    expect(await principalOf(cluster, ada)).toBe('key:ada')
    expect(await refusalOf(cluster.send(adminKey, 'POST /keys/admin/rotate', {}))).toContain('defined in auth.apiKeys')
  }))

describe('a rotation', () => {
  const scripts = {
    notes(process) {
      let calls = 0
      return { tools: { count: () => `${process.link.env.TOKEN} ${process.options.server.account} ${(calls += 1)}` } }
    },
  }

  it("keeps the key's process, home, account, grant and run, which its revocation then lists and ends", () =>
    simulate({ config, scripts }, async (cluster) => {
      await cluster.admin('POST /servers', { name: 'notes', command: 'notes', env: { TOKEN: '${personal:token}' } })
      const old = await keyFor(cluster, 'ada')
      await cluster.must(old, 'PUT /credentials/token?personal=true', { value: 'her-secret' })
      const count = async (key) => (await cluster.must(key, 'POST /tools/notes__count/call', {})).result.content[0].text
      const first = await cluster.waitFor('a first call', () => count(old).catch(() => undefined))
      const { tokens } = await signIn(cluster, old)
      const steps = { wait: { sleepMs: 5000 }, count: { tool: 'notes__count', dependsOn: ['wait'] } }
      const run = await cluster.must(old, 'POST /runs', { definition: { steps } })
      const { key } = await cluster.must(old, 'POST /keys/ada/rotate', {})
      expect([await everywhere(cluster, old), await everywhere(cluster, key)]).toEqual([
        Array(3).fill(undefined),
        Array(3).fill('key:ada'),
      ])
      await cluster.time.sleep(10_000)
      expect((await cluster.must(key, `GET /runs/${run.id}`)).status).toBe('succeeded')
      expect(await count(key)).toBe(first.replace(/1$/, '3'))
      expect(await isAccepted(cluster, tokens)).toBe(true)
      const { deletes, leaves } = await cluster.admin('GET /keys/ada/holdings')
      expect(deletes.slice(1).map(({ text }) => text)).toEqual([
        '1 personal account (token)',
        '1 client sign-in (Editor)',
      ])
      expect(leaves.map(({ kind }) => kind)).toEqual(['runs'])
      await cluster.admin('DELETE /keys/ada')
      expect([await principalOf(cluster, key), await isAccepted(cluster, tokens)]).toEqual([undefined, false])
      await cluster.waitFor('the end of its process', () => cluster.processesOf('notes').length === 0)
    }))

  it('lets the old secret work through the overlap and a restart, but not rotate again', () =>
    simulate({ config }, async (cluster) => {
      const old = await keyFor(cluster, 'ada')
      const change = { overlapMs: 30_000, newKey: drawKey(cluster.random) }
      for (const by of [old, old, adminKey]) await cluster.must(by, 'POST /keys/ada/rotate', change)
      expect((await cluster.send(old, 'POST /keys/ada/rotate', {})).status).toBe(409)
      for (const machine of cluster.machines) machine.cutPower()
      await cluster.start()
      expect(await everywhere(cluster, old)).toEqual(Array(3).fill('key:ada'))
      await cluster.time.sleep(30_000)
      expect([await principalOf(cluster, old), await principalOf(cluster, change.newKey)]).toEqual([
        undefined,
        'key:ada',
      ])
    }))

  it('ends the grants of a leaked key, and no later one', () =>
    simulate({ config }, async (cluster) => {
      const old = await keyFor(cluster, 'ada')
      const { tokens, refresh } = await signIn(cluster, old)
      const { key } = await cluster.admin('POST /keys/ada/rotate', { endGrants: true })
      expect([await isAccepted(cluster, tokens), (await refresh(tokens)).error]).toEqual([false, 'invalid_grant'])
      const later = await signIn(cluster, key)
      await cluster.admin('POST /keys/ada/rotate', {})
      expect(await isAccepted(cluster, later.tokens)).toBe(true)
      expect((await cluster.admin('GET /grants')).grants).toHaveLength(1)
    }))
})

it('one admin remains when two revoke each other at once, unless it is forced', () =>
  simulate({ config }, async (cluster) => {
    expect(await refusalOf(cluster.send(adminKey, 'DELETE /keys/admin'))).toContain('last admin key')
    const keys = { admin: adminKey, second: await keyFor(cluster, 'second', 'admin') }
    await cluster.time.sleep(1000)
    const answers = await Promise.all([
      cluster.send(keys.second, 'DELETE /keys/admin'),
      cluster.send(adminKey, 'DELETE /keys/second'),
    ])
    expect(answers.filter(({ status }) => status === 200)).toHaveLength(1)
    const last = answers[0].status === 200 ? 'second' : 'admin'
    expect((await cluster.must(keys[last], `GET /keys/${last}/holdings`)).isLastAdmin).toBe(true)
    await cluster.must(keys[last], `DELETE /keys/${last}?force=true`)
    expect(await principalOf(cluster, keys[last])).toBeUndefined()
  }))

it('a new key takes over from an earlier one of its name only if it is told to', () =>
  simulate({ nodes: 1, config }, async (cluster) => {
    const setCredential = async (key) => (await cluster.send(key, 'PUT /credentials/db', { value: 'secret' })).status
    expect(await setCredential(await keyFor(cluster, 'bob', 'operator'))).toBe(200)
    const left = [{ kind: 'credentials', text: '1 stored credential (db)' }]
    const successor = async (create) => {
      await cluster.admin('DELETE /keys/bob')
      const { key, takesOver } = await create({ name: 'bob', roles: ['operator'] })
      return [takesOver, await setCredential(key)]
    }
    const invited = async (fields) => {
      const created = await cluster.admin('POST /invitations', fields)
      return { ...created, key: (await accept(cluster, tokenOf(created.link))).body.key }
    }
    expect(await successor((fields) => cluster.admin('POST /keys', { ...fields, fresh: true }))).toEqual([[], 403])
    expect(await successor(invited)).toEqual([[], 403])
    expect(await successor((fields) => invited({ ...fields, fresh: false }))).toEqual([left, 200])
    expect(await successor((fields) => cluster.admin('POST /keys', fields))).toEqual([[], 403])
    expect(await successor((fields) => cluster.admin('POST /keys', { ...fields, fresh: false }))).toEqual([left, 200])
  }))

it('a new key escapes a policy on its name only if it is asked to be fresh, and the status then says so', () => {
  const policyOn = (name, when) => ({ name, tools: ['*'], when, deny: 'no' })
  const policies = [
    policyOn('not-bob', 'principal.id in ["key:admin2", "key:bob"]'),
    policyOn('not-cy', 'principal.id.startsWith("key:cy") || principal.id == "key:cyd"'),
  ]
  return simulate({ nodes: 1, config: { ...config, policies } }, async (cluster) => {
    const create = (route, name, more = {}) => cluster.send(adminKey, route, { name, roles: ['client'], ...more })
    for (const name of ['bob', 'cy']) {
      await cluster.must(await keyFor(cluster, name, 'operator'), `PUT /credentials/${name}`, { value: 'secret' })
      expect(await refusalOf(create('POST /keys', name))).not.toContain('policy')
      await cluster.admin(`DELETE /keys/${name}`)
    }
    for (const route of ['POST /keys', 'POST /invitations'])
      expect(await refusalOf(create(route, 'bob'))).toMatch(/policy "not-bob" .* not key:bob.*--take-over.*--fresh/)
    expect((await create('POST /keys', 'cy')).body).toMatchObject({
      principal: expect.stringMatching(/^key:cy#/),
      warnings: [],
    })

    expect((await create('POST /keys', 'bob', { fresh: false })).body.principal).toBe('key:bob')
    await cluster.admin('DELETE /keys/bob')
    const { principal, warnings } = (await create('POST /keys', 'bob', { fresh: true })).body
    expect(warnings).toEqual([expect.stringMatching(/policy "not-bob" .* not key:bob/)])
    await cluster.waitFor('the warning', async () =>
      (await cluster.admin('GET /status')).warnings.some((each) => each.includes(`its principal is ${principal}`)),
    )
  })
})

it.each([
  'principal.id.endsWith("-ci")',
  'principal.id.matches("^key:.*-ci$")',
  'principal.id == "key:" + arguments.owner',
  'principal.id.startsWith("key:web") && principal.id.split(":")[1] == "shop-ci"',
])('a new key does not escape the policy %s unasked', (when) => {
  const policies = [{ name: 'no-ci', tools: ['*'], when, deny: 'no' }]
  return simulate({ nodes: 1, config: { ...config, policies } }, async (cluster) => {
    await cluster.must(await keyFor(cluster, 'shop-ci', 'operator'), 'PUT /credentials/shop', { value: 'secret' })
    await cluster.admin('DELETE /keys/shop-ci')

    const again = cluster.send(adminKey, 'POST /keys', { name: 'shop-ci', roles: ['client'] })
    expect(await refusalOf(again)).toMatch(/policy "no-ci" .*--take-over.*--fresh/)
  })
})
