import { existsSync } from 'node:fs'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { ToolListChangedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, call, editConfig, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import { storedText } from '../stored-text.ts'
import { tryCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

let cluster: LocalCluster
let n1: LocalNode, n2: LocalNode, n3: LocalNode
const echo = fixture('echo')
const on = (node: string) => ({ placement: { where: { node } } })
const names = async (query = '') => (await api(n2, `GET /servers?${query}`)).body.servers.map(({ name }) => name)
const cli = (...args: string[]) => tryCli(['--url', n2.url, ...args])

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 3,
    env: { ALLOWED: 'value-of-allowed' },
    config: { registry: { allowCommands: true, allowEnv: ['ALLOWED'] }, node: { onSighup: 'reload' } },
    servers: {
      filed: { ...echo, ...on('n1') },
      nowhere: { ...echo, ...on('n9') },
      off: { ...echo, ...on('n1'), disabled: true },
    },
  })
  ;[n1, n2, n3] = cluster.nodes
  await hostsOf(n2, 'filed')
})
afterAll(() => cluster?.stop())

describe('the registry', () => {
  it('adds, updates, restarts and removes a server through any node, and notifies clients', async () => {
    const client = new Client({ name: 'test', version: '1' })
    let changes = 0
    client.setNotificationHandler(ToolListChangedNotificationSchema, () => void (changes += 1))
    await client.connect(new StreamableHTTPClientTransport(new URL(n3.mcpUrl)))
    await client.listTools()
    const added = await cli('server', 'add', 'live', '--where', 'node=n1', '--', echo.command, ...echo.args, '--json')
    expect(added).toMatchObject({ code: 0, stdout: expect.stringMatching(/^live\tready\tn1:ready/) })
    await waitFor('list_changed', () => changes > 0)
    expect((await api(n3, 'POST /servers', { name: 'live', ...echo })).status).toBe(409)

    const first = await pidOf(n3, 'live')
    await Promise.all(cluster.nodes.map((node) => api(node, 'PATCH /servers/live', { metadata: { [node.id]: 1 } })))
    await serverWhen(n1, 'live', ({ metadata }) => metadata.n1 && metadata.n2 && metadata.n3)
    expect(await pidOf(n3, 'live')).toBe(first)
    await api(n1, 'PATCH /servers/live', { env: { FRESH: '${ALLOWED}' }, rollout: { healthyMs: 0 } })
    await serverWhen(n1, 'live', ({ updating }) => !updating)
    expect(JSON.stringify(await call(n3, 'live__environment'))).toContain('FRESH')
    const second = await pidOf(n3, 'live')
    await api(n2, 'POST /servers/live/restart')
    await waitFor('a new process', async () => (await pidOf(n3, 'live')) !== second)

    changes = 0
    expect((await api(n3, 'DELETE /servers/live')).status).toBe(200)
    await waitFor('list_changed', () => changes > 0)
    expect(JSON.stringify(await client.listTools())).not.toContain('live__')
    expect((await api(n1, 'DELETE /servers/live')).status).toBe(404)
    await client.close()
  })

  it('only enables, disables and restarts a server from a file', async () => {
    expect(await names()).not.toContain('off')
    expect(await names('all=true')).toContain('off')
    expect((await api(n2, 'PATCH /servers/off', { timeoutMs: 5 })).status).toBe(409)
    expect((await api(n2, 'DELETE /servers/off')).status).toBe(409)
    await api(n2, 'PATCH /servers/off', { disabled: false })
    expect(await hostsOf(n3, 'off')).toEqual(['n1'])
    await api(n3, 'PATCH /servers/off', { disabled: true })
    expect(await serverWhen(n3, 'off', (s) => s.replicas.length === 0)).toMatchObject({ status: 'disabled', tools: 0 })
    expect((await api(n2, 'POST /servers/off/restart')).status).toBe(409)
  })

  it.each([
    [{ timeoutMs: -1 }, 'timeoutMs'],
    [{ placement: { replicas: 0 } }, 'placement.replicas'],
    [{ placment: {} }, 'placment'],
    [{ name: 'two words' }, 'name'],
    [{ name: '__proto__' }, '__proto__'],
    [{ env: { A: '${NOT_LISTED}' } }, 'registry.allowEnv'],
    [{ env: { A: '[redacted]' } }, 'env'],
  ])('refuses %j, names the field and changes nothing', async (fault, field) => {
    const before = await names()
    const { status, body } = await api(n2, 'POST /servers', { name: 'bad', ...echo, ...fault })
    expect([status, body.error?.message]).toEqual([400, expect.stringContaining(field)])
    expect(await names()).toEqual(before)
  })

  it('explains pending and crashed servers, and keeps secrets out of answers and data files', async () => {
    const { pending } = await serverWhen(n2, 'nowhere', ({ status }) => status === 'pending')
    expect(pending.reason).toContain('lacks label node=n9')
    const args = [
      '-e',
      'console.error("login refused", process.env.K, process.argv[2])',
      '--',
      '--token',
      'hunter2-argument',
    ]
    await api(n1, 'POST /servers', {
      name: 'crash',
      command: echo.command,
      args,
      env: { K: 'hunter2-variable' },
      ...on('n3'),
    })
    const shown = await serverWhen(n2, 'crash', ({ replicas }) => replicas[0]?.stderr?.length)
    expect(shown.definition.env).toEqual({ K: '[redacted]' })
    expect(JSON.stringify(shown)).not.toContain('hunter2')
    expect((await cli('server', 'list')).stderr).toContain('login refused [redacted] [redacted]')
    expect((await call(n2, 'crash__any')).body.error.message).toContain('server "crash" has failed')
    expect((await api(n1, 'GET /servers/crash/logs?limit=1')).body.lines).toMatchObject([{ node: 'n3' }])

    const stream = await fetch(`${n1.url}/v1/servers/crash/logs?follow=true&limit=0`)
    await api(n1, 'POST /servers/crash/restart')
    let text = ''
    for await (const chunk of stream.body) if ((text += Buffer.from(chunk).toString()).includes('login refused')) break
    expect(text).toContain('event: line')

    const stored = storedText(n3.dataDir, 'children')
    expect([stored.includes('crash'), stored.includes('hunter2')]).toEqual([true, false])
    await api(n1, 'DELETE /servers/crash')
  })
})

describe('config reload', () => {
  const problemSeenByN1 = (isSeen) =>
    waitFor('the status of another node', async () => {
      const { warnings, alerts } = (await api(n1, 'GET /status')).body
      const warning = warnings.find((text) => text.includes('file of node n2 is not in force'))
      const alert = alerts.find(({ rule }) => rule === 'reload_failed')
      return isSeen ? warning && alert?.message === warning && alert : !warning && !alert
    })

  it('applies nothing of an invalid file, and shows that on every node without quoting the file', async () => {
    const restore = editConfig(
      n2,
      (config) => (Object.assign(config, { log: { level: 'loud' } }).mcpServers.half = echo),
    )
    expect((await api(n2, 'POST /config/reload')).status).toBe(400)
    expect(await names()).not.toContain('half')
    expect(await problemSeenByN1(true)).toMatchObject({ subject: 'n2', message: expect.not.stringContaining('loud') })
    restore()
  })

  it('applies the other changes while a key waits for a restart, until the file is in force again', async () => {
    const restore = editConfig(n2, (config) => {
      config.gossip = { ...config.gossip, probeIntervalMs: 900 }
      config.mcpServers.half = echo
    })
    expect((await api(n2, 'POST /config/reload')).status).toBe(409)
    expect(await hostsOf(n1, 'half')).toEqual(['n2'])
    await waitFor('the key in the status', async () =>
      (await problemSeenByN1(true)).message.includes('gossip.probeIntervalMs'),
    )
    expect((await cli('status')).stdout).toMatch(/^warning\t.*gossip.probeIntervalMs needs a restart/m)
    restore()
    expect((await api(n2, 'POST /config/reload')).body).toMatchObject({ removed: ['half'], settings: [] })
    await problemSeenByN1(false)
  })

  it('shows that the new definition of a server has failed while its old process serves', async () => {
    const remove = editConfig(n2, (config) => (config.mcpServers.fragile = echo))
    await api(n2, 'POST /config/reload')
    await hostsOf(n1, 'fragile')
    const repair = editConfig(n2, (config) => (config.mcpServers.fragile.args = ['missing.mjs']))
    await api(n2, 'POST /config/reload')
    expect((await problemSeenByN1(true)).message).toContain('mcpServers.fragile has failed')
    repair()
    await api(n2, 'POST /config/reload')
    await problemSeenByN1(false)
    remove()
    await api(n2, 'POST /config/reload')
  })

  it("leaves other servers' calls alone, and makes a server from one node's file discoverable everywhere", async () => {
    const record = path.join(cluster.dir, 'slow.txt')
    editConfig(n1, (config) => (config.mcpServers.slow = { ...fixture('slow'), env: { SLOW_RECORD: record } }))
    await n1.kill('SIGHUP')
    await hostsOf(n2, 'slow')
    const pid = await pidOf(n2, 'filed')
    const inFlight = call(n2, 'slow__count', { steps: 5, delayMs: 100 })
    await waitFor('the call to start', () => existsSync(record))
    const tools = { echo: { requires: ['filed__pid'] } }
    editConfig(
      n1,
      (config) =>
        (config.mcpServers.geo = { ...echo, env: { A: 'b' }, domains: ['maps'], capabilities: { gpu: 4 }, tools }),
    )
    expect((await api(n1, 'POST /config/reload')).body).toMatchObject({ added: ['geo'], changed: [], removed: [] })
    expect(JSON.stringify(await inFlight)).toContain('counted to 5')
    expect(await pidOf(n2, 'filed')).toBe(pid)

    const geo = await serverWhen(n2, 'geo', ({ health, domains }) => health === 'healthy' && domains.length > 0)
    expect(geo.definition).toMatchObject({ env: { A: '[redacted]' } })
    for (const query of ['domain=maps', 'capability=gpu', 'capability=gpu%3D4', 'tool=geo__pid'])
      expect(await names(query)).toEqual(['geo'])
    expect(await names('tool=pid&health=healthy')).toEqual(['filed', 'geo'])
    const matrix = (await api(n2, 'GET /capabilities')).body
    expect(matrix.tools).toContainEqual({ name: 'pid', servers: ['filed', 'geo'] })
    expect(matrix.requires).toEqual([{ tool: 'geo__echo', requires: 'filed__pid', available: true }])
  })

  it('applies tightened guards to new and to running servers', async () => {
    await api(n1, 'POST /servers', { name: 'guarded', ...echo, ...on('n2') })
    await hostsOf(n1, 'guarded')
    editConfig(n2, (config) => (config.registry.allowCommands = false))
    expect(await cli('config', 'reload')).toMatchObject({ code: 0, stdout: 'settings\tregistry.allowCommands\n' })
    expect((await api(n2, 'POST /servers', { name: 'other', ...echo })).status).toBe(403)
    await serverWhen(n1, 'guarded', ({ pending }) => pending?.reason.includes('registry.allowCommands'))
  })

  it('runs registered servers again after a restart, and follows the file with watchConfig', async () => {
    await api(n1, 'POST /servers', { name: 'kept', ...echo, ...on('n3') })
    editConfig(n3, (config) => (config.node.watchConfig = true))
    await n3.restart()
    await hostsOf(n3, 'kept')
    const restore = editConfig(n3, (config) => (config.mcpServers.watched = echo))
    expect(await hostsOf(n2, 'watched')).toEqual(['n3'])
    restore()
    await waitFor('the server to go', async () => !(await names()).includes('watched'), 30_000)
  })
})

it('leaves no process of a replaced or removed server behind', async () => {
  expect(await cluster.stop()).toEqual([])
})
