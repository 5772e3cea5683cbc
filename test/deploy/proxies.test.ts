/** The recipes for nginx and Traefik, with their own addresses and ports, in front of three nodes from `quorate init`. */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { ToolListChangedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { Agent, fetch } from 'undici'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { fixture, textOf } from '../e2e/mcp-client.ts'
import { waitFor } from '../wait.ts'
import { ip } from './kube/network.ts'

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-proxies-'))
const cli = path.resolve('dist/cli/main.js')
const hosts = ['10.0.0.1', '10.0.0.2', '10.0.0.3']
const url = 'https://mcp.example.org'
const read = (file: string): string => readFileSync(path.join(dir, file), 'utf8').trim()
const nodes: ChildProcess[] = []
const server = (name: string) => ({ command: process.execPath, args: [fixture(name)] })
let dispatcher: Agent
let headers: Record<string, string>

function send(line: string, body?: object, base = url) {
  const [method, route] = line.split(' ')
  const all = { ...headers, ...(body && { 'content-type': 'application/json' }) }
  return fetch(base + route, { method, dispatcher, headers: all, body: body && JSON.stringify(body) })
}

const statusOf = (...request: Parameters<typeof send>): Promise<number | null> =>
  send(...request).then(
    async (response) => (await response.text(), response.status),
    () => null,
  )

async function end(child: ChildProcess): Promise<void> {
  if (child.kill('SIGTERM')) await once(child, 'exit')
}

/** Copies a recipe with its files moved into the test's directory. */
function recipe(file: string): string {
  const text = readFileSync(path.join('examples/deploy', file), 'utf8')
  const moved = text.replace('/etc/quorate/proxy/ca', `${dir}/ca`).replaceAll('/etc/quorate/proxy', `${dir}/n1`)
  const copy = path.join(dir, path.basename(file))
  writeFileSync(copy, moved.replace('/etc/traefik', dir))
  return copy
}

const proxies = {
  nginx() {
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (kind) => `${kind}_temp_path ${dir}/${kind};`,
    )
    const http = `access_log off; ${temporary.join(' ')} include ${recipe('nginx/quorate.conf')};`
    const main = `user root root; daemon off; master_process off; pid ${dir}/nginx.pid; events {} http { ${http} }`
    writeFileSync(path.join(dir, 'nginx.conf'), main)
    return ['-e', 'stderr', '-c', path.join(dir, 'nginx.conf')]
  },
  traefik() {
    recipe('traefik/quorate.yml')
    return ['--configFile', recipe('traefik/traefik.yml')]
  },
}

async function startNode(index: number): Promise<void> {
  const cwd = path.join(dir, `n${index + 1}`)
  nodes[index] = spawn(process.execPath, [cli, 'start', '--stop-with-stdin'], {
    cwd,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  const answers = async (route: string) =>
    (await statusOf(`GET ${route}`, undefined, `https://${hosts[index]}:6270`)) === 200
  await waitFor(hosts[index], async () => (await answers('/readyz')) && answers('/v1/tools/slow__count'), 90_000, 200)
}

beforeAll(async () => {
  ip(hosts.map((host) => `address replace ${host}/32 dev lo`))
  execFileSync(process.execPath, [cli, 'init', dir, '--hosts', hosts.join(), '--aliases', 'mcp.example.org'], {
    stdio: 'pipe',
  })
  headers = { authorization: `Bearer ${read('admin.key')}` }
  const lookup = (_name, _options, done) => done(null, [{ address: '127.0.0.1', family: 4 }])
  dispatcher = new Agent({ connect: { ca: read('ca.pem'), lookup } })
  for (const [index, host] of hosts.entries()) {
    const cwd = path.join(dir, `n${index + 1}`)
    const config = parse(read(`n${index + 1}/cluster.yaml`))
    const listen = { http: `${host}:6270`, peer: `${host}:6271`, raft: `${host}:6272` }
    const own = { listen, http: { ...config.http, publicUrl: url }, registry: { allowCommands: true } }
    writeFileSync(
      path.join(cwd, 'cluster.yaml'),
      JSON.stringify({
        ...config,
        ...own,
        mcpServers: { slow: { ...server('slow'), sandbox: false, isolation: 'auto' } },
      }),
    )
  }
  await Promise.all([0, 1, 2].map(startNode))
})

afterAll(async () => {
  await dispatcher?.destroy()
  await Promise.all(nodes.map(end))
  rmSync(dir, { recursive: true, force: true })
})

async function connect(): Promise<Client> {
  const client = new Client({ name: 'through-a-proxy', version: '1' })
  const options = { requestInit: { headers }, fetch: (to, init) => fetch(to, { ...init, dispatcher }) }
  const transport = new StreamableHTTPClientTransport(new URL(`${url}/mcp`), options)
  await client.connect(transport)
  onTestFinished(() => transport.terminateSession().then(() => client.close()))
  return client
}

describe.each(['nginx', 'traefik'])('%s', (name) => {
  beforeAll(async () => {
    const proxy = spawn(name, proxies[name](), { env: { PATH: process.env['PATH'] } })
    let output = ''
    for (const stream of [proxy.stdout, proxy.stderr]) stream.on('data', (chunk) => (output += chunk))
    const stop = () => end(proxy)
    await waitFor(
      () => `${name}: ${output}`,
      async () => (await statusOf('GET /readyz')) === 200,
      30_000,
      200,
    ).catch(async (error) => {
      await stop()
      throw error
    })
    return stop
  })

  it('passes progress on while the call still runs', async () => {
    const client = await connect()
    const cancel = new AbortController()
    const call = { name: 'slow__count', arguments: { steps: 100_000, delayMs: 2000 } }
    const running = client.callTool(call, undefined, {
      signal: cancel.signal,
      timeout: 30_000,
      onprogress: () => cancel.abort('progress arrived'),
    })
    await expect(running).rejects.toThrow('progress arrived')
  })

  it("keeps a session's stream and the event stream open", async () => {
    const client = await connect()
    let changes = 0
    client.setNotificationHandler(ToolListChangedNotificationSchema, () => void (changes += 1))
    await client.listTools()
    const events = (await send('GET /v1/events')).body.pipeThrough(new TextDecoderStream()).getReader()
    // At full size, this outlasts the 60 s after which both proxies give up by default.
    const silent = { name: 'slow__count', arguments: { steps: 1, delayMs: 55_000 } }
    for (const _ of [1, 2]) expect(textOf(await client.callTool(silent))).toContain('counted to 1')
    expect(await statusOf('POST /v1/servers', { name, ...server('echo'), isolation: 'shared' })).toBe(201)
    await waitFor('list_changed', () => changes > 0)
    for (let seen = ''; !seen.includes(`"${name}"`);) {
      const { value, done } = await events.read()
      expect(done).toBe(false)
      seen += value
    }
    await events.cancel()
  })

  it('passes a large body and an encoded slash', async () => {
    const client = await connect()
    const call = { name: 'slow__count', arguments: { steps: 1, delayMs: 1, padding: 'x'.repeat(2_000_000) } }
    expect(textOf(await client.callTool(call))).toContain('counted to 1')
    expect(await statusOf('GET /v1/kv/a%2Fb')).toBe(404)
  })

  it('returns from the consent page with the longest state', async () => {
    const redirect_uri = 'http://127.0.0.1:1/callback'
    const registered = await send('POST /oauth/register', { redirect_uris: [redirect_uri] })
    const { client_id } = await registered.json()
    const state = '/'.repeat(4096)
    const pkce = { code_challenge: 'c'.repeat(43), code_challenge_method: 'S256' }
    const page = await send(
      `GET /oauth/authorize?${new URLSearchParams({ response_type: 'code', client_id, state, ...pkce }).toString()}`,
    )
    const [, ticket] = /name="ticket" value="([^"]+)"/.exec(await page.text())
    const body = new URLSearchParams({ ticket, choice: 'key', key: read('admin.key') })
    const cookie = page.headers.getSetCookie()[0].split(';')[0]
    const consent = await fetch(`${url}/oauth/authorize`, {
      method: 'POST',
      dispatcher,
      headers: { cookie },
      body,
      redirect: 'manual',
    })
    expect(consent.status).toBe(303)
    expect(new URL(consent.headers.get('location')).searchParams.get('state')).toBe(state)
  })

  it('sends calls past a node that is drained, and then stopped', async () => {
    const direct = `https://${hosts[0]}:6270`
    expect(await statusOf('POST /v1/nodes/n3/drain', undefined, direct)).toBe(200)
    let members = []
    await waitFor(
      () => `the drain: ${JSON.stringify(members.at(-1))}`,
      async () => {
        ;({ members } = await (await send('GET /v1/members', undefined, direct)).json())
        return members.at(-1).draining === 'drained'
      },
    )
    const call = () => statusOf('POST /v1/tools/slow__count/call', { arguments: { steps: 1, delayMs: 1 } })
    // Traefik first has to notice, which nine good answers in a row show.
    const round = async () => (await Promise.all(Array.from({ length: 9 }, call))).every((status) => status === 200)
    if (name === 'traefik') await waitFor('the health check', round)
    expect(await round()).toBe(true)
    await end(nodes[2])
    expect(await round()).toBe(true)
    expect(await statusOf('DELETE /v1/nodes/n3/drain', undefined, direct)).toBe(200)
    await startNode(2)
  })
})
