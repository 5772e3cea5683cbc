/** A command that is added without a choice keeps its files. The server loads its notes once, and saves them whole. */
import { describe, expect, it } from 'vitest'
import { adminKey, isolate, restoreBackup, simulate } from '../world/cluster.ts'

const scripts = {
  notes({ files, machine }) {
    const notes = JSON.parse(files?.read('notes') ?? '[]')
    const add = ({ note }) => (notes.push(note), files?.write('notes', JSON.stringify(notes)), notes.join())
    return { tools: { add, read: () => notes.join(), where: () => machine.id } }
  },
}
const entry = { command: 'notes', rollout: { healthyMs: 200 } }

function scenario(play, options = {}) {
  return simulate({ scripts, ...options }, async (cluster) => {
    const settled = () => cluster.serverWhen('s', ({ isServing, updating }) => isServing && !updating)
    const callerOf =
      (key) =>
      async (tool, input = {}) => {
        const { body } = await cluster.send(key, `POST /tools/s__${tool}/call`, { arguments: input })
        return body.result?.content[0].text ?? body.error.message
      }
    async function hire(name) {
      const { key } = await cluster.admin('POST /keys', { name, roles: ['client'] })
      await cluster.time.sleep(300)
      return callerOf(key)
    }
    /** The body is text, so that it reaches the node as it is. */
    async function add(keys = {}) {
      const added = await cluster.admin('POST /servers', JSON.stringify({ name: 's', ...entry, ...keys }))
      await settled()
      return added
    }
    const stored = async () => (await cluster.admin('GET /servers/s/entry')).entry
    await play({ cluster, add, hire, call: callerOf(adminKey), settled, stored })
  })
}

describe('a command that is posted with no other key', () => {
  it('keeps the notes of each user apart, through an update, a kill and a restore', () =>
    scenario(async ({ cluster, add, hire, settled }) => {
      expect((await add()).defaults[0]).toContain("keeps each person's data")
      const users = { ada: await hire('ada'), bob: await hire('bob') }
      const expectNotes = async () => {
        for (const [name, call] of Object.entries(users))
          await cluster.waitFor(name, async () => (await call('read')) === name)
      }
      for (const [note, call] of Object.entries(users)) expect(await call('add', { note })).toBe(note)
      await cluster.admin('PATCH /servers/s', { env: { A: '1' } })
      await settled()
      await expectNotes()
      const host = cluster.machine(await users.ada('where'))
      host.kill()
      await expectNotes()
      await host.start()
      await restoreBackup(cluster)
      await expectNotes()
    }))

  it('gets the same entry from apply, which changes nothing the second time', () =>
    scenario(async ({ cluster, add, stored }) => {
      await add()
      const posted = await stored()
      expect(posted.volume).toEqual({ home: true, exclude: ['.cache'], bytesMax: '1GiB', per: 'principal' })
      const apply = async () => (await cluster.admin('PUT /servers/s', { entry })).action
      expect(await apply()).toBe('none')
      await cluster.admin('DELETE /servers/s')
      expect([await apply(), await apply(), await stored()]).toEqual(['add', 'none', posted])
    }))

  it('stays without a volume under apply if it was stored without one', () =>
    scenario(async ({ cluster, add }) => {
      await add({ isolation: 'principal', lostState: 'notify' })
      expect((await cluster.admin('PUT /servers/s', { entry })).action).toBe('none')
    }))
})

describe('without authentication', () => {
  const options = { config: { auth: {} } }

  it.each([{}, { placement: { replicas: 3 } }])('keeps the notes of the one user in one process: %j', (keys) =>
    scenario(async ({ cluster, add, call }) => {
      await add(keys)
      await cluster.time.sleep(3000)
      const hosts = new Set()
      for (const note of 'abcdef') {
        await call('add', { note })
        hosts.add(await call('where'))
      }
      expect(hosts.size).toBe(1)
      cluster.machine([...hosts][0]).kill()
      await cluster.waitFor('the notes', async () => (await call('read')) === 'a,b,c,d,e,f')
    }, options),
  )

  it('names those notes once authentication is on, until somebody is given them', () =>
    scenario(async ({ cluster, add, call, hire, settled }) => {
      await add()
      await call('add', { note: 'early' })
      for (const machine of cluster.machines) {
        machine.kill()
        machine.config.auth = { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] }
      }
      await cluster.start()
      await settled()
      const advice = async () => (await cluster.admin('GET /status')).verdict.problems.map((each) => each.advice).join()
      await cluster.waitFor('the warning', async () => (await advice()).includes('person transfer anonymous PERSON'))
      const [ada, bob] = [await hire('ada'), await hire('bob')]
      await cluster.admin('POST /people/transfer', { from: 'anonymous', to: 'ada' })
      expect([await ada('read'), await bob('read')]).toEqual(['early', ''])
      await cluster.waitFor('no warning', async () => (await advice()) === '')
    }, options))
})

describe('a server that may write to a folder of its host', () => {
  const sandbox = { write: ['/srv/shared'] }
  const options = { config: { registry: { allowCommands: true, allowPaths: ['/srv'] } } }

  it('serves all users on one node once the folder is allowed', () =>
    scenario(async ({ cluster, add, hire, settled, stored }) => {
      await add({ sandbox: true })
      const { warnings } = await cluster.admin('POST /servers/s/allow', sandbox)
      const { node } = (await stored()).placement.where
      expect(warnings).toContainEqual(expect.stringContaining(`stays on ${node}`))
      await settled()
      for (const name of ['a', 'b', 'c', 'd', 'e']) expect(await (await hire(name))('where')).toBe(node)
    }, options))

  it('waits for its node, and keeps that under apply', () =>
    scenario(async ({ cluster, add, call, stored }) => {
      await add({ sandbox })
      const host = cluster.machine((await stored()).placement.where.node)
      for (let turn = 0; turn < 3; turn++)
        expect((await cluster.admin('PUT /servers/s', { entry: { ...entry, sandbox } })).action).toBe('none')
      const plan = await cluster.admin(`POST /nodes/${host.id}/drain?dryRun=true`, {})
      expect(plan.unavailable.map(({ server }) => server)).toEqual(['s'])
      host.kill()
      await cluster.time.sleep(60_000)
      expect(await call('where')).toContain(host.id)
      expect(await call('where')).not.toBe(host.id)
      await host.start()
      await cluster.waitFor('the server', async () => (await call('where')) === host.id)
    }, options))
})

it('says in the plan of a drain that the node has not named its files', () =>
  scenario(async ({ cluster, add }) => {
    await add()
    const [host, machine] = cluster.machines
    const reasons = async () =>
      (await cluster.admin(`POST /nodes/${host.id}/drain?dryRun=true`, {}, { machine })).moves.map(
        (each) => each.reason,
      )
    expect(await reasons()).toEqual([expect.not.stringContaining('has not said')])
    isolate(cluster, host.id)
    expect(await reasons()).toEqual([expect.stringContaining(`${host.id} has not said which of its files`)])
  }))
