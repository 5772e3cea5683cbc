/** Curated groups on two nodes. Only n1 has them in its file, and clients use n2. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { textOf } from '../mcp-client.ts'
import { modernRequest, withTasks } from '../modern-client.ts'
import { editConfig, fixture } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

const headersOf = (who) => ({ authorization: `Bearer key-of-${who}-0123456789` })
const apiKeys = ['admin', 'agent'].map((name) => ({ name, key: `key-of-${name}-0123456789`, roles: [name] }))
const hello = { tool: 'echo__echo', arguments: { text: 'hello ${{ principal.id }}' } }
let cluster, n1, n2

async function send(node, route, body?) {
  const [method, url] = route.split(' ')
  const headers = { ...headersOf('admin'), 'content-type': 'application/json' }
  const response = await fetch(`${node.url}/v1${url}`, { method, headers, body: JSON.stringify(body) })
  return { status: response.status, body: await response.json() }
}

function cli(...args) {
  const env = { ...process.env, QUORATE_URL: n1.url, QUORATE_API_KEY: apiKeys[0].key }
  return tryCli(args, { env })
}

async function connect(group, { era = 'legacy', who = 'admin', onChanged = () => undefined } = {}) {
  const versionNegotiation = { mode: era === 'modern' ? { pin: '2026-07-28' } : 'legacy' }
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation })
  client.setNotificationHandler('notifications/tools/list_changed', onChanged)
  onTestFinished(() => client.close())
  const url = new URL(`${n2.url}/mcp/group/${group}`)
  await client.connect(new StreamableHTTPClientTransport(url, { requestInit: { headers: headersOf(who) } }))
  if (era === 'modern') await client.listen({ toolsListChanged: true })
  return client
}

const names = async (client) => (await client.listTools()).tools.map(({ name }) => name)

async function reload(groups) {
  editConfig(n1, (config) => Object.assign(config, { groups }))
  return send(n1, 'POST /config/reload', {})
}

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 2,
    servers: { echo: { ...fixture('echo'), groups: ['plain'] } },
    config: { auth: { apiKeys, roles: { agent: { tools: ['echo__echo'] } } } },
  })
  ;[n1, n2] = cluster.nodes
  await waitFor('the server', async () => (await send(n2, 'GET /groups/plain')).body.toolCount > 0)
}, 90_000)

afterAll(() => cluster?.stop())

it.each(['legacy', 'modern'])('serves a %s client the real tools of its role, and announces changes', async (era) => {
  const definition = { instructions: 'Greet.', tools: { hello, process: { tool: 'echo__pid' } } }
  expect((await send(n1, `PUT /groups/${era}`, definition)).body).toMatchObject({ toolCount: 2, warnings: [] })
  let changes = 0
  const client = await connect(era, { era, who: 'agent', onChanged: () => (changes += 1) })
  expect(client.getInstructions()).toBe('Greet.')
  expect(await names(client)).toEqual(['hello'])
  expect(textOf(await client.callTool({ name: 'hello', arguments: { text: 'mine' } }))).toBe('hello key:agent')
  await expect(client.callTool({ name: 'process' })).rejects.toThrow('Unknown tool')

  await send(n1, `PUT /groups/${era}`, { ...definition, discovery: 'search' })
  await waitFor('the notification', () => changes > 0)
  expect(await names(client)).toEqual(['search_tools', 'call_tool'])
  const search = (query) => client.callTool({ name: 'search_tools', arguments: { query } })
  expect((await search('hello')).structuredContent.total).toBe(1)
  expect((await search('process')).structuredContent.total).toBe(0)
  expect(textOf(await client.callTool({ name: 'call_tool', arguments: { name: 'hello' } }))).toBe('hello key:agent')
  expect(await client.callTool({ name: 'call_tool', arguments: { name: 'process' } })).toMatchObject({ isError: true })
})

it('shows policies and the audit log the real tool and the final arguments', async () => {
  const policy = { name: 'no-secrets', tools: ['echo__echo'], when: 'arguments.text == "secret"', deny: 'Not that' }
  editConfig(n2, (config) => Object.assign(config, { policies: [policy] }))
  expect((await send(n2, 'POST /config/reload', {})).status).toBe(200)
  const leak = { tool: 'echo__echo', arguments: { text: 'secret' } }
  await send(n1, 'PUT /groups/judged', { discovery: 'search', tools: { hello, leak } })
  const client = await connect('judged', { who: 'agent' })
  const use = (name, text) => client.callTool({ name: 'call_tool', arguments: { name, arguments: { text } } })
  expect(textOf(await use('hello', 'secret'))).toBe('hello key:agent')
  expect(await use('leak', 'harmless').then(textOf, String)).toContain('Not that')
  await waitFor('the record', async () =>
    /echo.*no-secrets|no-secrets.*echo/.test(JSON.stringify((await send(n2, 'GET /audit')).body)),
  )
})

it('serves an exposed workflow under another name', async () => {
  const workflow = {
    expose: true,
    inputs: { type: 'object', properties: { who: { type: 'string' } } },
    steps: { s: { value: '${{ inputs.who }}' } },
    outputs: { who: '${{ steps.s.output }}' },
  }
  expect((await send(n1, 'PUT /workflows/greet', { name: 'greet', ...workflow })).body.error).toBeUndefined()
  await send(n1, 'PUT /groups/flows', { tools: { greet_ann: { tool: 'workflows__greet', arguments: { who: 'Ann' } } } })
  await waitFor('the workflow', async () => (await send(n2, 'GET /groups/flows')).body.toolCount === 1)
  expect((await (await connect('flows')).callTool({ name: 'greet_ann' })).structuredContent).toEqual({ who: 'Ann' })
  const options = { capabilities: withTasks, headers: headersOf('admin') }
  const { result } = await modernRequest(`${n2.url}/mcp/group/flows`, 'tools/call', { name: 'greet_ann' }, options)
  expect(result).toMatchObject({ resultType: 'task', ttlMs: 7 * 86_400_000 })
})

it('applies, shows and deletes a group from the command line, and keeps it when a new version is invalid', async () => {
  const file = path.join(cluster.dir, 'support.yaml')
  writeFileSync(file, 'tools:\n  hello:\n    tool: echo__echo\n    arguments:\n      text: hi\n')
  expect(await cli('group', 'apply', file)).toMatchObject({ code: 0 })
  writeFileSync(file, 'tools:\n  hello:\n    tol: echo__echo\n')
  expect((await cli('group', 'apply', 'support', file)).stderr).toMatch(/group support: .*line 3: .*did you mean tool/)
  expect((await cli('group', 'show', 'support')).stdout).toMatch(/hello\s+echo__echo\s+text/)
  const { revision, definition } = (await send(n2, 'GET /groups/support')).body
  expect((await send(n2, 'PUT /groups/support?ifRevision=0', definition)).body.error.code).toBe('revision-mismatch')
  expect((await send(n2, `PUT /groups/support?ifRevision=${revision}`, definition)).status).toBe(200)
  expect(await cli('group', 'delete', 'support')).toMatchObject({ code: 0 })
  await expect(connect('support')).rejects.toThrow('no server or group')
})

it("replicates the groups of one node's file, which the API cannot change", async () => {
  expect((await reload({ plain: { exclude: ['echo__*'], tools: { hello } } })).status).toBe(200)
  const sourceIs = (source) => waitFor(source, async () => (await send(n2, 'GET /groups/plain')).body.source === source)
  await sourceIs('file')
  expect(await names(await connect('plain'))).toEqual(['hello'])
  expect((await send(n2, 'PUT /groups/plain', { include: ['*'] })).status).toBe(409)
  expect((await send(n2, 'DELETE /groups/plain')).status).toBe(409)

  const broken = await reload({ plain: { tools: { hello: { ...hello, arguments: { text: '${{ user }}' } } } } })
  expect(broken.body.error.message).toContain('groups.plain.tools.hello.arguments.text: unknown variable "user"')
  expect(textOf(await (await connect('plain')).callTool({ name: 'hello' }))).toBe('hello key:admin')

  await reload({})
  await sourceIs('servers')
  expect(await names(await connect('plain'))).toContain('echo')
})
