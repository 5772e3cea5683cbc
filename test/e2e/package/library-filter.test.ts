import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createMCPClient } from '@ai-sdk/mcp'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { ListRootsResultSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { authenticate, openClient, textOf } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'

const { createNode, defineServer, FastMCP } = createRequire(import.meta.url)('quorate')
const dir = mkdtempSync(path.join(tmpdir(), 'quorate-filter-'))
afterAll(() => rmSync(dir, { recursive: true, force: true }))

function start(name, mcp, options) {
  const listen = { http: '127.0.0.1:0', raft: '127.0.0.1:0', peer: '127.0.0.1:0' }
  const config = { node: { dataDir: path.join(dir, name) }, listen, mcp, log: { level: 'error' } }
  return createNode({ config, ...options })
}

describe('a node with a filter', () => {
  let node
  const byTeam = ({ server, tool, session }) => session.team === 'red' || (server === 'open' && tool !== 'wipe')
  let filter = byTeam
  const app = new FastMCP({ name: 'app', version: '1.0.0' })
  const as = (user) => ({ authorization: `Bearer ${user}` })
  const modern = (user, method, params, meta) =>
    modernRequest(node.urls.mcp, method, params, { headers: as(user), meta })

  beforeAll(async () => {
    node = await start('filter', {}, { authenticate, filter: (request) => filter(request) })
    const hidden = defineServer({ name: 'hidden' })
    hidden.addTool({ name: 'peek', execute: () => 'peeked' })
    hidden.addPrompt({ name: 'hint', load: () => 'hint' })
    hidden.addResource({ uri: 'hidden://a', name: 'a', load: () => 'secret' })
    app.addTool({ name: 'who', execute: (_, { client, sessionId }) => `${client.version?.name} ${typeof sessionId}` })
    app.addTool({ name: 'wipe', execute: () => 'wiped' })
    app.addTool({ name: 'blue', canAccess: ({ team }) => team === 'blue', execute: () => 'blue' })
    app.addResourceTemplate({
      name: 'file',
      uriTemplate: 'app://{path}',
      arguments: [],
      load: ({ path }) => ({ text: path }),
    })
    await Promise.all([node.mount('open', app), node.mount('hidden', hidden)])
  })
  afterEach(() => (filter = byTeam))
  afterAll(() => node.close({ drain: false }))

  it.each([
    ['ada', ['open__blue', 'open__who']],
    ['bob', ['hidden__peek', 'open__who', 'open__wipe']],
  ])('lists the same tools for %s in both eras', async (user, names) => {
    expect(await (await openClient(node.urls.mcp, { user })).toolNames()).toEqual(names)
    expect((await modern(user, 'tools/list')).result.tools.map(({ name }) => name)).toEqual(names)
  })

  it('refuses what it hides on every path, except to the program', async () => {
    const { client, call } = await openClient(node.urls.mcp)
    await expect(call('open__wipe')).rejects.toThrow('Unknown tool')
    await expect(client.getPrompt({ name: 'hidden__hint' })).rejects.toThrow('Unknown prompt')
    await expect(client.readResource({ uri: 'hidden://a' })).rejects.toThrow(/not found/i)
    await expect(openClient(`${node.urls.mcp}/hidden`)).rejects.toMatchObject({ code: 404 })
    const direct = await openClient(`${node.urls.mcp}/open`)
    expect(JSON.stringify(await direct.call('wipe').catch(String))).toMatch(/Unknown tool|not available/)
    expect((await modern('ada', 'tools/call', { name: 'hidden__peek' })).error.message).toContain('Unknown tool')
    const overHttp = (user) =>
      fetch(`${node.urls.http}/v1/tools/hidden__peek/call`, {
        method: 'POST',
        headers: { ...as(user), 'content-type': 'application/json' },
        body: '{}',
      })
    expect([(await overHttp('ada')).ok, (await overHttp('bob')).ok]).toEqual([false, true])
    expect(textOf(await node.callTool('hidden__peek'))).toBe('peeked')
  })

  it('gives a mounted FastMCP server the client and its events', async () => {
    const meta = { 'io.modelcontextprotocol/clientInfo': { name: 'agent', version: '1' } }
    expect(textOf((await modern('ada', 'tools/call', { name: 'open__who' }, meta)).result)).toBe('agent undefined')
    const { client, call, transport } = await openClient(node.urls.mcp, {
      roots: [{ uri: 'file:///a' }],
      samples: true,
    })
    expect(textOf(await call('open__who'))).toBe('tester string')
    const session = await waitFor('connect', () => app.sessions.find((each) => each.sessionId === transport.sessionId))
    await waitFor('the roots', () => session.roots.length === 1)
    const form = { message: 'Sure?', requestedSchema: { type: 'object', properties: {} } }
    expect((await session.requestElicitation(form)).action).toBe('decline')
    expect((await client.readResource({ uri: 'app://a/b' })).contents[0].text).toBe('a/b')
  })

  it.each([
    ['session', () => undefined],
    ['shared', (extra) => extra],
  ])('tells the roots callback who calls on a %s connection', async (isolation, via) => {
    const create = () => {
      const server = new McpServer({ name: 'files', version: '1.0.0' })
      server.registerTool('roots', {}, async (extra) => {
        const request = { method: 'roots/list' }
        const { roots } = await (via(extra)?.sendRequest(request, ListRootsResultSchema) ?? server.server.listRoots())
        return { content: [{ type: 'text', text: roots[0].uri }] }
      })
      return server
    }
    filter = () => true
    const roots = (server, { session, principal }) => [`file:///${server}/${session?.team}/${principal?.roles}`]
    await node.mount(isolation, create, { isolation, roots })
    onTestFinished(() => node.unmount(isolation))
    for (const [user, team] of Object.entries({ ada: 'blue', bob: 'red' })) {
      const { call } = await openClient(node.urls.mcp, { user })
      expect(textOf(await call(`${isolation}__roots`))).toBe(`file:///${isolation}/${team}/client`)
    }
  })

  it.each([
    ['throws', () => JSON.parse('{')],
    ['is asynchronous', async () => true],
  ])('hides everything when the filter %s', async (_, broken) => {
    filter = broken
    expect((await modern('bob', 'tools/list')).result.tools).toEqual([])
  })
})

describe('mcp.eras', () => {
  it('[legacy] makes an AI SDK client open a session, which a connect listener sees', async () => {
    const node = await start('legacy', { eras: ['legacy'] })
    onTestFinished(() => node.close({ drain: false }))
    for (const name of ['a', 'b']) {
      const server = defineServer({ name })
      server.addTool({ name: 'tool', execute: () => name })
      await node.mount(name, server)
    }
    node.on('connect', ({ session }) => session.unmount('b'))
    const client = await createMCPClient({ transport: { type: 'http', url: node.urls.mcp } })
    const names = Object.keys(await client.tools())
    await client.close()
    expect(names).toEqual(['a__tool'])
    expect((await modernRequest(node.urls.mcp, 'tools/list')).error.message).toContain('mcp.eras')
  })

  it('[modern] refuses sessions on both transports', async () => {
    const node = await start('modern', { eras: ['modern'] })
    onTestFinished(() => node.close({ drain: false }))
    await expect(openClient(node.urls.mcp)).rejects.toThrow('mcp.eras')
    expect((await fetch(`${node.urls.http}/sse`, { headers: { accept: 'text/event-stream' } })).status).toBe(400)
    expect((await modernRequest(node.urls.mcp, 'server/discover')).result.supportedVersions).toContain('2026-07-28')
  })
})
