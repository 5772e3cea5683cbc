// What fastmcp-programs/ cannot show: the refusals, the additions, and the places where `FastMCP` is stricter than
// fastmcp.
import { KeyObject } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createMCPClient } from '@ai-sdk/mcp'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { InMemoryTransport } from '@modelcontextprotocol/sdk/inMemory.js'
import { Agent, fetch as fetchWith } from 'undici'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createAuthority } from '../../src/features/security/tls/authority.ts'
import { defineServer, FastMCP, FastMCPSession, GoogleProvider, requireAuth, UserError } from '../../src/index.ts'
import { withRuntimeOptions } from '../../src/library/fastmcp/start-options.ts'
import { matchLeniently } from '../../src/library/server/lenient-templates.ts'
import { modernRequest } from '../e2e/modern-client.ts'
import { waitFor } from '../wait.ts'
import { authenticate, openClient, textOf } from './helpers.ts'

const factories = [
  ['FastMCP', (options) => new FastMCP(options)],
  ['defineServer', defineServer],
]

function make(options = {}, create = (all) => new FastMCP(all)) {
  const lines = []
  const record = (event, fields) => lines.push({ event, ...fields })
  const logger = { debug() {}, info() {}, warn: record, error: record }
  return Object.assign(create({ name: 'test', version: '1.0.0', logger, ...options }), { lines })
}

async function serve(server, httpStream = {}) {
  await server.start({ transportType: 'httpStream', httpStream: { port: 0, ...httpStream } })
  onTestFinished(() => server.stop())
  return server.url
}

async function inMemory(server, data) {
  const [near, far] = InMemoryTransport.createLinkedPair()
  const client = new Client({ name: 'tester', version: '1.0.0' })
  await Promise.all([server.connect(far, data), client.connect(near)])
  onTestFinished(() => client.close())
  return client
}

async function selfSigned() {
  const signingAlgorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  const keys = await crypto.subtle.generateKey(signingAlgorithm, true, ['sign', 'verify'])
  const { X509CertificateGenerator } = await import('@peculiar/x509')
  const cert = await X509CertificateGenerator.createSelfSigned({ name: 'CN=client', signingAlgorithm, keys })
  return { cert: cert.toString('pem'), key: KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }) }
}

describe.each(factories)('%s', (_, create) => {
  it('refuses the OAuth proxy, and warns of other unknown options', async () => {
    expect(() => make({ auth: {} }, create)).toThrow(/"authenticate".*"auth\.jwt"/)
    expect(() => make({ oauth: { enabled: true, proxy: {} } }, create)).toThrow('OAuth proxy')
    expect(() => make({ eras: [] }, create)).toThrow('eras must list')
    const server = make({ autenticate: authenticate, ping: { every: 5 } }, create)
    await serve(server, { tls: true })
    expect(server.lines.map(({ warning }) => /"(.*?)"/.exec(warning)[1])).toEqual([
      'autenticate',
      'ping.every',
      'httpStream.tls',
    ])
  })

  it('sends the response that authenticate throws, each time', async () => {
    const refusal = new Response('pay first', { status: 403, headers: { 'x-plan': 'free' } })
    const url = await serve(make({ authenticate: () => Promise.reject(refusal) }, create))
    for (const response of [await fetch(url), await fetch(new URL('/sse', url))])
      expect([response.status, response.headers.get('x-plan'), await response.text()]).toEqual([
        403,
        'free',
        'pay first',
      ])
  })

  it('guards an added route unless it is public', async () => {
    const server = make({ authenticate }, create)
    server.addRoute('POST', '/notes/:id', async (request, response) =>
      response
        .status(201)
        .json({ ...request.params, ...request.query, by: request.auth.id, body: await request.json() }),
    )
    server.addRoute('GET', '/open', (_, response) => response.send('hello'), { public: true })
    server.addRoute('GET', '/broken', () => Promise.reject(new Error('row 17')), { public: true })
    const url = await serve(server)
    const post = (user, body) =>
      fetch(new URL('/notes/7?tag=a&tag=b', url), {
        method: 'POST',
        headers: { authorization: `Bearer ${user}` },
        body,
      })
    expect(await (await post('ada', '[1]')).json()).toEqual({ id: '7', tag: ['a', 'b'], by: 'ada', body: [1] })
    expect([(await post('eve', '[1]')).status, (await post('ada', '[')).status]).toEqual([401, 400])
    expect(await (await fetch(new URL('/open', url))).text()).toBe('hello')
    expect(await (await fetch(new URL('/broken', url))).text()).toBe('Internal Server Error')
    expect(JSON.stringify(server.lines)).toContain('row 17')
  })

  it('follows a mounted server, and keeps the copy of an imported one', async () => {
    const calls = []
    const outer = make({ onToolCall: ({ toolName }) => calls.push(toolName) }, create)
    const inner = make({ onToolCall: ({ toolName }) => calls.push(toolName) })
    inner.addTool({ name: 'first', execute: () => 'one' })
    inner.addTool({ name: 'red', canAccess: ({ team }) => team === 'red', execute: () => 'secret' })
    inner.addResource({ uri: 'inner://a', name: 'a', load: () => 'A' })
    await outer.mount('live', inner)
    await outer.import('copy', inner)
    const client = await inMemory(outer, { team: 'blue' })
    const names = async () => (await client.listTools()).tools.map(({ name }) => name)
    inner.addTool({ name: 'second', execute: () => 'two' })
    expect(await names()).toEqual(['live__first', 'live__second', 'copy__first'])
    expect(textOf(await client.callTool({ name: 'live__second' }))).toBe('two')
    await expect(client.callTool({ name: 'copy__red' })).rejects.toThrow('unknown tool')
    expect(calls).toEqual(['live__second', 'second'])
    expect((await client.readResource({ uri: 'inner://a' })).contents[0].text).toBe('A')
    expect(inner.sessions).toHaveLength(1)

    await expect(inner.mount('loop', outer)).rejects.toThrow('contains this server')
    await expect(outer.mount('live', inner)).rejects.toThrow('already exists')
    await expect(outer.mount('guarded', make({ authenticate }))).rejects.toThrow('authenticate')
    await outer.unmount('live')
    expect(await names()).toEqual(['copy__first'])
  })
})

describe('FastMCP', () => {
  it('says what to use in place of a provider or a session of your own', () => {
    expect(() => new GoogleProvider({})).toThrow('auth.jwt')
    expect(() => new FastMCPSession({ name: 'a', tools: [] })).toThrow('server.connect')
  })

  it('reports errors in the words of fastmcp, unless a server around it masks them', async () => {
    const server = make()
    const load = () => Promise.reject(new Error('no such page'))
    server.addTool({ name: 'a', execute: load })
    server.addResource({ name: 'b', uri: 'b://1', load })
    server.addPrompt({ name: 'c', load })
    const client = await inMemory(server)
    expect(textOf(await client.callTool({ name: 'a' }))).toBe("Tool 'a' execution failed: no such page")
    await expect(client.readResource({ uri: 'b://1' })).rejects.toThrow("resource 'b' (b://1): no such page")
    await expect(client.getPrompt({ name: 'c' })).rejects.toThrow("Failed to load prompt 'c': no such page")
    const outer = make({ maskErrors: true })
    await outer.mount('in', server)
    expect(textOf(await (await inMemory(outer)).callTool({ name: 'in__a' }))).toContain('internal error')
  })

  it("loads fastmcp's other modules, whose missing parts say what to use", async () => {
    const modules = await import('../../src/library/fastmcp/modules.ts')
    expect(modules).toMatchObject({
      DEFAULT_ACCESS_TOKEN_TTL: 3600,
      DEFAULT_ACCESS_TOKEN_TTL_NO_REFRESH: 31_536_000,
      DEFAULT_AUTHORIZATION_CODE_TTL: 300,
      DEFAULT_REFRESH_TOKEN_TTL: 2_592_000,
      DEFAULT_TRANSACTION_TTL: 600,
    })
    expect(new Error('other')).not.toBeInstanceOf(modules.OAuthProxyError)
    expect(modules.requireAuth).toBe(requireAuth)
    expect(() => new modules.OAuthProxy({})).toThrow(/OAuthProxy.*auth\.jwt/)
    expect(() => modules.PKCEUtils.generate()).toThrow('PKCEUtils')
    expect(() => modules.fromOpenAPI({})).toThrow('api: { openapi }')
  })

  it('masks an unexpected error if asked to, and outlives failing listeners', async () => {
    const server = make({ maskErrors: true })
    // oxlint-disable-next-line typescript/no-misused-promises -- the listener under test rejects
    server.on('connect', () => Promise.reject(new Error('late')))
    server.addTool({ name: 'broken', execute: () => Promise.reject(new Error('row 17')) })
    expect(textOf(await (await inMemory(server)).callTool({ name: 'broken' }))).toMatch(/internal error \(trace \w+\)$/)
    await waitFor('both log lines', () => server.lines.length === 2)
    expect(server.lines.map(({ event }) => event).sort((a, b) => a.localeCompare(b))).toEqual([
      'handler-failed',
      'listener-failed',
    ])
  })

  it('lets onToolCall refuse a call', async () => {
    const server = make({ onToolCall: () => Promise.reject(new UserError('over quota')) })
    server.addTool({ name: 'a', execute: () => 'ran' })
    expect(textOf(await (await inMemory(server)).callTool({ name: 'a' }))).toBe('over quota')
  })

  it('resolves connect before a client that comes later', async () => {
    const [near, far] = InMemoryTransport.createLinkedPair()
    const session = await make().connect(far)
    expect([session.isReady, session.clientCapabilities]).toEqual([false, null])
    await new Client({ name: 'late', version: '1' }).connect(near)
    await session.waitForReady()
    expect(session.isReady).toBe(true)
    await session.close()
  })

  it('applies canAccess to an anonymous HTTP client, and keeps a session from another user', async () => {
    const open = make()
    open.addTool({ name: 'members', canAccess: requireAuth, execute: () => 'in' })
    expect(await (await openClient(await serve(open))).toolNames()).toEqual([])
    const url = await serve(make({ authenticate }))
    const { transport } = await openClient(url)
    const headers = { authorization: 'Bearer bob', 'mcp-session-id': transport.sessionId }
    expect((await fetch(url, { method: 'DELETE', headers })).status).toBe(404)
  })

  it.each([
    [{}, { origin: 'https://other.example' }, 403],
    [{}, { host: 'other.example' }, 403],
    [{}, { origin: 'http://localhost:3000' }, 406],
    [{ cors: true }, { origin: 'https://other.example' }, 406],
    [{ cors: { origin: (origin) => origin.endsWith('.test') } }, { origin: 'https://other.example' }, 403],
  ])('with %j answers %j with %i', async (httpStream, headers, status) => {
    const url = await serve(make(), httpStream)
    const response = await new Promise((resolve) => get(url, { headers }, resolve))
    expect(response.resume().statusCode).toBe(status)
  })

  it.each([
    [undefined, /^[\da-f-]{36} ai-sdk/],
    [['legacy', 'modern'], /^undefined ai-sdk/],
  ])('with eras %j gives an AI SDK client the session %s', async (eras, expected) => {
    const server = make({ eras })
    server.addTool({ name: 'who', execute: (_, { sessionId, client }) => `${sessionId} ${client.version.name}` })
    const client = await createMCPClient({ transport: { type: 'http', url: await serve(server) } })
    const result = await (await client.tools()).who.execute({}, { toolCallId: '1', messages: [] })
    await client.close()
    expect(textOf(result)).toMatch(expected)
  })

  it('refuses sessions when it serves only the modern era', async () => {
    const url = await serve(make({ eras: ['modern'] }))
    await expect(openClient(url)).rejects.toThrow('only MCP 2026-07-28')
    expect((await modernRequest(url, 'tools/list')).result.tools).toEqual([])
  })

  it('delivers logs and elicitation beside JSON responses', async () => {
    const server = make()
    server.addTool({
      name: 'ask',
      execute: async (_, { log, elicit }) => {
        log.info('asking')
        return (await elicit({ message: 'Sure?', requestedSchema: { type: 'object', properties: {} } })).action
      },
    })
    const { call, received } = await openClient(await serve(server, { enableJsonResponse: true }), { samples: true })
    expect(textOf(await call('ask'))).toBe('decline')
    await waitFor('the log message', () => received('message').length === 1)
  })

  it('serves TLS, and asks for a certificate with sslCa', async () => {
    const dir = mkdtempSync(path.join(tmpdir(), 'quorate-tls-'))
    onTestFinished(() => rmSync(dir, { recursive: true }))
    const authority = await createAuthority('test', Date.now())
    const pair = await authority.issue('server', ['127.0.0.1'])
    const own = await selfSigned()
    const [sslCert, sslKey, sslCa] = [pair.cert, pair.key, own.cert].map((text, index) => {
      writeFileSync(path.join(dir, `${index}.pem`), text)
      return path.join(dir, `${index}.pem`)
    })
    const health = async (url, identity = {}) => {
      const dispatcher = new Agent({ connect: { ca: authority.cert, ...identity } })
      onTestFinished(() => dispatcher.destroy())
      return (await fetchWith(new URL('/health', url), { dispatcher })).status
    }
    expect(await health(await serve(make(), { sslCert, sslKey }))).toBe(200)
    const mutual = await serve(make(), { sslCert, sslKey, sslCa })
    await expect(health(mutual)).rejects.toThrow('fetch failed')
    expect(await health(mutual, own)).toBe(200)
    const failing = make()
    await expect(serve(failing, { sslCert })).rejects.toThrow('sslKey')
    expect(failing.serverState).toBe('error')
  })

  it('takes what start leaves open from flags, and then from the environment', () => {
    const env = { FASTMCP_TRANSPORT: 'http-stream', FASTMCP_PORT: '1', FASTMCP_BASE_PATH: '/env', FASTMCP_HOST: 'env' }
    const argv = ['node', 'server.js', '--port', '2', '--host', 'flag', '--stateless', 'true']
    expect(withRuntimeOptions({ httpStream: { host: 'own' } }, { argv, env })).toEqual({
      transportType: 'httpStream',
      httpStream: { host: 'own', port: 2, basePath: '/env', stateless: true },
    })
    expect(withRuntimeOptions({}, { argv, env: {} })).toEqual({ transportType: 'stdio' })
  })

  it.each([
    ['a://{x}/{y}', 'a://1/2/3%20', { x: '1', y: '2/3 ' }],
    ['a://{x}.log', 'a://b.log.log', { x: 'b.log' }],
    ['a://{+x}', 'a://b%20,c', { x: 'b%20,c' }],
    ['a://r{/x*}', 'a://r/b/c', { x: ['b', 'c'] }],
    ['a://r{/x}{/y}', 'a://r/b/c', { x: 'b', y: 'c' }],
    ['a://{x}{.y}{?z,w}', 'a://b.c?w=1,2&other=3', { x: 'b', y: 'c', w: ['1', '2'] }],
    ['a://{x}{?z}', 'a://b', { x: 'b' }],
    ['a://{x}/end', 'a://b/other', null],
    ['a://r{?z}', 'a://rest', null],
  ])('matches %s against %s', (template, uri, values) => {
    expect(matchLeniently(template, uri)).toEqual(values)
  })
})
