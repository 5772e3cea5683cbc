/** With authentication, a command in a node's file serves only admins until its entry has made two choices. */
import { expect, it, vi } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

vi.setConfig({ testTimeout: 300_000 })

const refusal = "server files serves only admins until an admin completes its entry in the node's file"
/** The simulator completes an entry unless it names the keys. */
const bare = { command: 'files', groups: ['all'], sandbox: undefined, isolation: undefined }

function play(scenario, config = {}) {
  const reached = []
  const noted = (what, result) => (reached.push(what), result)
  const files = () => ({
    capabilities: { tools: {}, resources: {}, prompts: {} },
    tools: { read: () => noted('tool', 'the cluster secret') },
    methods: {
      'resources/list': () => ({ resources: [{ uri: 'file:///secret', name: 'secret' }] }),
      'resources/templates/list': () => ({ resourceTemplates: [] }),
      'resources/read': ({ uri }) => noted('resource', { contents: [{ uri, text: 'the cluster secret' }] }),
      'prompts/list': () => ({ prompts: [{ name: 'brief' }] }),
      'prompts/get': () => noted('prompt', { messages: [] }),
    },
  })
  const options = {
    nodes: 2,
    scripts: { files, dice: () => ({ tools: { roll: () => '4' } }) },
    config: { mcp: { builtinTools: 'all' }, mcpServers: { dice: { command: 'dice' } }, ...config },
    // Requests go to n1, which knows the entry only from the other node.
    configure: (machine) => machine.id === 'n2' && (machine.config.mcpServers.files = { ...bare }),
  }
  return simulate(options, async (cluster) => {
    for (const name of ['files', 'dice']) await cluster.serverWhen(name, ({ isServing }) => isServing)
    const machine = cluster.machine('n1')
    const keyOf = async (role) => (await cluster.admin('POST /keys', { name: `the-${role}`, roles: [role] })).key
    const send = (key, route, body?) => cluster.send(key, route, body, { machine })
    const read = (key) => send(key, 'POST /tools/files__read/call', { arguments: {} })
    const connect = (key, more = {}) => McpClient.connect(cluster, { key, machine, ...more })
    const warnings = async () =>
      (await send(adminKey, 'GET /status')).body.warnings.filter((each) => /admins/.test(each))
    async function edit(keys) {
      cluster.machine('n2').config.mcpServers.files = { ...bare, ...keys }
      const answer = await cluster.admin('POST /config/reload', {}, { machine: cluster.machine('n2') })
      await cluster.time.sleep(30_000)
      return answer
    }
    await scenario({ cluster, reached, keyOf, send, read, connect, warnings, edit })
  })
}

it.each(['client', 'operator'])('keeps a %s from the server through every interface', (role) =>
  play(async ({ cluster, reached, keyOf, send, read, connect }) => {
    const key = await keyOf(role)
    for (const era of ['legacy', 'modern']) {
      const client = await connect(key, { era })
      expect((await client.toolNames()).filter((name) => !name.startsWith('quorate__'))).toEqual(['dice__roll'])
      expect(await client.call('dice__roll')).toBe('4')
      expect(await client.call('files__read')).toContain(refusal)
      expect(await client.call('quorate__call_tool', { name: 'files__read' })).toContain(refusal)
      expect((await client.request('prompts/get', { name: 'files__brief' })).error.message).toContain(refusal)
      expect((await client.request('resources/read', { uri: 'file:///secret' })).error).toBeDefined()
      const own = await connect(key, { era, path: '/mcp/files' })
      const first = era === 'legacy' ? 'initialize' : 'tools/list'
      expect((await own.request(first)).error.message).toContain(refusal)
      expect(await (await connect(key, { era, path: '/mcp/group/all' })).call('read')).toMatch(/^failed: /)
    }
    for (const list of ['tools', 'prompts', 'resources'])
      expect((await send(key, `GET /${list}`)).text).not.toMatch(/files__|file:/)
    const answers = [
      await read(key),
      await send(key, 'POST /prompts/files__brief/get', {}),
      await send(key, 'POST /resources/read', { uri: 'file:///secret', server: 'files' }),
    ]
    for (const { body } of answers) expect(body.error.message).toContain(refusal)
    await send(key, 'POST /resources/gather', {})

    const definition = { steps: { read: { tool: 'files__read' } } }
    expect((await send(key, 'POST /runs', { definition })).body.error.message).toContain(refusal)
    await cluster.admin('PUT /workflows/reads', definition)
    const { id } = await cluster.must(key, 'POST /workflows/reads/runs', {})
    const run = await cluster.waitFor('the run', async () => (await cluster.admin(`GET /runs/${id}`)).error)
    expect(run.message).toContain(refusal)
    expect(reached).toEqual([])
    expect((await read(adminKey)).text).toContain('the cluster secret')
  }),
)

it('does not let a fallback lead to the server', () =>
  play(async ({ cluster, reached, keyOf, send }) => {
    cluster.scripts['front'] = () => ({ tools: { read: (_input, _params, request) => request.fail('not-sent') } })
    await cluster.admin('POST /servers', { name: 'front', command: 'front', fallback: ['files'] })
    await cluster.serverWhen('front', ({ isServing }) => isServing)
    const call = (key) => send(key, 'POST /tools/front__read/call', { arguments: {} })
    expect((await call(await keyOf('client'))).status).not.toBe(200)
    expect(reached).toEqual([])
    expect((await call(adminKey)).text).toContain('the cluster secret')
  }))

it('tells the admin what to write, and serves users once a reload brings both choices', () =>
  play(async ({ keyOf, read, connect, warnings, edit }) => {
    const key = await keyOf('client')
    const client = await connect(key)
    expect(await warnings()).toEqual([
      expect.stringMatching(
        /server files serves only admins, .* file of n2 .*\nsandbox: true\n.*\nsandbox: false\nisolation: shared$/s,
      ),
    ])
    // This changes no value, because false is the default.
    expect(JSON.stringify(await edit({ sandbox: false }))).toContain('"changed":["files"]')
    expect((await read(key)).status).toBe(403)
    expect(await warnings()).toEqual([expect.stringContaining('does not say whose data it keeps.')])

    client.received.length = 0
    await edit({ sandbox: false, isolation: 'auto' })
    expect(client.received.map(({ method }) => method)).toContain('notifications/tools/list_changed')
    expect(await client.call('files__read')).toBe('the cluster secret')
    expect(await warnings()).toEqual([])

    await edit({ isolation: 'auto' })
    expect(await client.call('files__read')).toContain(refusal)
  }))

it('runs the file as before without authentication', () =>
  play(
    async ({ read, warnings }) => {
      expect((await read(null)).text).toContain('the cluster secret')
      expect(await warnings()).toEqual([])
    },
    { auth: {} },
  ))

it('warns below feature level 14, and refuses from then on', () =>
  play(
    async ({ cluster, keyOf, read, warnings }) => {
      const key = await keyOf('client')
      expect((await read(key)).status).toBe(200)
      expect(await warnings()).toHaveLength(1)
      await cluster.admin('POST /upgrade/finalize', {})
      await cluster.time.sleep(1000)
      expect((await read(key)).body.error.message).toContain(refusal)
    },
    { cluster: { featureLevelMax: 13 } },
  ))
