/** A stateless client hears on its listen stream that its own process has changed a list. */
import { describe, expect, it } from 'vitest'
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

const toolsChanged = 'notifications/tools/list_changed'

/** `unlock` gives the process further tools, announces each, and answers after `ms`. */
function notes(process) {
  const capabilities = { tools: { listChanged: true } }
  let _meta
  const tools = {
    read: () => 'ok',
    async unlock({ names, ms = 0 }) {
      for (const name of names) {
        tools[name] = () => 'ok'
        process.send({ method: toolsChanged, params: { _meta } })
      }
      await process.sleep(ms)
      return 'ok'
    },
  }
  const modern = {
    initialize: () => ({ rpcError: { code: -32601, message: 'Method not found' } }),
    'server/discover': () => ({ supportedVersions: ['2026-07-28'], capabilities }),
    'subscriptions/listen': ({ notifications }, _behavior, request) => {
      _meta = { 'io.modelcontextprotocol/subscriptionId': JSON.parse(request.text).id }
      process.send({ method: 'notifications/subscriptions/acknowledged', params: { notifications, _meta } })
      return new Promise(() => undefined)
    },
  }
  return { tools, capabilities, methods: process.link.args[0] === 'modern' ? modern : {} }
}

/** The servers `notes` and `other` run on n2. */
function scenario({ era = 'legacy', entry = {}, config = {} }, play: (cluster: Cluster) => Promise<void>) {
  return simulate({ config, scripts: { notes } }, async (cluster) => {
    for (const name of ['notes', 'other']) {
      const server = { name, command: 'notes', args: [era], placement: { where: { node: 'n2' } }, ...entry }
      // As a text, the entry gets the defaults of a new server.
      await cluster.admin('POST /servers', JSON.stringify(server))
      await cluster.serverWhen(name, ({ isServing }) => isServing)
    }
    await cluster.time.sleep(2000)
    await play(cluster)
  })
}

const keyOf = async (cluster: Cluster, name: string) =>
  (await cluster.admin('POST /keys', { name, roles: ['client'] })).key

async function listen(cluster: Cluster, key: string | null, { node = 'n1', wanted = 'tools', ...options } = {}) {
  const client = await McpClient.connect(cluster, { key, era: 'modern', machine: cluster.machine(node), ...options })
  const notifications = { [`${wanted}ListChanged`]: true }
  void client.request('subscriptions/listen', { notifications }).catch(() => undefined)
  await cluster.waitFor('the acknowledgement', () => client.received.length === 1)
  client.received.length = 0
  return client
}

const heardBy = ({ received }: McpClient) => received.map(({ method }) => method)

describe.each(['legacy', 'modern'])('a process of a %s server', (era) => {
  it.each([
    ['no flag', {}, {}],
    ['isolation: auto', { isolation: 'auto' }, {}],
    ['isolation: auto and a client that can be asked', { isolation: 'auto' }, { elicitation: {} }],
    ['isolation: session', { isolation: 'session' }, {}],
  ])("tells only its user's streams of a new tool, with %s", (_, entry, capabilities) =>
    scenario({ era, entry }, async (cluster) => {
      const [ada, bob] = [await keyOf(cluster, 'ada'), await keyOf(cluster, 'bob')]
      const told = [
        await listen(cluster, ada, { capabilities }),
        await listen(cluster, ada, { capabilities, node: 'n2' }),
        await listen(cluster, ada, { capabilities, node: 'n3', path: '/mcp/notes' }),
      ]
      const ofBob = await listen(cluster, bob, { capabilities })
      const untold = [
        ofBob,
        await listen(cluster, ada, { capabilities, path: '/mcp/other' }),
        await listen(cluster, ada, { capabilities, wanted: 'prompts' }),
      ]
      const [client] = told
      for (const each of [client, ofBob]) expect(await each.call('notes__read')).toBe('ok')
      await cluster.time.sleep(2000)
      expect(told.flatMap(heardBy)).toEqual([])

      expect(await client.call('notes__unlock', { names: ['first', 'second'] })).toBe('ok')
      await cluster.time.sleep(2000)
      expect(await client.toolNames()).toContain('notes__second')
      expect(await ofBob.toolNames()).not.toContain('notes__second')
      expect(told.map(heardBy)).toEqual(told.map(() => [toolsChanged]))
      expect(untold.flatMap(heardBy)).toEqual([])
    }),
  )
})

it('tells the streams of the one user that there is without authentication', () =>
  scenario({ entry: { isolation: 'principal' }, config: { auth: {} } }, async (cluster) => {
    const client = await listen(cluster, null)
    await client.call('notes__unlock', { names: ['added'] })
    await cluster.time.sleep(2000)
    expect(heardBy(client)).toEqual([toolsChanged])
  }))

it.each([0, 3000])(
  "shows the tool to a client that lists whenever it is told, if the user's first call takes %d ms",
  (ms) =>
    scenario({}, async (cluster) => {
      const key = await keyOf(cluster, 'ada')
      const client = await listen(cluster, key)
      const caller = await McpClient.connect(cluster, { key, era: 'modern', machine: cluster.machine('n3') })
      void caller.call('notes__unlock', { names: ['added'], ms })
      let names: string[] = []
      for (const until = cluster.time.elapsed + 6000; cluster.time.elapsed < until; await cluster.time.sleep(5))
        if (client.received.splice(0).length > 0) names = await client.toolNames()
      expect(names).toContain('notes__added')
    }),
)
