import { readFileSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import * as v2 from '@modelcontextprotocol/client'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { CreateMessageRequestSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { ApiClient } from '../../../src/api/client/client.ts'
import { resourceGather } from '../../../src/features/clients/resources/operations.ts'
import { calls, fails, says, startModelEndpoint } from '../../features/clients/query/model-endpoint.ts'
import { waitFor } from '../../wait.ts'
import { request } from '../http-json.ts'
import { fixture, textOf } from '../mcp-client.ts'
import { startProcess } from '../one-process.ts'
import { tryCli } from '../built-cli.ts'

// n1 has a model endpoint and runs `sql`; n2 has no model and runs `glossary`.
const dir = await mkdtemp(path.join(tmpdir(), 'quorate-query-'))
const file = path.join(dir, 'glossary.json')
const glossary = { command: process.execPath, args: [fixture('glossary'), file] }
const terms = { terms: { products: 'what the shop sells' }, internal: { margin: 'confidential' } }
const keys = { admin: 'a'.repeat(32), analyst: 'b'.repeat(32), client: 'c'.repeat(32) }
const countSql = { sql: 'SELECT count(*) AS n FROM products' }
const endpoint = await startModelEndpoint()
let cluster, n1, n2

const define = (more = {}) => writeFile(file, JSON.stringify({ ...terms, ...more }))
const headersOf = (role) => ({ authorization: `Bearer ${keys[role]}` })
const api = (route, body, { node = n1, role = 'admin', method = body ? 'POST' : 'GET' } = {}) =>
  request(`${node.url}/v1/${route}`, { method, headers: headersOf(role), body: body && JSON.stringify(body) })
const names = (list) => list.map(({ name }) => name)
const builtinsOf = async (node) =>
  names((await api('tools', undefined, { node })).body.tools).flatMap((name) => name.split('quorate__').slice(1))
const use = (client, tool, args = {}, options = {}) =>
  client.callTool({ name: `quorate__${tool}`, arguments: args }, undefined, options)

function cli(...args) {
  const env = { ...process.env, QUORATE_URL: n1.url, QUORATE_API_KEY: keys.admin }
  return tryCli(args, { env, encoding: 'latin1' })
}

async function reconfigure(node, change) {
  const configFile = path.join(cluster.dir, node.id, 'cluster.yaml')
  await writeFile(configFile, JSON.stringify({ ...JSON.parse(await readFile(configFile, 'utf8')), ...change }))
  expect(await api('config/reload', {}, { node })).toMatchObject({ status: 200 })
}

async function connect(url, { role = 'admin', capabilities = {} } = {}) {
  const client = new Client({ name: 'test', version: '1' }, { capabilities })
  await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers: headersOf(role) } }))
  onTestFinished(() => client.close())
  return client
}

beforeAll(async () => {
  await define()
  const sql = { command: process.execPath, args: [path.join(builtCli, '../../demo/sql.js')], isolation: 'shared' }
  const analyst = {
    tools: ['glossary__*', 'quorate__*'],
    resources: ['glossary://terms', 'glossary://open*'],
    operations: ['resource.*', 'query.run'],
    rateLimit: { requests: 30, perMs: 60_000 },
  }
  cluster = await startLocalCluster({
    nodes: 2,
    servers: {
      sql: { ...sql, priority: 1, domains: ['shop', 'data'], placement: { where: { node: 'n1' } } },
      glossary: {
        ...glossary,
        priority: 10,
        domains: ['shop'],
        isolation: 'session',
        placement: { where: { node: 'n2' } },
      },
    },
    config: {
      mcp: { builtinTools: 'all' },
      gather: { timeoutMs: 30_000 },
      registry: { allowCommands: true },
      auth: { apiKeys: Object.entries(keys).map(([name, key]) => ({ name, key, roles: [name] })), roles: { analyst } },
    },
  })
  ;[n1, n2] = cluster.nodes
  await reconfigure(n1, { llm: { baseUrl: endpoint.baseUrl, model: 'stand-in', apiKey: 'model-key' } })
  await waitFor('both servers', async () => (await api('resources/gather', {})).status === 200, 30_000)
}, 90_000)
beforeEach(() => define())
afterAll(async () => {
  endpoint.close()
  await cluster?.stop()
  await rm(dir, { recursive: true })
})

describe('built-in tools', () => {
  it("follow each node's own setting", async () => {
    const read =
      'cluster_status list_nodes node_metrics list_servers search_tools get_state get_run gather_resources resolve_entity'.split(
        ' ',
      )
    const write =
      'call_tool register_server unregister_server set_state delete_state run_workflow cancel_run process_query'.split(
        ' ',
      )
    const direct = await connect(`${n2.mcpUrl}/quorate`)
    expect(names((await direct.listTools()).tools).toSorted()).toEqual(await builtinsOf(n2))
    expect(
      textOf(await direct.callTool({ name: 'call_tool', arguments: { name: 'sql__query', arguments: countSql } })),
    ).toContain('16')
    await expect(direct.unsubscribeResource({ uri: 'sql://schema' })).rejects.toThrow('Resource not found')
    const args = { key: 'forbidden', value: 1 }
    for (const [builtinTools, expected] of Object.entries({ read: expect.arrayContaining(read), off: [] })) {
      await reconfigure(n2, { mcp: { builtinTools } })
      const listed = await builtinsOf(n2)
      expect(listed).toEqual(expected)
      expect(listed.filter((name) => write.includes(name))).toEqual([])
      await expect(direct.callTool({ name: 'set_state', arguments: args })).rejects.toThrow(/unknown|not found/i)
      expect((await api('tools/quorate__set_state/call', { arguments: args }, { node: n2 })).status).toBe(404)
    }
    expect(await builtinsOf(n1)).toEqual(expect.arrayContaining([...read, ...write]))
    expect((await api('kv/forbidden')).status).toBe(404)
    await reconfigure(n2, { mcp: { builtinTools: 'all' } })
  })

  it('monitor the cluster and change its state', async () => {
    const client = await connect(n1.mcpUrl)
    const value = async (...args) => (await use(client, ...args)).structuredContent
    expect(names((await client.listTools()).tools)).toContain('quorate__list_nodes')
    expect((await value('cluster_status')).members).toHaveLength(2)
    expect(textOf(await use(client, 'list_nodes'))).toContain('"n2"')
    expect(names((await value('list_servers', { domain: 'data' })).servers)).toEqual(['sql'])
    expect(Object.values((await value('node_metrics', { node: 'n2', match: 'memory' })).metrics)[0]).toBeGreaterThan(0)
    await value('set_state', { key: 'a/b', value: { n: 1 } })
    expect((await value('get_state', { key: 'a/b' })).value).toEqual({ n: 1 })
    await value('delete_state', { key: 'a/b' })
    const missing = await use(client, 'get_state', { key: 'a/b' })
    expect([missing.isError, JSON.parse(textOf(missing)).error.code]).toEqual([true, 'not-found'])
    expect(textOf(await use(client, 'get_state', { kee: 'a' }))).toContain('kee')
    expect(textOf(await use(client, 'register_server', { name: 'quorate', ...glossary }))).toContain('reserved')

    const keyed = { arguments: { key: 'once', value: 1 }, idempotencyKey: 'k' }
    const first = await api('tools/quorate__set_state/call', keyed)
    expect(await api('tools/quorate__set_state/call', keyed, { node: n2 })).toMatchObject({
      status: 200,
      body: first.body,
    })

    const steps = {
      note: { tool: 'quorate__set_state', arguments: { key: 'step', value: 2 } },
      review: { approval: { message: 'Go?' }, dependsOn: ['note'] },
    }
    await api('workflows/w', { name: 'w', steps }, { method: 'PUT' })
    const { id, status } = await value('run_workflow', { name: 'w', wait: true })
    expect([status, (await api('kv/step')).body.value]).toEqual(['waiting', 2])
    await value('cancel_run', { id })
    await waitFor('the cancellation', async () => (await value('get_run', { id })).status === 'cancelled')
  })

  it("search for tools and call them in the caller's session", async () => {
    const [client, other] = [await connect(n1.mcpUrl), await connect(n1.mcpUrl)]
    const [{ name }] = (await use(client, 'search_tools', { query: 'monthly sales' })).structuredContent.tools
    const updates = []
    const args = { name, arguments: { months: 3, delay_ms_per_step: 20 } }
    const report = await use(client, 'call_tool', args, { onprogress: (update) => updates.push(update) })
    expect(report.structuredContent.months).toHaveLength(3)
    expect(updates[0]).toMatchObject({ progress: 1, total: 3 })
    const pid = { name: 'glossary__process.id' }
    const own = await client.callTool(pid)
    expect(await use(client, 'call_tool', pid)).toEqual(own)
    expect(await use(other, 'call_tool', pid)).not.toEqual(own)
    expect(textOf(await use(client, 'call_tool', { name: 'quorate__call_tool' }))).toContain('cannot call itself')
  })

  it('skip the servers that the session has unmounted', async () => {
    const client = await connect(n1.mcpUrl)
    expect(await cli('session', 'unmount', client.transport.sessionId, 'sql')).toMatchObject({ code: 0 })
    expect(textOf(await use(client, 'search_tools', { query: 'sql' }))).not.toContain('sql__')
    expect(names((await use(client, 'gather_resources')).structuredContent.servers)).toEqual(['glossary'])
    expect(textOf(await use(client, 'call_tool', { name: 'sql__schema' }))).toContain('unmounted')
  })

  it("have only the caller's rights", async () => {
    const analyst = await connect(n1.mcpUrl, { role: 'analyst' })
    expect(textOf(await use(analyst, 'search_tools', { query: 'sql query' }))).not.toContain('sql__')
    expect(textOf(await use(analyst, 'call_tool', { name: 'sql__query', arguments: countSql }))).toContain('"denied"')
    expect((await api('tools/sql__query', undefined, { role: 'analyst' })).status).toBe(404)
    const nested = { name: 'quorate__set_state', arguments: { key: 'denied', value: 1 } }
    expect(textOf(await use(await connect(n1.mcpUrl, { role: 'client' }), 'call_tool', nested))).toContain('"denied"')
    expect((await api('kv/denied')).status).toBe(404)
  })
})

describe('gather and resolve', () => {
  it('read fresh lists and contents in priority order, with progress', async () => {
    await define({ terms: 'changed', added: 1 })
    const client = new ApiClient({ urls: n1.url, apiKey: keys.admin })
    onTestFinished(() => client.close())
    const updates = []
    const options = { onProgress: ({ progress }) => updates.push(progress) }
    const { servers } = await client.call(resourceGather, {}, options)
    expect(servers).toMatchObject([{ name: 'glossary', priority: 10, domains: ['shop'] }, { name: 'sql' }])
    expect(servers[0].resources).toMatchObject([{ contents: [{ text: '"changed"' }] }, {}, { name: 'added' }])
    expect(updates).toEqual([0, 1, 2])
    await expect(client.call(resourceGather, { domain: 'shpo' }, options)).rejects.toMatchObject({ code: 'no-server' })
    await define({ slow: 'hang' })
    await expect(client.call(resourceGather, { timeoutMs: 300 }, options)).rejects.toMatchObject({
      code: 'fetch-failed',
      message: expect.stringContaining('glossary (timed out'),
    })
  })

  it('name every server that failed or is down', async () => {
    const client = await connect(n1.mcpUrl)
    await use(client, 'register_server', { name: 'down', command: path.join(dir, 'missing') })
    await define({ bad: 'broken' })
    const failures = [
      { server: 'glossary', code: 'fetch-failed' },
      { server: 'down', code: 'connection-failed' },
    ]
    const message = expect.stringMatching(/glossary .*disk error.* down /)
    expect(await api('resources/gather', {})).toMatchObject({
      status: 502,
      body: { error: { code: 'connection-failed', message, details: { failures } } },
    })
    expect((await use(client, 'gather_resources', { failFast: false })).structuredContent).toMatchObject({
      servers: [{ name: 'sql' }],
      failures,
    })
    await use(client, 'unregister_server', { name: 'down' })
    await define()
    expect((await api('resources/gather', {})).body.failures).toEqual([])
  })

  it('resolve by domain and priority, and log the conflict', async () => {
    const { structuredContent } = await use(await connect(n1.mcpUrl), 'resolve_entity', { name: 'Prodcts' })
    expect(structuredContent).toMatchObject({
      server: 'glossary',
      entity: { value: 'what the shop sells' },
      score: 0.875,
      conflicts: [{ server: 'sql' }],
    })
    expect((await api('resources/resolve', { name: 'products', domain: 'data' })).body).toMatchObject({
      server: 'sql',
      conflicts: [],
    })
    expect((await api('resources/resolve', { name: 'zeppelin' })).status).toBe(404)
    await waitFor('the log', async () => /entity-conflict/.test(await readFile(n1.logFile, 'utf8')))
  })

  it("see only the caller's resources, and count as one request", async () => {
    const open = Array.from({ length: 40 }, (_, at) => `open${at}`)
    await define(Object.fromEntries(open.map((name) => [name, 1])))
    const as = { role: 'analyst' }
    expect((await api('resources/gather', {}, as)).body.servers.flatMap(({ resources }) => names(resources))).toEqual([
      'terms',
      ...open,
    ])
    expect((await api('resources/resolve', { name: 'margin' }, as)).status).toBe(404)
    expect((await api('resources/read', { uri: 'glossary://internal', server: 'glossary' }, as)).status).toBe(404)
  })
})

describe('query', () => {
  const query = { query: 'How many products are there?' }
  const repeatsResult = ({ messages }) => says(messages.at(-1).content)

  it('runs only valid read-only calls, and returns the trace', async () => {
    endpoint.script(
      fails(429, 'slow down', { 'retry-after': '0' }),
      calls([
        ['sql__execute', '{"sql":"DELETE FROM products"}'],
        ['sql__query', '{"sql":'],
        ['sql__query', '{"sql":5}'],
        ['sql__query', '{"sql":"SELECT nope"}'],
      ]),
      calls([['sql__query', JSON.stringify(countSql)]]),
      repeatsResult,
    )
    const { body } = await api('query', query)
    expect(body).toMatchObject({
      answer: 'n\n16\n1 row',
      entities: [{ mention: 'products', server: 'glossary' }],
      rounds: 3,
    })
    expect(body.calls.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected', 'failed', 'succeeded'])
    const [first] = endpoint.requests
    expect(first.headers.authorization).toBe('Bearer model-key')
    expect(first.body.messages[1].content).toMatch(/CREATE TABLE.*\nEntities:.*what the shop sells/s)
    expect(JSON.stringify(first.body.tools)).not.toMatch(/sql__execute|quorate__/)
  })

  it('names the tools that were left out, and logs the operation without the question', async () => {
    endpoint.script(says('Sixteen.'))
    expect((await api('query', query)).body.warnings).toEqual([
      expect.stringMatching(/sql__execute.*query\.allowTools/),
    ])
    const line = () =>
      readFileSync(n1.logFile, 'utf8')
        .split('\n')
        .findLast((each) => /query-operation.*query\.run/.test(each))
    await waitFor('the log line', () => /rounds\W+1\b/.test(line() ?? ''))
    expect(line()).toMatch(/glossary.*sql.*durationMs/)
    expect(readFileSync(n1.logFile, 'utf8')).not.toContain(query.query)
  })

  it('checks the model', async () => {
    endpoint.script(calls([['get_tracking_code', '{"order":4711}']]), repeatsResult)
    expect(await cli('query', '--check')).toMatchObject({ code: 0, stdout: expect.stringContaining('ok\ttool-result') })
    endpoint.script(fails(404, 'no such model'))
    expect(await cli('query', '--check')).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/^failed.*no such model/),
    })
    expect((await api('query/check', {}, { role: 'client' })).status).toBe(403)
    expect((await cli('query')).code).toBe(2)
    expect(await cli('query', 'why?')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('were not offered to the model: '),
    })
  })

  it('fails on a truncated reply and without a model', async () => {
    endpoint.script(calls([['sql__query', JSON.stringify(countSql)]], 'length'))
    expect((await api('query', query)).body.error).toMatchObject({ code: 'generation-failed', details: { calls: [] } })
    expect((await api('query', query, { node: n2 })).body.error.code).toBe('not-configured')
    expect(textOf(await use(await connect(n2.mcpUrl), 'process_query', query))).toContain('not-configured')
  })

  it('sends the same tools and resources before every question', async () => {
    endpoint.script(says('a'), says('b'))
    for (const text of ['Show the schema of products', 'monthly sales']) await api('query', { ...query, query: text })
    const [first, second] = endpoint.requests.map(({ body }) => [
      body.tools,
      body.messages[1].content.split('\nEntities:')[0],
    ])
    expect(first[1]).toContain('CREATE TABLE')
    expect(second).toEqual(first)
  })

  it('shows the model only what the caller may use', async () => {
    endpoint.script(
      ({ tools }) =>
        calls([
          ['sql__schema', ''],
          [tools[0].function.name, ''],
        ]),
      says('done'),
    )
    expect((await api('query', query, { role: 'analyst' })).body.calls).toMatchObject([
      { status: 'rejected' },
      { tool: 'glossary__process.id', status: 'succeeded' },
    ])
    expect(JSON.stringify(endpoint.requests[0].body)).not.toMatch(/confidential|sql__|CREATE TABLE/)
  })

  const samplings = [
    [{ tools: {} }, [{ type: 'tool_use', id: 'u1', name: 'sql__query', input: countSql }]],
    [
      {},
      {
        type: 'text',
        text: `\`\`\`json\n${JSON.stringify({ toolCalls: [{ name: 'sql__query', arguments: countSql }] })}\n\`\`\``,
      },
    ],
  ]
  const sampler =
    (content) =>
    ({ params: { messages } }) => ({
      role: 'assistant',
      model: 'stand-in',
      content: messages.length === 1 ? content : { type: 'text', text: JSON.stringify(messages.at(-1)) },
    })

  it('takes input from a stateless client whose requests alternate between nodes', async () => {
    const [[sampling, content]] = samplings
    const client = new v2.Client(
      { name: 'test', version: '1' },
      { capabilities: { sampling }, versionNegotiation: { mode: { pin: '2026-07-28' } } },
    )
    let requests = 0
    const balanced = (_, init) => fetch(`${[n2, n1][requests++ % 2].mcpUrl}/quorate`, init)
    const options = { fetch: balanced, requestInit: { headers: headersOf('admin') } }
    client.setRequestHandler('sampling/createMessage', sampler(content))
    await client.connect(new v2.StreamableHTTPClientTransport(new URL(n2.mcpUrl), options))
    onTestFinished(() => client.close())
    await client.listTools()
    requests = 0
    const answered = await client.callTool({ name: 'process_query', arguments: query })
    expect(JSON.parse(textOf(answered))).toMatchObject({
      answer: expect.stringContaining('16'),
      calls: [{ status: 'succeeded' }],
    })
    expect(requests).toBe(3)

    client.setRequestHandler('sampling/createMessage', sampler({ type: 'text', text: 'sampled' }))
    expect(textOf(await client.callTool({ name: 'call_tool', arguments: { name: 'glossary__ask' } }))).toBe('sampled')
  })

  it.each(samplings)("uses the client's sampling %j", async (sampling, content) => {
    const client = await connect(n2.mcpUrl, { capabilities: { sampling } })
    client.setRequestHandler(CreateMessageRequestSchema, sampler(content))
    expect(JSON.parse(textOf(await use(client, 'process_query', query)))).toMatchObject({
      answer: expect.stringContaining('16'),
      calls: [{ status: 'succeeded' }],
    })
    client.setRequestHandler(CreateMessageRequestSchema, () => Promise.reject(new Error('declined')))
    expect(textOf(await use(client, 'process_query', query))).toMatch(/generation-failed.*declined/)
  })
})

it.each([
  [['tool', 'search', 'sales', 'report'], /^sql__sales_report\t/],
  [['tool', 'show', 'sql__query'], /sql \(string, required\)/],
  [['node', 'metrics', '--match', 'entity_conflicts'], /^quorate_entity_conflicts_total\t\d+\n$/],
  [['resource', 'list'], /^sql:\/\/tables\/\{table\}\tsql/m],
  [['resource', 'read', 'glossary://logo'], /^\u00FF\u00FE$/],
  [['resource', 'gather', '--no-fail-fast'], /^glossary\t10\tshop\t3\t\d+\nsql\t/],
  [['resource', 'resolve', 'products'], /conflict\tproducts on sql/],
  [['prompt', 'list'], /^sql__analyze\tsql\tquestion/],
  [['prompt', 'get', 'sql__analyze', '--args', '{"question":"Why?"}'], /^user: .*Why\?/],
  [['query', 'how', 'many?'], /^Sixteen\.\n$/],
])('runs the command %j', async (args, output) => {
  await define({ logo: { blob: '//4=' } })
  endpoint.script(says('Sixteen.'))
  expect(await cli(...args)).toMatchObject({ code: 0, stdout: expect.stringMatching(output) })
})

describe('a start with failFast.connect', () => {
  async function start(mcpServers) {
    const node = await startProcess(dir, {
      cluster: { secret: 's'.repeat(64) },
      node: { dataDir: await mkdtemp(path.join(dir, 'data-')) },
      mcp: { builtinTools: 'all' },
      orchestration: { failFast: { connect: true } },
      mcpServers,
    })
    onTestFinished(() => node.end())
    return node
  }

  it('fails and names every unreachable server', async () => {
    const missing = { command: path.join(dir, 'missing'), domains: ['shop'] }
    const node = await start({ glossary, first: missing, second: { ...missing, placement: { replicas: 1 } } })
    expect(await node.waitExit()).toBe(4)
    expect(node.said()).toMatch(/cannot connect to first \(.*\), second \(/)
    expect(node.said()).toContain('first, second have the same priority (0) in domain "shop"')
  })

  it('succeeds when every server connects', async () => {
    const node = await start({ glossary })
    await node.waitReady()
    expect(textOf(await use(await connect(`${node.url}/mcp`), 'call_tool', { name: 'glossary__process.id' }))).toMatch(
      /^\d+$/,
    )
  })
})
