/**
 * Measures what large things from HTTP APIs cost a node, on Linux. `api-sizes.ts [answer] [accounts] [copy]` chooses among
 * an answer of 10 MB, 30 personal accounts of an API with 467 tools, and a step that copies 500 MB on three nodes.
 * A stall is the CPU time of the main thread between two answers to `/healthz`, so other work on the machine adds little.
 * `BENCH_CLI` names another build.
 */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { residentBytes } from '../lib/processes.ts'
import { api } from '../lib/workflow-api.ts'

const listOf = <Item>(length: number, make: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => make(index))
const adminKey = 'key-of-the-admin-0123456789'
const bearer = (key: string): Record<string, string> => ({ authorization: `Bearer ${key}` })
const block = randomBytes(1e6)
const blocks = listOf(500, () => block)
const parameters = listOf(25, (index) => ({
  name: `p${index}`,
  in: 'query',
  description: 'A "word" or two. '.repeat(6),
}))
const paths = Object.fromEntries(listOf(467, (index) => [`/op${index}`, { get: { parameters } }]))
const bodies: Record<string, Buffer> = {
  '/rows': Buffer.from(
    JSON.stringify(listOf(62_000, (id) => ({ id, title: 'The "export" fails ✓', text: 'It fails. '.repeat(11) }))),
  ),
  '/openapi': Buffer.from(JSON.stringify({ openapi: '3.1.0', paths })),
}
const uploaded = createHash('sha256')
const upstream = createServer((request, response) => {
  if (request.method === 'PUT')
    request.on('data', (part: Buffer) => uploaded.update(part)).on('end', () => response.end())
  else if (request.url === '/file') Readable.from(blocks).pipe(response)
  else response.setHeader('content-type', 'application/json').end(bodies[request.url ?? ''] ?? '{}')
})
await once(upstream.listen(0, '127.0.0.1'), 'listening')
const url = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`

const admin = <Body>(node: LocalNode, route: string, body?: object): Promise<Body> =>
  api<Body>(node, route, body, bearer(adminKey))

async function add(node: LocalNode, name: string, entry: object): Promise<void> {
  await admin(node, 'POST /v1/servers', { name, url, headers: bearer(randomBytes(20).toString('hex')), ...entry })
  const isReady = async (): Promise<boolean> =>
    (await admin<{ status: string }>(node, `GET /v1/servers/${name}`)).status === 'ready'
  await waitFor(`server ${name}`, isReady, 60_000, 200)
}

async function measure(what: string, nodes: readonly LocalNode[], work: () => Promise<unknown>): Promise<void> {
  const ended = new AbortController()
  async function watch({ id, pid, url: address }: LocalNode): Promise<void> {
    const threadMs = (): number => Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8')) / 1e6
    const first = { ms: threadMs(), bytes: residentBytes(pid) ?? NaN, at: performance.now() }
    let [stallMs, peakBytes] = [0, 0]
    while (!ended.signal.aborted) {
      const before = threadMs()
      await sleep(nodes.length > 1 ? 200 : 20)
      await (await fetch(`${address}/healthz`)).text()
      stallMs = Math.max(stallMs, threadMs() - before)
      peakBytes = Math.max(peakBytes, residentBytes(pid) ?? NaN)
    }
    const figures = [performance.now() - first.at, threadMs() - first.ms, stallMs, (peakBytes - first.bytes) / 2 ** 20]
    console.log(`${what}, ${id}: %i ms, %i ms on the main thread, a stall of %i ms, %i MiB more`, ...figures)
  }
  await Promise.all([...nodes.map(watch), work().finally(() => ended.abort())])
}

async function answer(node: LocalNode): Promise<void> {
  await add(node, 's', { api: true })
  const post = (method: string, params: object, session = {}): Promise<Response> =>
    fetch(node.mcpUrl, {
      method: 'POST',
      headers: {
        ...bearer(adminKey),
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        ...session,
      },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
    })
  const opened = await post('initialize', {
    protocolVersion: '2025-06-18',
    capabilities: {},
    clientInfo: { name: 'b', version: '1' },
  })
  const session = { 'mcp-session-id': opened.headers.get('mcp-session-id') }
  for (let round = 0; round < 5; round += 1)
    await measure(`${bodies['/rows']?.length} bytes`, [node], async () => {
      const response = await post('tools/call', { name: 's__get', arguments: { path: '/rows' } }, session)
      const bytes = Buffer.from(await response.arrayBuffer())
      if (bytes.length < 2e7) throw new Error(bytes.toString())
    })
}

async function accounts(node: LocalNode): Promise<void> {
  await add(node, 's', { api: { openapi: `${url}/openapi` }, headers: bearer('${personal:token}'), deny: ['get_op0'] })
  const keys: string[] = []
  for (let index = 0; index < 30; index += 1) {
    const { key } = await admin<{ key: string }>(node, 'POST /v1/keys', { name: `u${index}`, roles: ['client'] })
    keys.push(key)
  }
  async function connect(key: string): Promise<void> {
    await api(node, 'PUT /v1/credentials/token?personal=true', { value: randomBytes(20).toString('hex') }, bearer(key))
    await api(node, 'POST /v1/tools/s__get_op1/call', {}, bearer(key))
  }
  await measure('30 accounts at once', [node], () => Promise.all(keys.map(connect)))
}

async function copy(node: LocalNode, nodes: readonly LocalNode[]): Promise<void> {
  for (const [name, host] of Object.entries({ from: 'n1', to: 'n2' }))
    await add(node, name, { api: { files: true }, placement: { where: { node: host } } })
  const steps = {
    read: { tool: 'from__get', arguments: { path: '/file', saveAs: 'f' }, files: { out: ['f'] } },
    write: { tool: 'to__put', arguments: { file: 'f' }, files: { in: '${{ steps.read.files }}' } },
  }
  await admin(node, 'PUT /v1/workflows/copy', { name: 'copy', steps })
  await measure('500 MB', nodes, async () => {
    const { id } = await admin<{ id: string }>(node, 'POST /v1/workflows/copy/runs', {})
    const hasEnded = async (): Promise<unknown> =>
      (await admin<{ finishedAt: unknown }>(node, `GET /v1/runs/${id}`)).finishedAt
    await waitFor('the run', () => hasEnded().catch(() => false), 600_000, 500)
  })
  const original = blocks.reduce((hash, part) => hash.update(part), createHash('sha256'))
  if (uploaded.digest('hex') !== original.digest('hex')) throw new Error('the copy differs')
}

const cli = process.env['BENCH_CLI']
const chosen = process.argv.slice(2)
const config = {
  consensus: { electionTimeoutMs: 4000 },
  auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] },
}
for (const [name, run] of Object.entries({ answer, accounts, copy })) {
  if (chosen.length > 0 && !chosen.includes(name)) continue
  const cluster = await startLocalCluster({ nodes: run === copy ? 3 : 1, config, ...(cli && { cli }) })
  try {
    await run(cluster.node('n1'), cluster.nodes)
  } finally {
    await cluster.stop()
  }
}
upstream.close().closeAllConnections()
