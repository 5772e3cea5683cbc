/** Servers that are registered through the API or in a node's file, as the other nodes see them. */
import { describe, expect, it } from 'vitest'
import { McpClient } from '../world/mcp-client.ts'
import { crashing, echo, onThreeNodes } from './three-nodes.ts'

const on = (node: string) => ({ placement: { where: { node } } })
const mcpServers = { filed: { ...echo, ...on('n1') }, off: { ...echo, ...on('n1'), disabled: true } }

const withFiles = (scenario) =>
  onThreeNodes(
    async (world) => {
      const { cluster, api, hostsOf } = world
      const names = async (query = '') =>
        (await api(`GET /servers?${query}`, undefined, 'n2')).body.servers.map(({ name }) => name)
      /** Reloads the node's first file with these changes. */
      function reload(node: string, servers: object, sections = {}) {
        const machine = cluster.machine(node)
        machine.config = { ...files.get(node), ...sections, mcpServers: { ...mcpServers, ...servers } }
        return api('POST /config/reload', {}, node)
      }
      const files = new Map(cluster.machines.map(({ id, config }) => [id, config]))
      await hostsOf('filed', 1, { node: 'n2' })
      await scenario({ ...world, names, reload })
    },
    { config: { mcpServers } },
  )

describe('the registry', () => {
  it('adds, updates, restarts and removes a server through any node, and notifies clients', () =>
    withFiles(async ({ cluster, api, add, call, serverWhen }) => {
      const client = await McpClient.connect(cluster, { key: null, machine: cluster.machine('n3') })
      const isNotified = () => client.received.splice(0).some(({ method }) => method.endsWith('tools/list_changed'))
      const pid = async () => (await call('live__read', 'n3')).pid
      await client.toolNames()
      await add('live', on('n1'))
      await cluster.waitFor('list_changed', isNotified)
      expect((await api('POST /servers', { name: 'live', ...echo })).status).toBe(409)

      const first = await pid()
      await Promise.all(['n1', 'n2', 'n3'].map((id) => api('PATCH /servers/live', { metadata: { [id]: 1 } }, id)))
      await serverWhen('live', ({ metadata }) => metadata.n1 && metadata.n2 && metadata.n3)
      expect(await pid()).toBe(first)
      await api('POST /servers/live/restart', {}, 'n2')
      await cluster.waitFor('a new process', async () => (await pid()) !== first)

      await cluster.time.sleep(2000)
      client.received.length = 0
      expect((await api('DELETE /servers/live', undefined, 'n3')).status).toBe(200)
      await cluster.waitFor('list_changed', isNotified)
      expect((await client.toolNames()).join()).not.toContain('live__')
      expect((await api('DELETE /servers/live', undefined, 'n1')).status).toBe(404)
    }))

  it('only enables, disables and restarts a server from a file', () =>
    withFiles(async ({ api, names, hostsOf, serverWhen }) => {
      expect([await names(), await names('all=true')]).toEqual([['filed'], ['filed', 'off']])
      expect((await api('PATCH /servers/off', { timeoutMs: 5 })).status).toBe(409)
      expect((await api('DELETE /servers/off')).status).toBe(409)
      await api('PATCH /servers/off', { disabled: false }, 'n2')
      expect(await hostsOf('off')).toEqual(['n1'])
      await api('PATCH /servers/off', { disabled: true }, 'n3')
      const shown = await serverWhen('off', ({ replicas }) => replicas.length === 0, 'n3')
      expect(shown).toMatchObject({ status: 'disabled', tools: 0 })
      expect((await api('POST /servers/off/restart', {})).status).toBe(409)
    }))

  it('refuses a wrong entry, names the field and changes nothing', () =>
    withFiles(async ({ api, names }) => {
      for (const [fault, field] of [
        [{ timeoutMs: -1 }, 'timeoutMs'],
        [{ placement: { replicas: 0 } }, 'placement.replicas'],
        [{ placment: {} }, 'placment'],
        [{ name: 'two words' }, 'name'],
        [{ name: '__proto__' }, '__proto__'],
        [{ env: { A: '${NOT_LISTED}' } }, 'registry.allowEnv'],
        [{ env: { A: '[redacted]' } }, 'env'],
      ] as const) {
        const { status, body } = await api('POST /servers', { name: 'bad', ...echo, ...fault })
        expect([status, body.error?.message]).toEqual([400, expect.stringContaining(field)])
      }
      expect(await names()).toEqual(['filed'])
    }))
})

describe('config reload', () => {
  /** Waits until the status of n1 names a problem of n2's file, or names none. Returns the alert. */
  const problemSeenByN1 = ({ cluster, api }, isSeen: boolean) =>
    cluster.waitFor('the status of another node', async () => {
      const { warnings, alerts } = (await api('GET /status', undefined, 'n1')).body
      const warning = warnings.find((text) => text.includes('file of node n2 is not in force'))
      const alert = alerts.find(({ rule }) => rule === 'reload_failed')
      return isSeen ? warning && alert?.message === warning && alert : !warning && !alert
    })

  it('applies nothing of an invalid file, and shows that on every node without quoting the file', () =>
    withFiles(async (world) => {
      expect((await world.reload('n2', { half: echo }, { log: { level: 'loud' } })).status).toBe(400)
      expect(await world.names()).not.toContain('half')
      const message = expect.not.stringContaining('loud')
      expect(await problemSeenByN1(world, true)).toMatchObject({ subject: 'n2', message })
    }))

  it('applies the other changes while a key waits for a restart, until the file is in force again', () =>
    withFiles(async (world) => {
      expect((await world.reload('n2', { half: echo }, { gossip: { probeIntervalMs: 900 } })).status).toBe(409)
      expect(await world.hostsOf('half')).toEqual(['n2'])
      expect((await problemSeenByN1(world, true)).message).toContain('gossip.probeIntervalMs needs a restart')
      expect((await world.reload('n2', {})).body).toMatchObject({ removed: ['half'], settings: [] })
      await problemSeenByN1(world, false)
    }))

  it('shows that the new definition of a server has failed while its old process serves', () =>
    withFiles(async (world) => {
      await world.reload('n2', { fragile: echo })
      await world.hostsOf('fragile')
      await world.reload('n2', { fragile: { ...echo, args: crashing } })
      expect((await problemSeenByN1(world, true)).message).toContain('mcpServers.fragile has failed')
      await world.reload('n2', { fragile: echo })
      await problemSeenByN1(world, false)
    }))

  it("makes a server from one node's file discoverable everywhere", () =>
    withFiles(async ({ api, names, reload, serverWhen }) => {
      const tools = { write: { requires: ['filed__read'] } }
      const geo = { ...echo, env: { A: 'b' }, domains: ['maps'], capabilities: { gpu: 4 }, tools }
      expect((await reload('n1', { geo })).body).toMatchObject({ added: ['geo'], changed: [], removed: [] })
      const shown = await serverWhen('geo', ({ health, domains }) => health === 'healthy' && domains.length > 0, 'n2')
      expect(shown.definition).toMatchObject({ env: { A: '[redacted]' } })
      for (const query of ['domain=maps', 'capability=gpu', 'capability=gpu%3D4', 'tool=geo__read'])
        expect(await names(query)).toEqual(['geo'])
      expect(await names('tool=read&health=healthy')).toEqual(['filed', 'geo'])
      const matrix = (await api('GET /capabilities', undefined, 'n2')).body
      expect(matrix.tools).toContainEqual({ name: 'read', servers: ['filed', 'geo'] })
      expect(matrix.requires).toEqual([{ tool: 'geo__write', requires: 'filed__read', available: true }])
    }))
})
