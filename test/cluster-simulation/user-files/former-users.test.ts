/** The data of a key that has lapsed and of a user of an earlier issuer: how long it stays, and who can get it. */
import { expect, it } from 'vitest'
import { jwt, tokenFor } from '../security/company.ts'
import { adminKey } from '../world/cluster.ts'
import { dayMs, entries, inOffice, places } from './office.ts'

const newIssuer = { issuer: 'https://login.example.org' }
const transfer = 'POST /people/transfer'
const connect = (cluster, key) => cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'her-own-token' })
const accounts = (cluster) => cluster.next().parts.storedCredentials.personal.state.tables.credentials.size
const staff = (name, claims = {}) => tokenFor(name, ['staff'], claims)

it("keeps a key's accounts and files while all clocks run past its expiry", () =>
  inOffice({}, async ({ cluster, add, hire, call, write, read }) => {
    const ada = await hire('ada', { expiresInMs: dayMs })
    await connect(cluster, ada)
    await add('home', { ...entries.home, env: { TOKEN: '${personal:token}' } })
    await write(ada, 'home', 'diary')
    for (const [offsetMs, status] of [
      [2 * dayMs, 401],
      [0, 200],
    ]) {
      for (const machine of cluster.machines) machine.clockOffsetMs = offsetMs
      await cluster.time.sleep(80_000)
      await hire(`other-${status}`)
      expect((await cluster.send(ada, 'GET /tools')).status).toBe(status)
    }
    expect(await call(ada, 'home__token')).toBe('her-own-token')
    expect(await read(ada, 'home')).toEqual({ diary: 'diary' })
  }))

it.for([
  ['expires', 'seven days'],
  ['expires', 'DELETE /keys/ada'],
  ['expires', 'DELETE /people/ada'],
  ['leaves the files', 'seven days'],
  ['leaves the files', 'DELETE /keys/ada'],
  ['leaves the files', 'DELETE /people/ada'],
])('keeps the data of a key that %s until %s', ([lapse, end]) =>
  inOffice({ nodes: 1 }, async ({ cluster, add, editFiles, hire, write, pass, onDisks }) => {
    const isOfFile = lapse !== 'expires'
    const ada = isOfFile ? 'key-of-ada-0123456789' : await hire('ada', { expiresInMs: 60_000, fresh: true })
    if (isOfFile) await editFiles(({ auth }) => auth.apiKeys.push({ name: 'ada', key: ada, roles: ['client'] }))
    await connect(cluster, ada)
    for (const place of places) await add(place).then(() => write(ada, place, place))
    await (isOfFile ? editFiles(({ auth }) => auth.apiKeys.pop()) : pass(60_000))
    await pass(6.9 * dayMs)
    expect([onDisks(), accounts(cluster)]).toEqual([['home', 'layer'], 1])
    await (end === 'seven days' ? pass(0.2 * dayMs) : cluster.admin(end))
    await cluster.time.sleep(1000)
    expect([onDisks(), accounts(cluster)]).toEqual([[], 0])
    expect((await cluster.admin('GET /volumes?user=*')).volumes).toHaveLength(end === 'DELETE /people/ada' ? 0 : 1)
  }),
)

it('lets no old file bring back a key that was revoked after it had left the files', () =>
  inOffice({ nodes: 1 }, async ({ cluster, editFiles }) => {
    const ada = { name: 'ada', key: 'key-of-ada-0123456789', roles: ['client'] }
    await editFiles(({ auth }) => auth.apiKeys.push(ada))
    await editFiles(({ auth }) => auth.apiKeys.pop())
    await cluster.admin('DELETE /keys/ada')
    await editFiles(({ auth }) => auth.apiKeys.push(ada))
    expect((await cluster.send(ada.key, 'GET /tools')).status).toBe(401)
  }))

it('gives a new key of an expired name nothing, until an admin transfers the files', () =>
  inOffice({}, async ({ cluster, add, hire, write, read, pass }) => {
    const old = await hire('ada', { expiresInMs: 60_000 })
    await connect(cluster, old)
    for (const place of places) await add(place).then(() => write(old, place, 'diary'))
    await pass(60_000)
    const ada = await hire('ada', { roles: ['operator'] })
    await pass(6 * dayMs)
    const pair = { from: 'ada', to: 'ada' }
    expect((await cluster.send(ada, transfer, pair)).status).toBe(403)
    const plan = await cluster.admin(transfer, { ...pair, dryRun: true })
    expect(plan.transfers).toMatchObject([{ from: 'key:ada', to: 'key:ada', servers: places }])
    expect(plan.warnings.join()).toContain('may hold logins')
    for (const place of places) expect(await read(ada, place)).toEqual({})
    expect(await cluster.admin(transfer, pair)).toEqual(plan)
    expect((await cluster.admin(transfer, pair)).transfers).toEqual([])
    await pass(2 * dayMs)
    for (const place of places) expect(await read(ada, place)).toEqual({ diary: 'diary' })
    expect(accounts(cluster)).toBe(0)
  }))

it.for([...places.map((place) => [place, false]), ['volume', true]])(
  'tells how a new key gets the files in the %s of an expired one (fresh: %s)',
  ([place, fresh]) =>
    inOffice({}, async ({ cluster, add, hire, write, read, pass }) => {
      const create = (route, name, more = {}) => cluster.admin(`POST /${route}`, { name, roles: ['client'], ...more })
      await add(place)
      for (const name of ['ada', 'eve']) await write(await hire(name, { expiresInMs: 60_000, fresh }), place, 'diary')
      await read(await hire('bob', { expiresInMs: 60_000 }), place)
      await pass(60_000)
      expect((await create('keys', 'bob')).warnings).toEqual([])
      expect((await create('invitations', 'eve')).warnings.join()).toContain('quorate person transfer')
      expect((await create('keys', 'eve', { fresh: true })).warnings).toEqual([])
      const { key, warnings } = await create('keys', 'ada')
      const [, from, to] = /"quorate person transfer (\S+) (\S+)"/.exec(warnings.join())
      await cluster.admin(transfer, { from, to })
      expect(await read(key, place)).toEqual({ diary: 'diary' })
    }),
)

it('overwrites no file of the successor, and audits the transfer', () =>
  inOffice({ nodes: 1, config: { audit: { enabled: true } } }, async ({ cluster, add, hire, write, read }) => {
    const [ada, bob] = [await hire('ada'), await hire('bob')]
    for (const place of places) {
      await add(place)
      await write(ada, place, 'diary')
      await write(ada, place, 'plan', 'hers')
      await write(bob, place, 'plan', 'his')
    }
    expect((await cluster.send(adminKey, transfer, { from: 'ada', to: 'jwt:typo' })).status).toBe(404)
    const { isComplete, warnings } = await cluster.admin(transfer, { from: 'ada', to: 'bob' })
    expect([isComplete, warnings.filter((text) => text.includes('same names')).length]).toEqual([false, 3])
    for (const text of warnings.slice(-3)) expect(text).toMatch(/already \("[^"]*plan\.note"\); rename or delete /)
    for (const place of places) {
      expect(await read(bob, place)).toEqual({ diary: 'diary', plan: 'his' })
      expect((await read(ada, place)).plan).toBe('hers')
    }
    expect(JSON.stringify(await cluster.admin('GET /audit'))).toContain('key:ada to key:bob')

    const [, home] = /the present ones in (\S+),/.exec(warnings.join())
    const [, owner] = /volume delete volume --user (\w+)/.exec(warnings.join())
    await cluster.machine('n1').parts.disk.files.rename(`${home}/plan.note`, `${home}/his.note`)
    await cluster.admin(`DELETE /servers/volume/volume?user=${owner}`)
    await cluster.admin(transfer, { from: 'ada', to: 'bob' })
    for (const place of ['home', 'volume']) expect((await read(bob, place)).plan).toBe('hers')
  }))

it('leads each successor to the node with the files, and names a node that is away', () =>
  inOffice({}, async ({ cluster, add, started, hire, write, read }) => {
    await add('layer')
    await write(await hire('a'), 'layer', 'diary')
    cluster
      .processesOf('layer')
      .find(({ options }) => options.server.account)
      .machine.kill()
    await cluster.time.sleep(5000)
    expect(await cluster.admin(transfer, { from: 'a', to: 'admin' })).toMatchObject({
      isComplete: false,
      warnings: [expect.stringContaining('did not answer')],
    })
    await cluster.start()
    await started('layer')
    for (const [from, to] of ['ab', 'bc', 'cd', 'de']) {
      const key = await hire(to)
      expect(await read(key, 'layer')).toEqual({})
      await cluster.admin(transfer, { from, to })
      expect(await read(key, 'layer')).toEqual({ diary: 'diary' })
    }
  }))

it('pairs equal subjects after a change of the issuer, and removes a person under both', () =>
  inOffice({}, async ({ cluster, add, setIssuer, write, read, onDisks }) => {
    await setIssuer()
    for (const place of places) {
      await add(place)
      for (const name of ['ada', 'bob', 'eve']) await write(staff(name), place, 'diary', name)
    }
    await setIssuer(newIssuer)
    for (const place of places) for (const name of ['ada', 'eve']) expect(await read(staff(name), place)).toEqual({})
    await cluster.time.sleep(5000)
    const running = cluster.processesOf('home').length
    await cluster.admin('DELETE /people/eve')
    await cluster.time.sleep(1000)
    expect([onDisks(), cluster.processesOf('home').length]).toEqual([['ada', 'ada', 'bob', 'bob'], running - 2])

    expect((await cluster.send(adminKey, transfer, newIssuer)).status).toBe(400)
    expect(await cluster.admin(transfer, { issuer: jwt.issuer })).toMatchObject({
      transfers: [
        { from: 'jwt:ada', to: 'jwt:ada' },
        { from: 'jwt:bob', to: 'jwt:bob' },
      ],
      skipped: ['jwt:eve'],
      isComplete: true,
    })
    for (const place of places)
      for (const name of ['ada', 'bob']) expect(await read(staff(name), place)).toEqual({ diary: name })
  }))

it('transfers person by person after a change of the subject claim', () =>
  inOffice({}, async ({ cluster, add, setIssuer, write, read }) => {
    const [ada, bob] = [staff('ada', { oid: 'o1' }), staff('bob', { oid: 'ada' })]
    await setIssuer()
    for (const place of places) await add(place).then(() => write(ada, place, 'diary'))
    await setIssuer({ subjectClaim: 'oid' })
    expect(await read(ada, 'home')).toEqual({})
    await write(bob, 'home', 'his')
    expect((await cluster.send(adminKey, transfer, { issuer: jwt.issuer })).text).toContain('another subjectClaim')
    // Bob's new id is Ada's old one, so the admin has to say whose files are meant.
    const { text } = await cluster.send(adminKey, transfer, { from: 'jwt:ada', to: 'jwt:o1' })
    const [, from] = /(p\w{32}) \(https:\/\/id\.example\.org;/.exec(text)
    await cluster.admin(transfer, { from, to: 'jwt:o1' })
    for (const place of places) expect(await read(ada, place)).toEqual({ diary: 'diary' })
    expect(await read(bob, 'home')).toEqual({ his: 'his' })
  }))
