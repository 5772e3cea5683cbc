/**
 * The part of `bench -- overload` that asks what one user's event costs in a team. The cluster has 60 HTTP servers of 50
 * tools, of which 20 are personal. Every user has connected three of those, and has two sessions with an open stream.
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import pLimit from 'p-limit'
import { waitFor } from '../../../test/wait.ts'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../lib/local-cluster.ts'
import { cpuMs } from '../../lib/processes.ts'

export type TeamFigures = { connectCpuMs: number; keyCpuMs: number; stallMs: number; failedCalls: number }

const [serverCount, personalCount, toolCount, repeats] = [60, 20, 50, 40]
const adminKey = 'key-of-the-admin-0123456789'
const stepMs = 600_000

export async function measureTeam(options: { users: number; nodes: number; cli?: string }): Promise<TeamFigures> {
  const upstream = await startUpstream()
  const config = { auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] } }
  const cluster = await startLocalCluster({ ...options, config })
  const team = new Team(cluster)
  try {
    await team.addServers(upstream.url)
    const keys = await pLimit(8).map(range(options.users), (user) => team.addUser(user))
    const bystander = team.keepCalling(keys[0] ?? '')
    const connectCpuMs = await team.cpuOf((at) => team.connect(keys[at % keys.length] ?? '', accountsOf(at)[3] ?? 0))
    const keyCpuMs = await team.cpuOf((at) => team.createKey(`late${at}`))
    const stallMs = await team.stallDuring(upstream.changeTool, 2 * options.users)
    return { connectCpuMs, keyCpuMs, stallMs, failedCalls: await bystander() }
  } finally {
    team.closed.abort()
    await cluster.stop()
    upstream.close()
  }
}

const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

/** Four different servers, and for most users another set. */
function accountsOf(user: number): number[] {
  return range(4).map((at) => 5 * at + (Math.floor(user / 5 ** at + at * user) % 5))
}

class Team {
  readonly closed = new AbortController()
  readonly #cluster: LocalCluster
  /** The streams that have announced a change of the tools. */
  readonly #told = new Set<string>()
  #turn = 0

  constructor(cluster: LocalCluster) {
    this.#cluster = cluster
  }

  async addServers(url: string): Promise<void> {
    for (const node of this.#cluster.nodes)
      await waitFor('a node', async () => (await fetch(`${node.url}/readyz`)).ok, stepMs)
    for (const at of range(serverCount)) {
      const headers = at < personalCount ? { 'x-token': `\${personal:token${at}}` } : {}
      await this.#send(adminKey, 'POST /v1/servers', { name: `s${at}`, url: `${url}/${at}`, headers })
    }
    const isServing = async (): Promise<boolean> => {
      const { servers } = JSON.parse(await this.#send(adminKey, 'GET /v1/servers')) as { servers: { tools: number }[] }
      return servers.filter(({ tools }) => tools === toolCount).length === serverCount - personalCount
    }
    await waitFor('the servers', isServing, stepMs, 500)
  }

  async createKey(name: string): Promise<string> {
    return (JSON.parse(await this.#send(adminKey, 'POST /v1/keys', { name, roles: ['client'] })) as { key: string }).key
  }

  async addUser(user: number): Promise<string> {
    const key = await this.createKey(`user${user}`)
    for (const server of accountsOf(user).slice(0, 3)) await this.connect(key, server)
    await Promise.all([this.#listen(key), this.#listen(key)])
    return key
  }

  async connect(key: string, server: number): Promise<void> {
    await this.#send(key, `PUT /v1/credentials/token${server}?personal=true`, { value: `secret-${key}` })
    await this.#send(key, `POST /v1/tools/s${server}__connect_account/call`, { arguments: {} })
  }

  /** Of all nodes, for one step, without what they use meanwhile when idle. */
  async cpuOf(step: (at: number) => Promise<unknown>): Promise<number> {
    const used = (): number => this.#cluster.nodes.reduce((sum, { pid }) => sum + (cpuMs(pid) ?? 0), 0)
    await sleep(3000)
    const [before, startedAt] = [used(), performance.now()]
    for (const at of range(repeats)) await step(at)
    await sleep(1000)
    const after = used()
    await sleep(performance.now() - startedAt)
    return (after - before - (used() - after)) / repeats
  }

  /** The longest wait for `/healthz` until so many streams have heard of the change. */
  async stallDuring(change: () => void, streams: number): Promise<number> {
    let longestMs = 0
    this.#told.clear()
    change()
    const probe = async (): Promise<boolean> => {
      const startedAt = performance.now()
      await (await fetch(`${this.#next().url}/healthz`)).text()
      longestMs = Math.max(longestMs, performance.now() - startedAt)
      return this.#told.size >= streams
    }
    await waitFor(() => `${streams} streams, not ${this.#told.size}`, probe, stepMs, 5)
    return longestMs
  }

  /** The returned function stops the calls, and resolves with the number that failed. */
  keepCalling(key: string): () => Promise<number> {
    const stopped = new AbortController()
    const call = (): Promise<string> => this.#send(key, `POST /v1/tools/s${serverCount - 1}__tool0/call`, {})
    const calling = async (): Promise<number> => {
      let failed = 0
      for (; !stopped.signal.aborted && !this.closed.signal.aborted; await sleep(200))
        await call().catch(() => (failed += 1))
      return failed
    }
    const failed = calling()
    return () => (stopped.abort(), failed)
  }

  async #listen(key: string): Promise<void> {
    const { mcpUrl } = this.#next()
    const accept = 'application/json, text/event-stream'
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept }
    const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'bench', version: '1' } }
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
    const opened = await fetch(mcpUrl, { method: 'POST', headers, body })
    if (!opened.ok) throw new Error(await opened.text())
    await opened.text()
    const session = opened.headers.get('mcp-session-id') ?? ''
    const stream = await fetch(mcpUrl, {
      headers: { ...headers, 'mcp-session-id': session },
      signal: this.closed.signal,
    })
    const write = (chunk: Uint8Array): void => {
      if (Buffer.from(chunk).includes('tools/list_changed')) this.#told.add(session)
    }
    void stream.body?.pipeTo(new WritableStream({ write })).catch(() => undefined)
  }

  /** Repeats a request that was certainly not applied, as clients do. */
  async #send(key: string, route: string, body?: object): Promise<string> {
    const [method = '', resource] = route.split(' ')
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    const request = { method, headers, ...(body && { body: JSON.stringify(body) }) }
    const response = await fetch(`${this.#next().url}${resource}`, request)
    const answer = await response.text()
    if (response.status === 503 && !route.includes('__tool')) return sleep(500).then(() => this.#send(key, route, body))
    if (!response.ok) throw new Error(`${route}: ${response.status} ${answer}`)
    return answer
  }

  #next(): LocalNode {
    const { nodes } = this.#cluster
    return nodes[(this.#turn += 1) % nodes.length] as LocalNode
  }
}

/** Every path is a server. The last one can change a tool, and announces that on its streams. */
async function startUpstream(): Promise<{ url: string; changeTool: () => void; close: () => void }> {
  const changing = `/${serverCount - 1}`
  const streams = new Set<ServerResponse>()
  let version = 1
  const toolsAt = (path: string): object[] =>
    range(toolCount).map((at) => ({
      name: `tool${at}`,
      description: `${path} ${path === changing && at === 0 ? version : 1} ${'Does one thing well. '.repeat(10)}`,
      inputSchema: { type: 'object', properties: { text: { type: 'string' } } },
    }))
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { url = '' } = request
    if (request.method === 'GET' && url === changing) {
      response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
      return void streams.add(response)
    }
    if (request.method !== 'POST') return void response.writeHead(405).end()
    const { id, method } = JSON.parse(await text(request)) as { id?: unknown; method: string }
    if (id === undefined) return void response.writeHead(202).end()
    const serverInfo = { name: 'bench', version: '1' }
    const results: Record<string, () => object> = {
      initialize: () => ({ protocolVersion: '2025-06-18', capabilities: { tools: { listChanged: true } }, serverInfo }),
      'tools/list': () => ({ tools: toolsAt(url) }),
      'tools/call': () => ({ content: [] }),
      ping: () => ({}),
    }
    const result = results[method]?.()
    const answer = result ? { result } : { error: { code: -32601, message: 'Method not found' } }
    response
      .writeHead(200, { 'content-type': 'application/json' })
      .end(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
  }
  const server = createServer((request, response) => void serve(request, response).catch(() => response.destroy()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    changeTool() {
      version += 1
      for (const stream of streams)
        stream.write('data: {"jsonrpc":"2.0","method":"notifications/tools/list_changed"}\n\n')
    },
    close() {
      server.close()
      server.closeAllConnections()
    },
  }
}
