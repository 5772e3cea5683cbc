import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

it("moves a user's steps on from a node on which their account's process does not start", () => {
  let installedOn: string | undefined
  const notes = ({ machine }) => {
    if ((installedOn ??= machine.id) !== machine.id) throw new Error('this machine lacks the program')
    return { tools: { read: () => 'ok' } }
  }
  return simulate({ scripts: { notes } }, async (cluster) => {
    const { key } = await cluster.admin('POST /keys', { name: 'ann', roles: ['client'] })
    await cluster.admin('POST /servers', {
      name: 'notes',
      command: 'notes',
      isolation: 'session',
      env: { TOKEN: '${personal:token}' },
    })
    await cluster.serverWhen('notes', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'the token of ann' })
    // While another account could still work, one account's failure does not fail the replica.
    const other = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
    await cluster.time.sleep(500)
    await cluster.must(other.key, 'PUT /credentials/token?personal=true', { value: 'the token of bob' })
    const definition = { steps: { read: { tool: 'notes__read' } } }
    const succeeds = async () =>
      (await cluster.send(key, 'POST /runs', { definition, wait: true })).body.status === 'succeeded'
    await cluster.waitFor('the first run', succeeds)

    // The step goes to other nodes while the user's own is down.
    cluster.machine(installedOn).kill()
    await cluster.time.sleep(15_000)
    const { id } = await cluster.must(key, 'POST /runs', { definition })
    await cluster.time.sleep(5000)
    await cluster.start()
    await cluster.time.sleep(20_000)
    expect((await cluster.must(key, `GET /runs/${id}`)).status).toBe('succeeded')
  })
})

it('refuses a one-off run as overloaded, not as invalid, while there is no capacity to list its tools', () => {
  const notes = (process) => ({ tools: { wait: () => process.sleep(10_000).then(() => 'ok') } })
  return simulate({ nodes: 1, scripts: { notes } }, async (cluster) => {
    const entry = { command: 'notes', isolation: 'principal', isolatedMax: 1, env: { TOKEN: '${personal:token}' } }
    await cluster.admin('POST /servers', { name: 'notes', ...entry })
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    async function connect(name) {
      const { key } = await cluster.admin('POST /keys', { name, roles: ['client'] })
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: `the token of ${name}` })
      return key
    }
    const busy = cluster.send(await connect('ann'), 'POST /tools/notes__wait/call', {})
    await cluster.time.sleep(2000)
    const key = await connect('bob')
    const run = () => cluster.send(key, 'POST /runs', { definition: { steps: { wait: { tool: 'notes__wait' } } } })
    expect((await run()).body.error).toMatchObject({ code: 'overloaded' })
    await busy
    expect((await run()).body.error).toBeUndefined()
  })
})
