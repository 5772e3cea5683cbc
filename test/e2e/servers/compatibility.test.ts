import { get, request } from 'node:http'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { answerInitialize, answerResult, listen, readMessage } from '../../integration/mcp/upstream/raw-http-server.ts'
import { waitFor } from '../../wait.ts'
import { connectClient, fixture, textOf } from '../mcp-client.ts'

const deployed = { web: ['first'], rest: ['first'] }
let cluster, remote, node, client

const toolNames = async (from = client) => (await from.listTools()).tools.map(({ name }) => name)
const post = (path, body, headers = {}) =>
  fetch(node.url + path, {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json', accept: '*/*', ...headers },
  })

beforeAll(async () => {
  remote = await listen(async (req, res) => {
    const { id, method, params } = await readMessage(req)
    const tools = deployed[req.url.split('?')[1]].map((name) => ({ name }))
    if (id === undefined) res.writeHead(req.method === 'POST' ? 202 : 405).end()
    else if (method === 'initialize') answerInitialize(res, id, { tools: {} })
    else
      answerResult(res, id, method === 'tools/list' ? { tools } : { content: [{ type: 'text', text: params?.name }] })
  })
  cluster = await startLocalCluster({
    nodes: 2,
    servers: {
      s: { command: process.execPath, args: [fixture('quirky')] },
      typo: { command: 'quorate-no-such-command' },
      web: { url: `${remote.url}?web` },
      rest: { url: `${remote.url}?rest` },
    },
  })
  // The catalog shows the first node's replicas, so refreshes from the second one cross the network.
  node = cluster.nodes[1]
  client = await connectClient(node.mcpUrl)
  await waitFor(
    'every replica',
    async () => {
      const { servers } = await (await fetch(`${node.url}/v1/servers`)).json()
      return servers.flatMap(({ replicas }) => replicas).filter(({ status }) => status !== 'starting').length === 8
    },
    60_000,
  )
}, 120_000)

afterAll(async () => {
  await client?.close()
  await cluster?.stop()
  await remote?.close()
})

it('gives the official client a 1.2 MB catalog with malformed entries in one page', async () => {
  // Another test deploys those.
  const names = (await toolNames()).filter((name) => !name.endsWith('__second'))
  expect(names).toHaveLength(406)
  expect(names.filter((name) => !/^[\w.-]{1,64}$/.test(name))).toEqual([])
})

it('calls a tool by its listed name and by its literal name', async () => {
  const listed = (await toolNames()).find((name) => name.startsWith('s__two_words'))
  for (const name of [listed, 's__two words']) expect(textOf(await client.callTool({ name }))).toBe('two words')
})

it('finds a newly deployed tool on its first call, over MCP and over the API', async () => {
  deployed.web.push('second')
  expect(textOf(await client.callTool({ name: 'web__second' }))).toBe('second')
  deployed.rest.push('second')
  expect((await post('/v1/tools/rest__second/call', { arguments: {} })).status).toBe(200)
})

it('names the failed server when its tool is called', async () => {
  await expect(client.callTool({ name: 'typo__x' })).rejects.toThrow('server "typo" has failed')
})

it.each([
  ['2025-03-26', 'text'],
  ['2025-06-18', 'resource_link'],
])('gives a %s client a link as %s', async (protocolVersion, type) => {
  const opened = await post('/mcp', { jsonrpc: '2.0', id: 1, method: 'initialize', params: { protocolVersion } })
  const call = { jsonrpc: '2.0', id: 2, method: 'tools/call', params: { name: 's__link' } }
  const body = await (await post('/mcp', call, { 'mcp-session-id': opened.headers.get('mcp-session-id') })).text()
  expect(body).toContain(`"content":[{"type":"${type}"`)
  expect(body).toContain('x:/a')
})

it('serves HTTP+SSE under the prefix of a reverse proxy', async () => {
  const proxy = await listen((req, res) => {
    if (!req.url.startsWith('/gw/')) return void res.writeHead(404).end()
    const onward = request(node.url + req.url.slice(3), { method: req.method, headers: req.headers }, (answer) =>
      answer.pipe(res.writeHead(answer.statusCode, answer.headers)),
    )
    req.pipe(onward).on('error', () => res.destroy())
    res.on('close', () => onward.destroy())
  })
  const behind = new Client({ name: 'test', version: '1' })
  onTestFinished(() => behind.close().then(proxy.close))
  await behind.connect(new SSEClientTransport(new URL('/gw/sse', proxy.url)))
  expect(await toolNames(behind)).toContain('web__first')
})

it.each([
  ['/healthz', '192.0.2.7:7100', 200],
  ['/readyz', '[2001:db8::7]:7100', 200],
  ['/metrics', '192.0.2.7', 200],
  ['/metrics', 'rebound.example', 403],
  ['/v1/servers', '192.0.2.7', 403],
])('answers %s with the Host header %s with %i', async (path, host, status) => {
  const response = await new Promise((resolve) => void get(node.url + path, { headers: { host } }, resolve))
  expect(response.resume().statusCode).toBe(status)
})
