/**
 * Measures HTTP APIs as servers. `apis.ts` compares a node's CPU time for a call to an API with that for a call to an
 * HTTP MCP server that returns the same result. `apis.ts FILE...` instead times the upload and compilation of OpenAPI
 * documents on three nodes, such as `generated/api.github.com.json` of the package `@octokit/openapi`.
 */
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { cpuMs } from '../lib/processes.ts'
import { callTool, createAgent, openSession } from '../lib/raw-mcp.ts'
import { api } from '../lib/workflow-api.ts'

const rounds = 6
const warmRounds = 2
const clients = 16
const callsPerClient = 100

const issue = {
  id: 7,
  title: 'The "export" fails',
  url: 'https://git.example.org/issues/7',
  text: 'It fails. '.repeat(10),
}
let body = ''
let toolResult = ''

function answerWith(issues: number): void {
  const list = Array.from({ length: issues }, () => issue)
  const value = { status: 200, headers: { 'content-type': 'application/json' }, body: list, next: null }
  body = JSON.stringify(list)
  toolResult = JSON.stringify({ content: [{ type: 'text', text: JSON.stringify(value) }], structuredContent: value })
}

const results: Record<string, object> = {
  initialize: { protocolVersion: '2025-11-25', capabilities: { tools: {} }, serverInfo: { name: 'b', version: '1' } },
  'tools/list': { tools: [{ name: 'get', inputSchema: { type: 'object' } }] },
}
const document = JSON.stringify({ openapi: '3.1.0', paths: { '/issues/{id}': { get: { operationId: 'get' } } } })
const upstream = createServer((request, response) => {
  const send = (json: string): unknown => response.setHeader('content-type', 'application/json').end(json)
  void text(request).then((received) => {
    if (request.url !== '/mcp') return send(request.url === '/openapi' ? document : body)
    if (request.method !== 'POST') return response.writeHead(405).end()
    const { id, method } = JSON.parse(received) as { id?: number; method: string }
    if (id === undefined) return response.writeHead(202).end()
    const result = method === 'tools/call' ? toolResult : JSON.stringify(results[method] ?? {})
    return send(`{"jsonrpc":"2.0","id":${id},"result":${result}}`)
  })
})
upstream.keepAliveTimeout = 0
await once(upstream.listen(0, '127.0.0.1'), 'listening')
const url = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`

async function add(node: LocalNode, name: string, entry: object): Promise<void> {
  const headers = { Authorization: 'Bearer 0123456789abcdef0123456789abcdef01234567' }
  await api(node, 'POST /v1/servers', { name, url, headers, ...entry })
  const isReady = async (): Promise<boolean> =>
    (await api<{ status: string }>(node, `GET /v1/servers/${name}`)).status === 'ready'
  await waitFor(`server ${name}`, isReady, 60_000, 200)
}

async function cpuOf({ pid }: LocalNode, work: () => Promise<unknown>): Promise<number> {
  const before = cpuMs(pid) ?? NaN
  await work()
  return (cpuMs(pid) ?? NaN) - before
}

async function measureCalls(node: LocalNode): Promise<void> {
  await add(node, 'mcp', { url: `${url}/mcp`, protocol: 'legacy' })
  await add(node, 'plain', { api: true })
  await add(node, 'openapi', { api: { openapi: `${url}/openapi` } })
  const session = await openSession(node.mcpUrl, createAgent(clients))
  let id = 0
  const client = async (server: string): Promise<void> => {
    const given = server === 'plain' ? { path: '/issues/7' } : { id: 7 }
    for (let count = 0; count < callsPerClient; count += 1) {
      const failure = await callTool(session, { id: ++id, name: `${server}__get`, arguments: given })
      if (failure !== null) throw new Error(failure)
    }
  }
  for (const issues of [1, 50]) {
    answerWith(issues)
    const totals = { mcp: 0, plain: 0, openapi: 0 }
    // The servers take turns, so that other work on the machine affects them alike.
    for (let round = 0; round < rounds; round += 1)
      for (const server of ['mcp', 'plain', 'openapi'] as const) {
        const ms = await cpuOf(node, () => Promise.all(Array.from({ length: clients }, () => client(server))))
        if (round >= warmRounds) totals[server] += ms
      }
    for (const [server, ms] of Object.entries(totals)) {
      const perCall = (1000 * ms) / ((rounds - warmRounds) * clients * callsPerClient)
      console.log(
        `${body.length} bytes, ${server}: ${perCall.toFixed(0)} µs of CPU, ${(ms / totals.mcp).toFixed(2)} times`,
      )
    }
  }
  await session.agent.close()
}

async function measureDocument(node: LocalNode, file: string, name: string): Promise<void> {
  const term = async (): Promise<number> => (await api<{ term: number }>(node, 'GET /v1/status')).term
  const request = {
    method: 'POST',
    body: await readFile(file),
    headers: { 'content-type': 'application/octet-stream' },
  }
  const termBefore = await term()
  const timed = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const startedAt = performance.now()
    const ms = await cpuOf(node, work)
    console.log(
      `${file}: ${what} in ${(performance.now() - startedAt).toFixed(0)} ms, with ${ms} ms of the leader's CPU`,
    )
  }
  let stored = { digest: '', operations: 0 }
  await timed('compiled and stored', async () => {
    const response = await fetch(`${node.url}/v1/api-documents`, request)
    if (!response.ok) throw new Error(await response.text())
    stored = (await response.json()) as typeof stored
  })
  await timed('added and ready', () => add(node, name, { api: { digest: stored.digest } })).catch((error: Error) =>
    console.log(error.message),
  )
  console.log(`${file}: ${stored.operations} operations, ${(await term()) - termBefore} elections`)
}

const files = process.argv.slice(2)
const cluster = await startLocalCluster({ nodes: files.length === 0 ? 1 : 3 })
try {
  const leader = cluster.node(await cluster.leader())
  if (files.length === 0) await measureCalls(leader)
  for (const [index, file] of files.entries()) await measureDocument(leader, file, `api${index}`)
} finally {
  await cluster.stop()
  upstream.close().closeAllConnections()
}
