/** `apply` and `export` give nobody a secret or a protected name, and replace no secret with its placeholder. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'
import { apply, exported } from './applying.ts'

const one = { nodes: 1, scripts: { notes: () => ({ tools: { read: () => 'read' } }) } }
const hosted = (more) => ({ url: 'https://mcp.example.org/mcp', disabled: true, ...more })

it('lets an operator tune a protected server, but not decide who prunes it', () =>
  simulate(one, async (cluster) => {
    await cluster.admin('PUT /credentials/licence', { value: 'private-licence' })
    const vault = { command: 'notes', env: { KEY: '${credential:licence}' } }
    await cluster.admin('POST /servers', { name: 'vault', ...vault })
    const { key } = await cluster.admin('POST /keys', { name: 'ops', roles: ['operator'] })
    const files = await exported(cluster)
    for (const takeOver of [true, false])
      await expect(apply(cluster, files, { key, takeOver })).rejects.toThrow('is protected')
    expect((await cluster.admin('GET /managed')).objects).toEqual([])

    await apply(cluster, files)
    const claim = { owner: 'team', objects: [{ kind: 'server', name: 'vault' }] }
    expect((await cluster.send(key, 'POST /managed/claim', { ...claim, takeOver: true })).status).toBe(403)
    expect((await cluster.send(key, 'POST /managed/release', claim)).status).toBe(403)
    const tuned = { mcpServers: { vault: { ...vault, timeoutMs: 5000 } } }
    expect((await apply(cluster, tuned, { key })).changes).toEqual(['change server vault'])
  }))

it('exports no password of a connection string, and no value of a query', () =>
  simulate(one, async (cluster) => {
    const secret = [
      '--dsn',
      'app:private@tcp(db)/shop',
      '--db=app:private@x@db:3306/shop',
      'scott/private@//db:1521/orcl',
      'jdbc:oracle:thin:scott/private@db:1521:orcl',
      'root:private@/shop',
      'app:private@10.0.0.1/shop',
      '--user',
      'ada:private',
    ]
    const plain = ['@scope/notes@1.2.3', 'npm:notes@next', 'notes:1@sha256:abc', 'git@example.org:a/b', 'a/b@main']
    const mcpServers = {
      db: { command: 'notes', args: [...secret, ...plain], disabled: true },
      web: hosted({
        healthCheck: { method: 'http', path: '/mcp?code=private' },
        oauth: { clientId: 'id', clientSecret: 'private', tokenUrl: 'https://id.example.org/token?sig=private' },
      }),
    }
    await apply(cluster, { mcpServers })
    const text = await exported(cluster)
    const shown = [await cluster.admin('GET /servers/db'), await cluster.admin('GET /servers/web')]
    const replicated = cluster.machines[0].parts.servers.registry.state.tables.registered.get('web').policy.healthCheck
    expect(text + JSON.stringify([shown, replicated])).not.toContain('private')
    for (const argument of plain) expect(text).toContain(argument)
    expect((await apply(cluster, text)).changes).toEqual([])
  }))

it('refuses a secret variable in a setting that is stored as plain text', () =>
  simulate(one, async (cluster) => {
    const using = (name) =>
      apply(
        cluster,
        { policies: [{ name: 'pin', tools: ['*'], when: `arguments.pin != "\${${name}}"`, deny: 'no' }] },
        { env: { [name]: '4711' } },
      )
    for (const name of ['PIN_SECRET', 'DB_PASSWORD', 'API_KEY'])
      await expect(using(name)).rejects.toThrow(`${name} looks like a secret`)
    expect((await using('MAX_TOKENS')).changes).toEqual(['add policy pin'])
  }))

it('never stores a placeholder in place of a secret', () =>
  simulate(one, async (cluster) => {
    const server = (Authorization) => ({ mcpServers: { web: hosted({ headers: { Authorization } }) } })
    const alerts = (Authorization) => ({
      alerts: { webhook: { url: 'https://hooks.example.org', headers: { Authorization } } },
    })
    const files = [server('Bearer real'), alerts('Bearer real')]
    await apply(cluster, files)
    await expect(apply(cluster, server('Bearer [stored]'))).rejects.toThrow('only if it is the whole value')
    await expect(apply(cluster, alerts('Bearer [stored]'))).rejects.toThrow('is a placeholder')
    const { entry } = await cluster.admin('GET /servers/web/entry')
    await expect(cluster.admin('PATCH /servers/web', entry)).rejects.toThrow('send the real value')
    await expect(cluster.admin('POST /servers', { name: 'copy', ...entry })).rejects.toThrow('send the real value')
    expect((await apply(cluster, files)).changes).toEqual([])
  }))
