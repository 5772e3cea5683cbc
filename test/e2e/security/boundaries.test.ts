/**
 * A role that is restricted to a group, token claims, renamed headers and policies on workflows. Only n1 has the rules
 * in its file.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { editConfig } from '../server-api.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 180_000 })

let cluster, http, url, keys, n1, n2
/** The arguments of every tool call that the tracker has received. */
const received = []

const properties = { project: { type: 'string' }, limit: { type: 'number' } }
const results = {
  initialize: {
    protocolVersion: '2025-06-18',
    capabilities: { tools: {}, prompts: {}, resources: {} },
    serverInfo: { name: 'tracker', version: '1' },
  },
  'tools/list': { tools: ['search', 'purge'].map((name) => ({ name, inputSchema: { type: 'object', properties } })) },
  'prompts/list': { prompts: [{ name: 'triage' }, { name: 'private' }] },
  'prompts/get': { messages: [] },
  'resources/list': { resources: [{ uri: 'tracker://all', name: 'all' }] },
  'resources/templates/list': { resourceTemplates: [] },
  'resources/read': { contents: [] },
}

/** The issuer's keys, and the tracker, whose tools return their arguments and credential. */
async function serve(req, res) {
  const reply = (body) => res.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  if (req.url === '/keys') return reply({ keys: [await exportJWK(keys.publicKey)] })
  if (req.method !== 'POST') return res.writeHead(405).end()
  const { id, method, params } = JSON.parse(await text(req))
  if (id === undefined) return res.writeHead(202).end()
  if (method !== 'tools/call') return reply({ jsonrpc: '2.0', id, result: results[method] ?? {} })
  received.push(params.arguments)
  const { authorization, 'x-tracker-token': unmapped } = req.headers
  return reply({
    jsonrpc: '2.0',
    id,
    result: { content: [], structuredContent: { ...params.arguments, authorization, unmapped } },
  })
}

async function connect(path, era, headers = {}) {
  const versionNegotiation = { mode: era === 'modern' ? { pin: '2026-07-28' } : 'legacy' }
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation })
  onTestFinished(() => client.close())
  const requestInit = { headers: { authorization: `Bearer ${keyOf('agent')}`, ...headers } }
  await client.connect(new StreamableHTTPClientTransport(new URL(n2.url + path), { requestInit }))
  return client
}

const purge = { tool: 'tracker__purge', arguments: { project: 'by-workflow' } }
const workflows = {
  clean: { expose: true, steps: { purge } },
  deploy: {
    inputs: { type: 'object', properties: { env: { type: 'string' }, token: { writeOnly: true } } },
    steps: { s: { value: 1 } },
  },
  parent: {
    steps: { child: { workflow: 'deploy', inputs: { env: '${{ inputs.env }}' } } },
    inputs: { type: 'object', properties: { env: {} } },
  },
}
const rules = {
  groups: {
    support: {
      include: ['tracker__triage', 'workflows__clean', 'quorate__call_tool', 'quorate__run_workflow'],
      tools: { find: { tool: 'tracker__search', arguments: { project: 'SUP' }, defaults: { limit: 50 } } },
    },
    other: { include: ['tracker__*'] },
  },
  policies: [
    {
      name: 'own-tenant',
      tools: ['tracker__search'],
      when: 'principal.id.startsWith("jwt:") && arguments.project != principal.claims.tenant',
      deny: 'Not your tenant',
    },
    { name: 'large', tools: ['tracker__search'], when: 'arguments.?limit.orValue(0) > 500', approval: {} },
    {
      name: 'frozen',
      tools: ['workflows__deploy', 'workflows__deplyo'],
      when: 'arguments.env == "frozen"',
      deny: 'Frozen',
    },
    { name: 'prod', tools: ['workflows__deploy'], when: 'arguments.env == "prod"', approval: {} },
  ],
}

beforeAll(async () => {
  keys = await generateKeyPair('ES256')
  http = createServer((req, res) => void serve(req, res)).listen(0, '127.0.0.1')
  await once(http, 'listening')
  url = `http://127.0.0.1:${http.address().port}`
  const apiKeys = apiKeysOf({ admin: 'admin', ann: 'client' })
  cluster = await startLocalCluster({ nodes: 2, config: { auth: { apiKeys }, mcp: { builtinTools: 'all' } } })
  ;[n1, n2] = cluster.nodes
  editConfig(n1, (config) =>
    Object.assign(config, rules, {
      mcpServers: { tracker: { url: `${url}/mcp`, forwardHeaders: { 'X-Tracker-Token': 'Authorization' } } },
      auth: {
        apiKeys: [...apiKeys, ...apiKeysOf({ agent: 'agent' })],
        jwt: { issuer: url, audience: 'quorate', jwksUrl: `${url}/keys`, claims: ['tenant'], defaultRoles: ['user'] },
        roles: { user: { tools: ['tracker__purge'] }, agent: { groups: ['support'], operations: ['use'] } },
      },
    }),
  )
  await sendUntil(n1, 'admin', 'POST /config/reload', (body) => body.error === undefined, {})
  for (const [name, definition] of Object.entries(workflows)) {
    const { body } = await send(n1, 'admin', `PUT /workflows/${name}`, { name, ...definition })
    if (body.error) throw new Error(body.error.message)
  }
  await sendUntil(n2, 'admin', 'GET /groups/support', (body) => body.toolCount === 4)
  await sendUntil(n2, 'admin', 'GET /policies', (body) => body.policies.length === 4)
  await sendUntil(n2, 'agent', 'GET /whoami', (body) => body.groups?.length === 1)
})

afterAll(async () => {
  await cluster?.stop()
  http?.close().closeAllConnections()
})

const pending = async () =>
  (await sendUntil(n1, 'admin', 'GET /approvals?status=pending', (body) => body.approvals.length > 0)).approvals[0]

describe.each(['legacy', 'modern'])('a %s client whose role is restricted to a group', (era) => {
  it("has the group's tools and prompts, with their fixed and default arguments", async () => {
    const client = await connect('/mcp/group/support', era, { 'x-tracker-token': 'Bearer mine' })
    const find = async (given) => (await client.callTool({ name: 'find', arguments: given })).structuredContent
    expect((await client.listTools()).tools.map(({ name }) => name)).toEqual([
      'call_tool',
      'clean',
      'find',
      'run_workflow',
    ])
    expect(await find({ project: 'HR' })).toEqual({ project: 'SUP', limit: 50, authorization: 'Bearer mine' })
    expect(await find({ limit: 5 })).toMatchObject({ limit: 5 })
    expect((await client.getPrompt({ name: 'triage' })).messages).toEqual([])
    await client.callTool({ name: 'clean' })
    expect(received.at(-1)).toEqual(purge.arguments)
  })

  it('reaches nothing else through the group or another endpoint', async () => {
    const before = received.length
    const [group, all] = [await connect('/mcp/group/support', era), await connect('/mcp', era)]
    const search = { name: 'tracker__search', arguments: { project: 'HR' } }
    expect((await all.listTools()).tools).toEqual([])
    for (const client of [group, all]) {
      await expect(client.callTool(search)).rejects.toThrow('Unknown tool')
      await expect(client.getPrompt({ name: 'tracker__private' })).rejects.toThrow('Unknown prompt')
      for (const uri of ['tracker://all', 'link://quorate/tracker/tracker%3A%2F%2Fall'])
        await expect(client.readResource({ uri })).rejects.toThrow(/not found|may not/)
    }
    expect(await group.callTool({ name: 'call_tool', arguments: search }).catch(String)).toMatchObject({
      isError: true,
    })
    const run = await group.callTool({ name: 'run_workflow', arguments: { name: 'clean', wait: true } })
    expect(run.structuredContent.status).toBe('failed')
    for (const path of ['/mcp/tracker', '/mcp/group/other', '/mcp/quorate'])
      await expect(connect(path, era)).rejects.toThrow(/./)
    expect(received.length).toBe(before)
  })
})

it('gives a role that is restricted to a group no tools through the HTTP API', async () => {
  const before = received.length
  const as = async (route, body?) => (await send(n2, 'agent', route, body)).body
  expect((await as('POST /tools/tracker__search/call', {})).error.message).toContain('only through /mcp/group/support')
  expect([
    (await as('GET /tools')).tools,
    (await as('GET /prompts')).prompts,
    (await as('GET /resources')).resources,
  ]).toEqual([[], [], []])
  expect((await as('POST /workflows/clean/runs?wait=true', {})).status).toBe('failed')
  expect(received.length).toBe(before)
})

it('runs a call through the group after its approval', async () => {
  const called = (await connect('/mcp/group/support', 'modern')).callTool({ name: 'find', arguments: { limit: 900 } })
  await send(n1, 'admin', `POST /approvals/${(await pending()).id}/approve`, {})
  expect((await called).structuredContent).toEqual({ project: 'SUP', limit: 900 })
})

it('shows policies the chosen claims of a token', async () => {
  const tokenOf = (claims) =>
    new SignJWT({ sub: 'u', iss: url, aud: 'quorate', roles: ['client'], email: 'u@example.org', ...claims })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime('10m')
      .sign(keys.privateKey)
  const [token, without] = [await tokenOf({ tenant: 'A' }), await tokenOf({})]
  const statusOf = async (who, project) =>
    (await send(n2, who, 'POST /tools/tracker__search/call', { arguments: { project } })).status
  expect((await send(n2, token, 'GET /whoami')).body.claims).toEqual({ tenant: 'A' })
  expect([await statusOf(token, 'A'), await statusOf(token, 'B'), await statusOf(without, 'A')]).toEqual([
    200, 403, 403,
  ])
})

describe('a policy on a workflow', () => {
  const run = async (name, inputs) => (await send(n2, 'ann', `POST /workflows/${name}/runs?wait=true`, { inputs })).body

  it('denies a start by the route, the built-in tool and a step', async () => {
    expect((await run('deploy', { env: 'test' })).status).toBe('succeeded')
    expect((await run('deploy', { env: 'frozen' })).error).toMatchObject({
      code: 'denied',
      details: { policy: 'frozen' },
    })
    const given = { name: 'deploy', inputs: { env: 'frozen' } }
    expect((await send(n2, 'ann', 'POST /tools/quorate__run_workflow/call', { arguments: given })).text).toContain(
      'Frozen',
    )
    expect((await run('parent', { env: 'test' })).status).toBe('succeeded')
    expect((await run('parent', { env: 'frozen' })).error.message).toContain('Frozen')
    expect((await run('parent', { env: 'prod' })).error.message).toContain('cannot wait')
  })

  it('is counted and explained, though the workflow is not exposed', async () => {
    const { policies } = (await send(n2, 'admin', 'GET /policies')).body
    expect(policies.find(({ name }) => name === 'prod').toolCount).toBe(1)
    const tested = { tool: 'workflows__deploy', arguments: { env: 'prod' } }
    expect((await send(n2, 'admin', 'POST /policies/test', tested)).body.decision).toBe('approval')
  })

  it('skips a firing of its schedule', async () => {
    const schedule = { cron: '* * * * * *', inputs: { env: 'frozen' } }
    const count = async () => (await send(n1, 'admin', 'GET /runs?workflow=deploy')).body.runs.length
    const before = await count()
    expect(
      (await send(n1, 'admin', 'PUT /workflows/deploy', { name: 'deploy', ...workflows.deploy, schedule })).body.error,
    ).toBeUndefined()
    await sendUntil(n1, 'admin', 'GET /audit?kind=policy', (body) => /key:admin/.test(JSON.stringify(body)))
    await send(n1, 'admin', 'PUT /workflows/deploy', { name: 'deploy', ...workflows.deploy })
    expect(await count()).toBe(before)
  })

  it('holds a start until it is approved, and hides its secret inputs from the approver', async () => {
    const started = run('deploy', { env: 'prod', token: 'planted-input' })
    const { id } = await pending()
    const shown = await send(n1, 'admin', `GET /approvals/${id}`)
    expect([shown.text.includes('prod'), shown.text.includes('planted-input')]).toEqual([true, false])
    await send(n1, 'admin', `POST /approvals/${id}/approve`, {})
    expect(await started).toMatchObject({ workflow: 'deploy', status: 'succeeded' })
  })

  it('is reported in the status and the list of policies if a pattern is mistyped', async () => {
    for (const route of ['GET /status', 'GET /policies'])
      expect(
        (await send(n2, 'admin', route)).body.warnings.filter((each) => /^(?:policy|role|group) /.test(each)),
      ).toEqual([
        'policy "frozen": no listed tool matches the pattern workflows__deplyo; did you mean workflows__deploy?',
      ])
  })
})
