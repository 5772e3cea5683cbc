/** A removed server is kept for seven days, and an admin can bring it back with its users' files. */
import { expect, it } from 'vitest'
import { credentialsState } from '../../../src/features/security/credentials/state.ts'
import { adminKey, blobsOn, changeLeader, restoreBackup } from '../world/cluster.ts'
import { dayMs, entries, inOffice, places } from './office.ts'

const removed = async (cluster) => (await cluster.admin('GET /removed-servers')).servers

it.for(places)("restores every user's files in a %s after six days and a restore from a backup", (place) =>
  inOffice({}, async ({ cluster, add, hire, write, read, pass }) => {
    const keys = [await hire('ada'), await hire('bob'), await hire('cy')]
    await add(place)
    for (const key of keys) await write(key, place, 'diary', key)
    await cluster.admin(`DELETE /servers/${place}`)
    await pass(6 * dayMs)
    await restoreBackup(cluster)
    await cluster.time.sleep(10_000)
    const [kept] = await removed(cluster)
    expect(kept).toMatchObject({ name: place, removedBy: 'key:admin', users: 3, hasSharedFiles: false })
    expect((kept.keptUntil - kept.removedAt) / dayMs).toBeCloseTo(7)
    cluster.registry.isUp = false
    for (const _ of ['first', 'repeated'])
      expect(await cluster.admin(`POST /servers/${place}/restore`, {})).toMatchObject({
        isComplete: true,
        warnings: [],
      })
    expect(await removed(cluster)).toEqual([])
    await pass(2 * dayMs)
    for (const key of keys) expect(await read(key, place)).toEqual({ diary: key })
  }),
)

it('deletes after seven days of running, whatever the clocks say, and keeps homes as before', () =>
  inOffice({}, async ({ cluster, add, hire, write, pass, onDisks }) => {
    const ada = await hire('ada')
    for (const place of ['home', 'layer']) {
      await add(place)
      await write(ada, place, place)
      await cluster.admin(`DELETE /servers/${place}`)
    }
    for (const machine of cluster.machines) machine.kill()
    for (const machine of cluster.machines) machine.clockOffsetMs = 30 * dayMs
    await cluster.start()
    await pass(4 * dayMs)
    changeLeader(cluster)
    await pass(2.9 * dayMs)
    expect(onDisks()).toEqual(['home', 'layer'])
    await pass(0.2 * dayMs)
    expect(onDisks()).toEqual(['home'])
    expect(cluster.machines.flatMap(blobsOn)).toEqual([])
    expect((await cluster.send(adminKey, 'POST /servers/layer/restore', {})).status).toBe(404)
  }))

it('returns a server with one replica to the node that has its files', () =>
  inOffice({}, async ({ cluster, add, write, read }) => {
    const single = { ...entries.layer, isolation: 'shared', placement: { replicas: 1 } }
    await add('layer', single)
    await write(adminKey, 'layer', 'diary')
    const [{ machine }] = cluster.processesOf('layer')
    await cluster.admin('DELETE /servers/layer')
    await add('other', { command: 'notes', placement: { replicas: 1, where: { node: machine.id } } })
    await cluster.admin('POST /servers/layer/restore', {})
    expect(await read(adminKey, 'layer')).toEqual({ diary: 'diary' })
  }))

it.for(['home', 'layer'])('gives a namesake the files of a %s only on request, and overwrites none', (place) =>
  inOffice({}, async ({ cluster, add, hire, write, read, onDisks }) => {
    const [ada, bob] = [await hire('ada'), await hire('bob')]
    await add(place)
    for (const key of [ada, bob]) await write(key, place, 'diary')
    await write(ada, place, 'plan', 'old')
    await cluster.admin(`DELETE /servers/${place}`)
    await add(place)
    expect(await read(ada, place)).toEqual({})
    await write(ada, place, 'plan', 'new')
    const route = `POST /servers/${place}/restore`
    expect((await cluster.send(adminKey, route, {})).status).toBe(409)
    const { into } = await cluster.admin(route, { dryRun: true })
    expect(await cluster.admin(route, { intoRevision: into.revision })).toMatchObject({
      isComplete: false,
      warnings: [expect.stringMatching(/files of key:ada .* same names/)],
    })
    expect([await read(ada, place), await read(bob, place)]).toEqual([
      { diary: 'diary', plan: 'new' },
      { diary: 'diary' },
    ])
    expect(onDisks()).toContain('old')
  }),
)

it.for(places)('warns a plan that adds a removed server again only if its files in a %s stay behind', (place) =>
  inOffice({ nodes: 1 }, async ({ cluster, add, hire, write }) => {
    const removeAndPlan = async () => {
      await cluster.admin(`DELETE /servers/${place}`)
      return (await cluster.admin('POST /changes/preview', { servers: { [place]: entries[place] } })).consequences
    }
    await add(place)
    expect(await removeAndPlan()).toEqual([])
    await add(place)
    await write(await hire('ada'), place, 'diary')
    const warning = { kind: 'files', name: place, text: expect.stringContaining(`"quorate server restore ${place}"`) }
    expect(await removeAndPlan()).toEqual(place === 'volume' ? [] : [warning])
  }),
)

it("gives no files to a stranger's namesake, or to one with other secrets", () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, hire, write, read }) => {
    const [ada, olga] = [await hire('ada'), await hire('olga', { roles: ['operator'] })]
    await add('home')
    await write(ada, 'home', 'diary')
    await cluster.must(olga, 'DELETE /servers/home')
    expect((await cluster.send(olga, 'POST /servers/home/restore', {})).status).toBe(403)
    const [{ id }] = await removed(cluster)
    for (const [key, more, cause] of [
      [olga, {}, 'key:olga has written only one'],
      [adminKey, { env: { API_TOKEN: 'another-secret-0123' } }, 'other secrets'],
      [adminKey, { env: { DSN: 'app:the-password@tcp(db)/shop' } }, 'other secrets'],
      [adminKey, { sandbox: false }, 'differs in its'],
    ]) {
      const { revision } = await cluster.must(key, 'POST /servers', { name: 'home', ...entries.home, ...more })
      expect(
        (await cluster.send(adminKey, 'POST /servers/home/restore', { id, intoRevision: revision })).text,
      ).toContain(cause)
      await cluster.admin('DELETE /servers/home')
    }
    await cluster.admin('POST /servers/home/restore', { id })
    expect(await read(ada, 'home')).toEqual({ diary: 'diary' })
  }))

it("restores no operator's code onto the volumes of a later server", () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, hire, write }) => {
    await cluster.must(await hire('olga', { roles: ['operator'] }), 'POST /servers', {
      name: 'volume',
      ...entries.volume,
    })
    await cluster.admin('DELETE /servers/volume')
    await add('volume')
    await write(adminKey, 'volume', 'diary')
    await cluster.admin('DELETE /servers/volume')
    const [{ id }] = await removed(cluster)
    await expect(cluster.admin('POST /servers/volume/restore', { id })).rejects.toThrow('code of key:olga')
  }))

it('tells apart two servers that were added with one idempotency key, and points to the one with files', () =>
  inOffice({ nodes: 1 }, async ({ cluster, started, write, read, pass }) => {
    for (const note of ['first', 'second']) {
      await cluster.admin(
        'POST /servers',
        { name: 'layer', ...entries.layer },
        { headers: { 'idempotency-key': 'setup' } },
      )
      await started('layer')
      expect(await read(adminKey, 'layer')).toEqual({})
      await write(adminKey, 'layer', note)
      await cluster.admin('DELETE /servers/layer')
      await pass(2 * dayMs)
    }
    const [{ id }] = await removed(cluster)
    expect((await cluster.admin('POST /servers/layer/restore', {})).warnings).toEqual([
      expect.stringContaining(`--id ${id}`),
    ])
  }))

it('gives a restored server its stored credential and its history back', () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, started, call, write, read, pass }) => {
    await cluster.admin('PUT /credentials/token', { value: 'the-stored-token' })
    await add('home', { ...entries.home, env: { TOKEN: '${credential:token}' }, publicValues: ['token'] })
    await cluster.admin('PATCH /servers/home', { timeoutMs: 5000 })
    await started('home')
    await write(adminKey, 'home', 'diary')
    await cluster.admin('DELETE /servers/home')
    for (const _ of [1, 2]) await pass(dayMs)
    expect(cluster.machine('n1').parts.storedCredentials.named.approvalsOf('home')).toEqual([])
    await cluster.admin('POST /servers/home/restore', {})
    expect(await call(adminKey, 'home__token')).toBe('the-stored-token')
    expect(await read(adminKey, 'home')).toEqual({ diary: 'diary' })
    expect((await cluster.admin('POST /servers/home/rollback', {})).restored).toBe(1)
  }))

it("sets a removed server's logins aside, until it is restored or discarded", () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, pass }) => {
    const state = cluster.machine('n1').parts.cluster.module(credentialsState)
    const keys = ['wiki/api/binding', `~p${'0'.repeat(32)}/wiki/api/binding`]
    const entry = { url: 'http://notes/mcp' }
    await add('wiki', entry)
    for (const key of keys) await state.propose('login', { key, sealed: 'tokens' })
    await cluster.admin('DELETE /servers/wiki')
    const [{ id }] = await removed(cluster)
    await add('wiki', entry)
    expect(state.tables.grants.keys()).toEqual(keys.map((key) => key.replace('wiki', `wiki+${id}`)))
    await cluster.admin('DELETE /servers/wiki')
    await cluster.admin('POST /servers/wiki/restore', { id })
    expect(state.tables.grants.keys()).toEqual(keys)
    await cluster.admin('DELETE /servers/wiki')
    await pass(7.1 * dayMs)
    expect(state.tables.grants.keys()).toEqual([])
  }))

it("keeps the layers of a server that has left the nodes' files", () =>
  inOffice({ nodes: 1 }, async ({ editFiles, started, write, read, pass, onDisks }) => {
    const declare = (mcpServers) => editFiles((config) => (config.mcpServers = mcpServers))
    await declare({ layer: entries.layer })
    await started('layer')
    await write(adminKey, 'layer', 'diary')
    for (const _ of [1, 2]) {
      await declare({})
      await pass(6 * dayMs)
      await declare({ layer: entries.layer })
      await started('layer')
      expect(await read(adminKey, 'layer')).toEqual({ diary: 'diary' })
    }
    await declare({})
    await pass(7.1 * dayMs)
    await pass(0.1 * dayMs)
    expect(onDisks()).toEqual([])
  }))

it.for(['DELETE /people/ada', 'DELETE /keys/ada', 'DELETE /servers/layer/volume?user=ada'])(
  'lets %s reach the kept files of one user',
  (route) =>
    inOffice({}, async ({ cluster, add, hire, write, onDisks }) => {
      await add('layer')
      for (const name of ['ada', 'bob']) await write(await hire(name, { expiresInMs: dayMs }), 'layer', name)
      await cluster.admin('DELETE /servers/layer')
      await cluster.admin(route)
      await cluster.time.sleep(1000)
      expect(onDisks()).toEqual(['bob'])
    }),
)

it('deletes with a volume the home that it began as, also on a node that is away', () =>
  inOffice({}, async ({ cluster, add, started, hire, write, read, onDisks }) => {
    const [ada, bob] = [await hire('ada'), await hire('bob')]
    await add('home')
    await write(ada, 'home', 'ada')
    const { machine } = cluster.processesOf('home').find(({ options }) => options.server.account)
    await write(bob, 'home', 'bob')
    await cluster.admin('PATCH /servers/home', { volume: entries.volume.volume })
    await started('home')
    expect([await read(ada, 'home'), await read(bob, 'home')]).toEqual([{ ada: 'ada' }, { bob: 'bob' }])
    machine.kill()
    await cluster.time.sleep(5000)
    await cluster.admin('DELETE /servers/home/volume?user=ada')
    await cluster.start()
    await started('home')
    await cluster.admin('POST /servers/home/rollback', {})
    await started('home')
    expect(await read(ada, 'home')).toEqual({})
    // The homes are in use again, so neither a leftover volume nor a replayed log takes them along.
    await write(ada, 'home', 'later')
    await cluster.admin('DELETE /servers/home/volume?user=*')
    for (const each of cluster.machines) each.kill()
    await cluster.start()
    await started('home')
    expect(onDisks()).toEqual(['bob', 'later'])
  }))
